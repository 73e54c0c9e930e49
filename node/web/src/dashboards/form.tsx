// The parts of the dialogs that make or change a panel or a dashboard.

import { signal } from "@preact/signals";
import type { ComponentChildren, VNode } from "preact";
import { useEffect, useId, useState } from "preact/hooks";
import { Problem, Select } from "../alerts/parts";
import type { Unit } from "../fields";
import { ALL, lex, selector } from "../logql";
import { isInMenu, More } from "../more";
import { BY_MAX, COUNT, isName, type Measure, MEASURES, needsNumbers } from "../question";
import { isMetric } from "./answers";
import { type Content, type Kind, KINDS, NAME_MAX } from "./api";
import { identityOf } from "./asking";
import type { Frame } from "./frame";
import { PanelView } from "./panel";
import { fieldsOf, METRICS, type Settings, TASKS, usedOf } from "./quality";

interface FormProps {
  /** Saves, or throws the reason why it cannot. Receives the value of the button that was pressed. */
  submit: (button: string) => Promise<unknown>;
  close: () => void;
  buttons: ComponentChildren;
  children: ComponentChildren;
}

/** A form that closes its dialog when it has saved. */
export function Form({ submit, close, buttons, children }: FormProps): VNode {
  const [state, setState] = useState<{ isSaving?: boolean; error?: string }>({});
  const onSubmit = (event: SubmitEvent) => {
    event.preventDefault();
    if (state.isSaving) return;
    setState({ isSaving: true });
    submit((event.submitter as HTMLButtonElement | null)?.value ?? "").then(close, error =>
      setState({ error: error.message }),
    );
  };
  return (
    <form onSubmit={onSubmit}>
      {children}
      <Problem text={state.error} />
      <div class="line last">{buttons}</div>
    </form>
  );
}

interface FieldProps {
  name: string;
  value: string;
  change: (value: string) => void;
  placeholder?: string;
  class?: string;
  required?: boolean;
  autofocus?: boolean;
  maxLength?: number;
}

/** A text field with its name, as a row of `.terms`. */
export function Field({ name, change, ...rest }: FieldProps): VNode {
  const id = useId();
  return (
    <>
      <label for={id}>{name}</label>
      <input id={id} autocomplete="off" {...rest} onInput={event => change(event.currentTarget.value)} />
    </>
  );
}

const hasValues = (kind: Kind): boolean => ["chart", "top", "table", "number"].includes(kind);

/** Leaves out the choices that the kind of a panel does not use, and gives it a title. */
export function finished(draft: Content): Content {
  const { title, description, query, words, columns, more, legend, format, suffix, reduce } = draft;
  const kind = isMetric(draft) && !hasValues(draft.kind) && draft.kind !== "heading" ? "chart" : draft.kind;
  const used: Partial<Content> =
    kind === "heading"
      ? {}
      : isMetric(draft)
        ? { query, more, legend, format, suffix, reduce: kind === "chart" ? undefined : reduce }
        : {
            query: query === ALL ? undefined : query,
            words,
            ...(hasValues(kind) ? questionIn(draft) : kind === "lines" && { columns, more }),
            ...(kind === "quality" && qualityIn(draft)),
          };
  const entries = Object.entries({ description, ...used }).filter(([, value]) => String(value ?? "") !== "");
  const content: Content = { ...Object.fromEntries(entries), kind };
  return { ...content, title: title?.trim() || suggestedTitle(content) };
}

/** Returns the parts of a panel's question that differ from a plain count. */
function questionIn(draft: Content): Partial<Content> {
  const by = draft.kind === "number" ? [] : [...new Set(draft.by?.filter(isName))].slice(0, BY_MAX);
  const { measure = "count", of, unit, top } = draft;
  const question = {
    by,
    merge: draft.merge?.filter(name => by.includes(name)),
    measure,
    of: measure === "count" ? undefined : of,
    unit: needsNumbers(measure) ? unit : undefined,
    top: by.length ? top : undefined,
  };
  return Object.fromEntries(Object.entries(question).filter(([name, value]) => value !== COUNT[name as "of"]));
}

const qualityIn = ({ quality = {}, measure }: Content): Partial<Content> => ({
  quality: usedOf(quality),
  measure: Object.hasOwn(METRICS, measure ?? "") ? measure : undefined,
});

function suggestedTitle(content: Content): string {
  const { kind, query = ALL, words, by, measure = "count", of } = content;
  if (kind === "heading") return KINDS.heading;
  const streams = selector(query) === ALL ? [] : lex(selector(query)).filter(token => token.kind === "string");
  const rest = query.startsWith(selector(query)) ? query.slice(selector(query).length).trim() : "";
  const subject = [...streams.map(({ text }) => text.slice(1, -1)), rest, words].filter(Boolean).join(" ");
  const measured =
    kind === "patterns" || kind === "quality" ? KINDS[kind] : of ? `${MEASURES[measure]?.[1] ?? measure} of ${of}` : "Lines";
  const title = isMetric(content)
    ? query
    : `${measured}${by ? ` by ${by.join(", ")}` : ""}${subject && `: ${subject}`}`;
  return [...title.replace(/[\s\p{Cc}]+/gu, " ")].slice(0, NAME_MAX).join("").trim();
}

interface PanelFieldsProps {
  draft: Content;
  setDraft: (draft: Content) => void;
  /** The range and the variables of the preview. */
  frame: Frame;
  /** Further rows. */
  children?: ComponentChildren;
}

export function PanelFields({ draft, setDraft, frame, children }: PanelFieldsProps): VNode {
  const change = (to: Partial<Content>) => setDraft({ ...draft, ...to });
  const content = finished(draft);
  const { kind } = content;
  const kinds = (Object.keys(KINDS) as Kind[]).filter(one => !isMetric(draft) || hasValues(one) || one === "heading");
  const text = (name: string, field: "query" | "words" | "legend", placeholder: string) => (
    <Field
      name={name}
      class="mono"
      placeholder={placeholder}
      value={draft[field] ?? ""}
      change={value => change({ [field]: value })}
    />
  );
  return (
    <>
      <div class="terms">
        <Field
          name="Title"
          autofocus
          maxLength={NAME_MAX}
          placeholder={content.title}
          value={draft.title ?? ""}
          change={title => change({ title })}
        />
        <span>Show as</span>
        <div class="line">
          <span class="switch" role="group" aria-label="Show as">
            {kinds.filter(one => !isInMenu(one, kind)).map(one => (
              <button key={one} type="button" aria-pressed={one === kind} onClick={() => change({ kind: one })}>
                {KINDS[one]}
              </button>
            ))}
          </span>
          <More options={kinds.map(one => [one, KINDS[one]])} chosen={kind} choose={to => change({ kind: to })} />
        </div>
        {kind !== "heading" && (
          <>
            <label for="panel-query">LogQL</label>
            <textarea
              id="panel-query"
              spellcheck={false}
              placeholder="All streams, or a query"
              value={draft.query === ALL ? "" : (draft.query ?? "")}
              onInput={event => change({ query: event.currentTarget.value })}
            />
            {isMetric(draft)
              ? text("Legend", "legend", "Such as {{host}}")
              : text("Words", "words", "Such as level:error")}
          </>
        )}
        {!isMetric(draft) && hasValues(kind) && <MeasureFields draft={draft} change={change} />}
        {!isMetric(draft) && hasValues(kind) && kind !== "number" && (
          <Field
            name="Group by"
            class="mono"
            placeholder="Names of fields"
            value={draft.by?.join(" ") ?? ""}
            change={names => change({ by: names.replace(/[^\w, ]/g, "_").split(/[, ]/) })}
          />
        )}
        {kind === "quality" && <QualityFields settings={draft.quality ?? {}} change={quality => change({ quality })} />}
        {children}
      </div>
      {kind !== "heading" && <Preview content={content} frame={frame} />}
    </>
  );
}

const UNITS: [Unit, string][] = [
  ["number", "written like 12"],
  ["duration", "written like 12ms"],
  ["bytes", "written like 12KB"],
];

function MeasureFields({ draft, change }: { draft: Content; change: (to: Partial<Content>) => void }): VNode {
  const { measure = "count", of = "", unit = "number" } = draft;
  const options = Object.entries(MEASURES).map(([name, [text]]) => [name as Measure, text] as const);
  return (
    <>
      <span>Measure</span>
      <div class="line">
        <Select name="Measure of the panel" value={measure} options={options} choose={to => change({ measure: to })} />
        {needsNumbers(measure) && <Select name="Unit" value={unit} options={UNITS} choose={unit => change({ unit })} />}
      </div>
      {measure !== "count" && (
        <Field
          name="Field"
          class="mono"
          required
          placeholder="The field that is measured"
          value={of}
          change={name => change({ of: name.replace(/\W/g, "_") })}
        />
      )}
    </>
  );
}

function QualityFields({ settings, change }: { settings: Settings; change: (to: Settings) => void }): VNode {
  const task = String(settings.task ?? "class");
  return (
    <>
      <span>Predicts</span>
      <div class="line">
        <Select name="Predicts" value={task} options={TASKS} choose={task => change({ ...settings, task })} />
      </div>
      {fieldsOf(settings).map(([parameter, name, example]) => (
        <Field
          key={parameter}
          name={name}
          class="mono"
          placeholder={example}
          value={String(settings[parameter] ?? "")}
          change={value => change({ ...settings, [parameter]: value })}
        />
      ))}
    </>
  );
}

/** Milliseconds after the last key until the preview follows. */
const TYPING_PAUSE = 400;
const UNSHARED = { cursor: signal(null), zoom: () => undefined };

function Preview({ content, frame }: { content: Content; frame: Frame }): VNode {
  const [shown, setShown] = useState(content);
  useEffect(() => {
    const timer = setTimeout(() => setShown(content), content.kind === shown.kind ? TYPING_PAUSE : 0);
    return () => clearTimeout(timer);
  }, [JSON.stringify(content)]);
  return (
    <section class="tile" data-kind={shown.kind} aria-label="Preview">
      <PanelView key={identityOf(shown)} content={shown} frame={frame} shared={UNSHARED} isPreview />
    </section>
  );
}
