// The fields for the severity, the labels and the annotations of a rule.

import type { VNode } from "preact";
import type { Labels } from "../lines";
import { Select } from "./parts";

export type Pair = [name: string, value: string];

interface PairsProps {
  pairs: Pair[];
  change: (pairs: Pair[]) => void;
}

const SEVERITIES = ["critical", "error", "warning", "info"];

/** Returns the pairs without the rows that are still empty. */
export const filled = (pairs: Pair[]): Pair[] => pairs.filter(([name, value]) => name || value);

/** Returns why a row cannot have its name, or nothing. */
function problemOf(pairs: Pair[], at: number): string {
  const [name, value] = pairs[at];
  if (!name && !value) return "";
  if (!/^[a-z_]\w*$/i.test(name)) return "A name has letters, digits and _, and does not begin with a digit";
  return name === "alertname" || pairs.findIndex(([other]) => other === name) < at ? "This name is taken" : "";
}

export const areValid = (pairs: Pair[]): boolean => pairs.every((_, at) => !problemOf(pairs, at));

/** The first pair is the severity, or is empty. `inherited` is the severity of the group. */
export function LabelFields({ pairs, change, inherited }: PairsProps & { inherited?: string }): VNode {
  const severity = pairs[0][0] ? pairs[0][1] : null;
  const words = [...new Set([...SEVERITIES, ...(severity === null ? [] : [severity])])];
  const options: [string | null, string][] = [
    [null, inherited ? `as in its group: ${inherited}` : "none"],
    ...words.map((word): Pair => [word, word || "none, also in its group"]),
  ];
  return (
    <>
      <span>Severity</span>
      <div class="line">
        <Select
          name="Severity"
          value={severity}
          options={options}
          choose={word => change(pairs.with(0, word === null ? ["", ""] : ["severity", word]))}
        />
      </div>
      <span>Labels</span>
      <PairRows noun="label" {...{ pairs, change }} skipped={1} />
    </>
  );
}

/** Puts the severity first, as `LabelFields` needs it. */
export const pairsOf = ({ severity, ...others }: Labels = {}): Pair[] => [
  severity === undefined ? ["", ""] : ["severity", severity],
  ...Object.entries(others),
];

/** A row for each pair after the `skipped` ones. */
export function PairRows({ noun, pairs, change, skipped = 0 }: PairsProps & { noun: string; skipped?: number }): VNode {
  const row = ([name, value]: Pair, at: number) => (
    <div key={at} class="pair-row">
      <input
        ref={input => input?.setCustomValidity(problemOf(pairs, at))}
        form="draft"
        aria-label={`Name of ${noun} ${at + 1 - skipped}`}
        aria-invalid={!!name && !!problemOf(pairs, at)}
        autocomplete="off"
        placeholder="name"
        value={name}
        onInput={event => change(pairs.with(at, [event.currentTarget.value.trim(), value]))}
      />
      <textarea
        rows={1}
        aria-label={`Value of ${name || noun}`}
        placeholder="value"
        value={value}
        onInput={event => change(pairs.with(at, [name, event.currentTarget.value]))}
      />
      <button type="button" class="btn" aria-label={`Remove ${name || noun}`} onClick={() => change(pairs.toSpliced(at, 1))}>
        ✕
      </button>
    </div>
  );
  return (
    <div class="pair-rows">
      {pairs.map(row).slice(skipped)}
      <button type="button" class="btn box" onClick={() => change([...pairs, ["", ""]])}>
        Add {/^a/.test(noun) ? "an" : "a"} {noun}
      </button>
    </div>
  );
}
