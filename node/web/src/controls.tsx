// The controls with which a question is asked. They read like a sentence: "Mean of took by route, top 10".

import type { VNode } from "preact";
import { chooseWord } from "./extract";
import { fields } from "./fieldlist";
import { amount, type Field, type Unit } from "./fields";
import { visible } from "./format";
import { FieldPicker } from "./picker";
import { BY_MAX, type Measure, MEASURES, needsNumbers, type Question, type Show, SHOWS, TOP_MAX } from "./question";
import { saved } from "./saved";
import { adjust, lines, place } from "./search";

const LEVEL = "detected_level";
/** Fields that are offered as buttons while there are no groups. */
const SUGGESTED = 3;

const change = (to: Partial<Question>): void => adjust({ question: { ...place.value.question, ...to } });

export function Controls({ show, limit }: { show: Show; limit: number }): VNode {
  const { by, measure, of, top } = place.value.question;
  const free = choicesOf(fields.value, true).filter(([name]) => !by.includes(name));
  const group = (name: string) => change({ by: [...new Set([...by, name])] });
  const last = lines.value?.rows.value.at(-1);
  const signed = Math.sign(top) * limit;
  const tops = new Set([5, 10, ...(show === "time" ? [] : [25, TOP_MAX]), -10, signed]);
  return (
    <div class="question">
      <span class="select opens">
        <select
          aria-label="Measure"
          value={measure}
          onChange={event => changeMeasure(event.currentTarget.value as Measure)}
        >
          {Object.entries(MEASURES).map(([name, [text]]) => (
            <option key={name} value={name}>
              {text}
            </option>
          ))}
        </select>
      </span>
      <span class="dim">{measure === "count" ? "of lines" : "of"}</span>
      {measure !== "count" && (
        <FieldPicker
          class="btn box opens mono"
          label={of || "field"}
          name={`Measured field: ${of}`}
          choices={
            needsNumbers(measure) ? choicesOf(fields.value.filter(unitOf), false) : choicesOf(fields.value, true)
          }
          choose={name => change(measured(name))}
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
          <select aria-label="Groups" value={signed} onChange={event => change({ top: +event.currentTarget.value })}>
            {[...tops].map(n => (
              <option key={n} value={n}>
                {n < 0 ? `Lowest ${-n}` : `Top ${n}`}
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
  const { by, merge } = place.value.question;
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
  const telling = fields.value.filter(({ unit, values }) => !unit && values.size > 1 && values.size < 30);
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
  const before = place.value.question;
  if (measure === "count") return change({ measure, of: "", unit: "number" });
  if (before.of && needsNumbers(before.measure) === needsNumbers(measure)) return change({ measure });
  const [suited, likely] = needsNumbers(measure)
    ? [fields.value.filter(unitOf), measure === "sum" ? /bytes|size/i : /took|duration|latency|elapsed|_time/i]
    : [fields.value.filter(({ name }) => !before.by.includes(name)), /client|user_?id|^user$/i];
  const best =
    suited.find(({ name }) => likely.test(name)) ??
    suited.find(({ unit }) => !!unit === needsNumbers(measure)) ??
    suited[0];
  change({ measure, ...measured(best?.name ?? "") });
}

function measured(of: string): Pick<Question, "of" | "unit"> {
  const field = fields.value.find(({ name }) => name === of);
  return { of, unit: (field && unitOf(field)) ?? "number" };
}

/** Returns the unit of a field of which most values are numbers, however few different ones it has. */
export function unitOf({ unit, values }: Field): Unit | null {
  const units = [...values.keys()].slice(0, 20).flatMap(value => amount(value)?.[1] ?? []);
  if (unit || 2 * units.length <= Math.min(20, values.size)) return unit;
  return units.find(unit => unit !== "number") ?? "number";
}

/** Lists fields with text first if `isText`, and otherwise those with numbers. */
export function choicesOf(some: Field[], isText: boolean): [string, string][] {
  const sample = ({ values }: Field) => visible([...values.keys()].slice(0, 3).join(", ").slice(0, 80));
  const choices = (some: Field[]) => some.map((field): [string, string] => [field.name, sample(field)]);
  const [texts, numbers] = [true, false].map(plain => choices(some.filter(({ unit }) => !unit === plain)));
  const unseen = saved.value.filter(({ name }) => !fields.value.some(field => field.name === name));
  const rest = new Map(unseen.map(({ name, selector }) => [name, visible(`saved for ${selector}`)]));
  return isText ? [[LEVEL, "error, warn, info"], ...texts, ...numbers, ...rest] : [...numbers, ...texts, ...rest];
}
