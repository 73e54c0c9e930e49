// The form that describes an experiment.

import type { ComponentChildren, VNode } from "preact";
import { useId, useLayoutEffect, useRef, useState } from "preact/hooks";
import { cut } from "../alerts/parts";
import { usePolled } from "../asked";
import { Icon } from "../icon";
import { RangeButton } from "../range";
import type { Span } from "../time";
import { phrase } from "../words";
import { sampleFields } from "./api";
import { type Design, newGuardrail, type Outcome, OUTCOMES_MAX } from "./design";

export function Form({ design, run }: { design: Design; run: (design: Design) => void }): VNode {
  const [draft, setDraft] = useState(design);
  const form = useRef<HTMLFormElement>(null);
  useLayoutEffect(() => setDraft(design), [design]);
  const change = (part: Partial<Design>) => setDraft(draft => ({ ...draft, ...part }));
  const { outcomes, span } = draft;
  const add = () => {
    change({ outcomes: [...outcomes, newGuardrail()] });
    setTimeout(() => [...form.current!.querySelectorAll<HTMLElement>("[name=outcome]")].pop()?.focus());
  };
  const remove = (at: number) => () => {
    change({ outcomes: outcomes.filter((_, other) => other !== at) });
    setTimeout(() => form.current!.querySelector<HTMLElement>(".add")?.focus());
  };
  const submit = (event: Event) => {
    event.preventDefault();
    run({ ...draft });
  };
  return (
    <form ref={form} class="design" aria-label="Experiment" onSubmit={submit}>
      <div class="ask">
        <RangeButton span={span} choose={span => run({ ...draft, span })} />
        <button type="submit" class="btn go">
          Evaluate <kbd class="wide">↵</kbd>
        </button>
      </div>
      <Exposure draft={draft} change={change} />
      {outcomes.map((outcome, at) => (
        <OutcomeFields
          key={at}
          {...{ outcome, at, span }}
          required={outcomes.length > 1}
          change={part => change({ outcomes: outcomes.map(one => (one === outcome ? { ...one, ...part } : one)) })}
          remove={remove(at)}
        />
      ))}
      {outcomes.length < OUTCOMES_MAX && (
        <p class="adding">
          <button type="button" class="btn box add" onClick={add}>
            Add a guardrail
          </button>
          <span class="dim">Something that must not get worse</span>
        </p>
      )}
      <Options draft={draft} change={change} />
    </form>
  );
}

const LABELS: Record<string, string> = {
  "--exposure": "Exposure",
  "--unit": "Unit",
  "--variant": "Variant",
  "--key": "Or only a feature flag",
  "--outcome": "Outcome",
  "--value": "Value",
  "--tolerance": "Tolerated loss",
  "--outcome-unit": "Unit, if named otherwise",
  "--if-empty": "Without lines",
  "--by": "Groups",
  "--control": "Control",
  "--split": "Intended split",
  "--final": "Final test",
};

/** Replaces the flags in a message of the node with the labels of the form. Quoted values stay as they are. */
export const withLabels = (message: string): string =>
  message.replace(/"(?:[^"\\]|\\.)*"|(?<!\S)--[a-z-]+/g, part => (LABELS[part] ? `“${LABELS[part]}”` : part));

interface PartProps {
  draft: Design;
  change: (part: Partial<Design>) => void;
}

/** Returns the search for the exposures, from which the form offers the names of fields. */
const exposuresOf = ({ key, exposure, span }: Design): Source => ({
  words: exposure.trim() || (key.trim() && `feature_flag_key:=${phrase(key.trim())}`),
  span,
});

function Exposure({ draft, change }: PartProps): VNode {
  const shared = { of: draft, change, required: !draft.key.trim() };
  const example = (text: string) => (shared.required ? text : "");
  const source = exposuresOf(draft);
  return (
    <fieldset>
      <legend>Who saw which variant?</legend>
      <Text {...shared} name="exposure" label="Exposure" example={example("event:seen")}>
        Words or LogQL that find these lines
      </Text>
      <div class="two">
        <Text {...shared} name="unit" label="Unit" example={example("user_id")} source={source}>
          The field with the user’s id
        </Text>
        <Text {...shared} name="variant" label="Variant" example={example("version")} source={source}>
          The field with its name
        </Text>
      </div>
      <Text of={draft} change={change} name="key" label="Or only a feature flag" example="new-checkout">
        Its key in OpenTelemetry’s feature_flag.evaluation
      </Text>
    </fieldset>
  );
}

interface OutcomeProps {
  outcome: Outcome;
  at: number;
  /** Without a goal, the first guardrail would become one. */
  required: boolean;
  span: Span;
  change: (part: Partial<Outcome>) => void;
  remove: () => void;
}

function OutcomeFields({ outcome, at, span, required, change, remove }: OutcomeProps): VNode {
  const shared = { of: outcome, change };
  const source = { words: outcome.outcome.trim(), span };
  return (
    <fieldset>
      <legend>{at ? `Guardrail ${at}` : "What should improve?"}</legend>
      {at > 0 && (
        <button type="button" class="btn remove" aria-label={`Remove guardrail ${at}`} onClick={remove}>
          <Icon name="close" />
        </button>
      )}
      <Text
        {...shared}
        name="outcome"
        label="Outcome"
        example={at ? "level:error" : "event:purchase"}
        required={required}
      >
        {!at && "Words or LogQL. Lines before a unit’s first exposure do not count."}
      </Text>
      <div class="two">
        <Text
          of={outcome}
          change={part => change(part.value ? part : { ...part, per_unit: "" })}
          name="value"
          label="Value"
          example={at ? "took_ms" : "price"}
          source={source}
        >
          {!at && "A field with numbers. Without one, the result is a rate."}
        </Text>
        <Choose {...shared} name="better" label="Better is" options={{ "": "higher", lower: "lower" }} />
      </div>
      {outcome.value && (
        <Choose
          {...shared}
          name="per_unit"
          label="For each unit"
          options={{ "": "the sum of its values, as for revenue", mean: "the mean of its values, as for latency" }}
        />
      )}
      <div class="two">
        <Text {...shared} name="tolerance" label="Tolerated loss" example="5%" />
        <Text {...shared} name="outcome_unit" label="Unit, if named otherwise" example="" source={source} />
      </div>
      <Choose
        {...shared}
        name="if_empty"
        label="Without lines"
        options={{ "": "wait, because the query may be wrong", pass: "pass, because the query is right" }}
      />
    </fieldset>
  );
}

const Options = ({ draft, change }: PartProps): VNode => (
  <fieldset>
    <legend>Optional</legend>
    <div class="two">
      <Text of={draft} change={change} name="by" label="Groups" example="country" source={exposuresOf(draft)}>
        A field of the exposure
      </Text>
      <Text of={draft} change={change} name="control" label="Control" example="v1">
        The variant to compare with
      </Text>
    </div>
    <Text of={draft} change={change} name="split" label="Intended split" example="v1=90,v2=10">
      Needed if it is not even, as for a canary
    </Text>
    <Choose
      of={draft}
      change={change}
      name="final"
      label="Final test"
      options={{ "": "no, look as often as you like", true: "yes, once, at the planned end" }}
    />
  </fieldset>
);

interface InputProps<Name extends string> {
  of: Record<NoInfer<Name>, string>;
  name: Name;
  label: string;
  change: (part: Record<string, string>) => void;
}

/** The lines whose fields an input offers. */
interface Source {
  words: string;
  span: Span;
}

interface TextProps<Name extends string> extends InputProps<Name> {
  example: string;
  required?: boolean;
  source?: Source;
  /** A hint below the input. */
  children?: ComponentChildren;
}

function Text<Name extends string>(props: TextProps<Name>): VNode {
  const { of, name, label, change, example, required, source, children } = props;
  const id = useId();
  const [hasFocus, setFocus] = useState(false);
  const fields = useFields(hasFocus ? source : undefined);
  return (
    <div>
      <label for={id}>{label}</label>
      <input
        {...{ id, name, required }}
        class="mono"
        value={of[name]}
        placeholder={example && `e.g. ${example}`}
        list={source && `${id}-fields`}
        aria-describedby={children ? `${id}-hint` : undefined}
        autocomplete="off"
        autocapitalize="off"
        spellcheck={false}
        onInput={event => change({ [name]: event.currentTarget.value })}
        onFocus={() => setFocus(true)}
        onBlur={() => setFocus(false)}
      />
      {source && (
        <datalist id={`${id}-fields`}>
          {fields.map(([field, value]) => (
            <option key={field} value={field} label={cut(value, 40)} />
          ))}
        </datalist>
      )}
      {children && <p id={`${id}-hint`}>{children}</p>}
    </div>
  );
}

/** Most names of fields that an input offers. */
const FIELDS_MAX = 200;

/** Returns the fields of the last source. Without them a name can still be typed, so a failure is not shown. */
function useFields(source?: Source): [string, string][] {
  const read = async (signal: AbortSignal) => (source?.words ? sampleFields(source.words, source.span, signal) : []);
  return (usePolled(read, null, source?.words).data ?? []).slice(0, FIELDS_MAX);
}

/** A choice. The option with the empty key is the node's default. */
function Choose<Name extends string>(props: InputProps<Name> & { options: Record<string, string> }): VNode {
  const { of, name, label, change, options } = props;
  const id = useId();
  return (
    <div>
      <label for={id}>{label}</label>
      <span class="select opens">
        <select
          id={id}
          value={Object.hasOwn(options, of[name]) ? of[name] : ""}
          onChange={event => change({ [name]: event.currentTarget.value })}
        >
          {Object.entries(options).map(([value, text]) => (
            <option key={value} value={value}>
              {text}
            </option>
          ))}
        </select>
      </span>
    </div>
  );
}
