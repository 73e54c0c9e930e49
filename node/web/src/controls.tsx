// The controls that write a simple question. They read like a sentence: "Mean of took by route, top 10".

import { computed } from "@preact/signals";
import type { VNode } from "preact";
import { Select } from "./alerts/parts";
import { chooseWord } from "./extract";
import { fields } from "./fieldlist";
import { type Field, isAskable, isNumeric } from "./fields";
import { visible } from "./format";
import { FieldPicker } from "./picker";
import { binOf, BY_MAX, COUNT, type Measure, MEASURES, needsNumbers, type Outline, outlineOf } from "./question";
import { type Show, SHOWS, stagesOf, TOP_MAX } from "./question";
import { saved } from "./saved";
import { adjust, lines, place } from "./search";
import { SERIES_MAX } from "./table";

const LEVEL = "detected_level";
/** Fields that are offered as buttons while there are no groups. */
const SUGGESTED = 3;

/** None unless the question in the search field is one that the controls can write. */
export const outline = computed(() => outlineOf(place.value.stages));

/** Returns the stages for these choices, with bins that suit the range. */
export const stagesFor = (to: Outline): string => stagesOf({ ...to, bin: to.bin || binOf(place.value.span) });

/** Writes a question into the search field, and shows its answer. */
export const reshape = (to: Outline): void => adjust({ tab: "chart", stages: stagesFor(to) });

const change = (to: Partial<Outline>): void => reshape({ ...outline.value!, ...to });

export function Controls({ by, measure, of, show, top }: Outline): VNode {
  const free = choicesOf(fields.value, true).filter(([name]) => !by.includes(name));
  const group = (name: string) => change({ by: [...new Set([...by, name])], ...(!by.length && { show: show === "table" ? show : "top" }) });
  const last = lines.value?.rows.value.at(-1);
  const signed = show === "time" ? Math.max(-SERIES_MAX, Math.min(SERIES_MAX, place.value.top)) : top;
  const tops = new Set([5, COUNT.top, ...(show === "time" ? [] : [25, TOP_MAX, 0]), -COUNT.top, signed]);
  const chooseTop = (top: number) => (show === "time" ? adjust({ top }) : change({ top }));
  return (
    <div class="question">
      <Select name="Measure" value={measure} options={Object.entries(MEASURES).map(([name, [text]]) => [name as Measure, text] as const)} choose={changeMeasure} />
      <span class="dim">{measure === "count" ? "of lines" : "of"}</span>
      {measure !== "count" && (
        <FieldPicker
          class="btn box opens mono"
          label={visible(of)}
          name={`Measured field: ${of}`}
          choices={
            needsNumbers(measure) ? choicesOf(fields.value.filter(isNumeric), false) : choicesOf(fields.value, true)
          }
          choose={name => change({ of: name })}
        />
      )}
      {by.length > 0 && <span class="dim">by</span>}
      {by.map(name => (
        <span key={name} class="chip">
          <span class="mono">{name}</span>
          <Merge name={name} />
          <button
            type="button"
            aria-label={`Do not group by ${name}`}
            onClick={() => change({ by: by.filter(other => other !== name) })}
          >
            ✕
          </button>
        </span>
      ))}
      {by.length < BY_MAX && (
        <FieldPicker
          class="btn box opens"
          label={by.length ? "and by" : "Group by"}
          choices={free}
          choose={group}
          extract={last && (() => chooseWord(last))}
        />
      )}
      {!by.length && <Suggestions choose={group} />}
      <span class="gap" />
      {by.length > 0 && (
        <span class="select opens">
          <select aria-label="Groups" value={signed} onChange={event => chooseTop(+event.currentTarget.value)}>
            {[...tops].map(n => (
              <option key={n} value={n}>
                {n < 0 ? `Lowest ${-n}` : n ? `Top ${n}` : "All"}
              </option>
            ))}
          </select>
        </span>
      )}
      <Switch shows={["top", "table", "time"]} chosen={show} choose={show => change({ show })} />
    </div>
  );
}

/** Offers to merge the ids of a field that has paths with digits. */
function Merge({ name }: { name: string }): VNode | null {
  const { by, merge } = outline.value ?? COUNT;
  const isMerged = merge.includes(name);
  const values = fields.value.find(field => field.name === name)?.values.keys() ?? [];
  if (!isMerged && ![...values].some(value => /\/[^\s/]*[\d?]/.test(value.slice(0, 500)))) return null;
  const toggle = () => change({ merge: by.filter(other => merge.includes(other) !== (other === name)) });
  return (
    <button type="button" title="Count /orders/123 and /orders/124 as /orders/:id" onClick={toggle}>
      {isMerged ? "Show each id" : "Merge ids"}
    </button>
  );
}

export const Switch = (props: { shows: Show[]; chosen: Show; choose: (show: Show) => void }): VNode => (
  <span class="switch" role="group" aria-label="Show as">
    {props.shows.map(show => (
      <button key={show} type="button" aria-pressed={show === props.chosen} onClick={() => props.choose(show)}>
        {SHOWS[show]}
      </button>
    ))}
  </span>
);

function Suggestions({ choose }: { choose: (name: string) => void }): VNode {
  const telling = fields.value.filter(isAskable).filter(({ unit, values }) => !unit && values.size > 1 && values.size < 30);
  return (
    <>
      {telling.slice(0, SUGGESTED).map(({ name }) => (
        <button key={name} type="button" class="btn mono wide" title={`Group by ${name}`} onClick={() => choose(name)}>
          {name}
        </button>
      ))}
    </>
  );
}

/** Keeps the measured field if it suits the new measure. Otherwise takes the one that is most likely meant. */
function changeMeasure(measure: Measure): void {
  const before = outline.value!;
  if (measure === "count") return change({ measure, of: "" });
  if (before.of && needsNumbers(before.measure) === needsNumbers(measure)) return change({ measure });
  const [suited, likely] = needsNumbers(measure)
    ? [fields.value.filter(isNumeric), measure === "sum" ? /bytes|size/i : /took|duration|latency|elapsed|_time/i]
    : [fields.value.filter(({ name }) => !before.by.includes(name)), /client|user_?id|^user$/i];
  const best =
    suited.find(({ name }) => likely.test(name)) ??
    suited.find(({ unit }) => !!unit === needsNumbers(measure)) ??
    suited[0];
  change({ measure, of: best?.name ?? "field" });
}

/** Lists fields with text first if `isText`, and otherwise those with numbers. */
export function choicesOf(some: Field[], isText: boolean): [string, string][] {
  const sample = ({ values }: Field) => visible([...values.keys()].slice(0, 3).join(", ").slice(0, 80));
  const choices = (some: Field[]) => some.filter(isAskable).map((field): [string, string] => [field.name, sample(field)]);
  const [texts, numbers] = [true, false].map(plain => choices(some.filter(({ unit }) => !unit === plain)));
  const unseen = saved.value.filter(({ name }) => !fields.value.some(field => field.name === name));
  const rest = new Map(unseen.map(({ name, selector }) => [name, visible(`saved for ${selector}`)]));
  return isText ? [[LEVEL, "error, warn, info"], ...texts, ...numbers, ...rest] : [...numbers, ...texts, ...rest];
}
