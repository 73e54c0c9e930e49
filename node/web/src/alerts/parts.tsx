// The parts that the dialogs and the sections about alerts share.

import { signal } from "@preact/signals";
import type { ComponentChildren, VNode } from "preact";
import { useEffect, useState } from "preact/hooks";
import { useAsked } from "../asked";
import { count, length, visible } from "../format";
import type { Labels } from "../lines";
import { readTyped } from "../node";
import { say } from "../toast";
import { sentence } from "../translation";
import { inScale, type Scale } from "../units";

/** Counts the changes that this page has made. The view reads everything again after each. */
export const changes = signal(0);
/** Why the last change has failed. */
export const failure = signal("");

export const refresh = (): void => void changes.value++;

/** The groups of rules, whose versions the nodes keep. */
export const GROUPS = { kind: "group", update: refresh } as const;

/** Waits for a change, and says how it went. */
export async function act(request: Promise<unknown>, success: string | (() => unknown)): Promise<void> {
  failure.value = "";
  await request.then(
    () => (typeof success === "string" ? say(success) : success()),
    error => (failure.value = error.message),
  );
  refresh();
}

/** The node names the position of a mistake in a text that the person has not written. */
export const withoutPosition = (error: unknown): string =>
  (error instanceof Error ? error.message : String(error)).replace(/^line \d+, column \d+: /gm, "");

export const Problem = ({ text }: { text?: string }): VNode | null =>
  text ? (
    <p class="problem" role="alert">
      {sentence(text)}
    </p>
  ) : null;

/** Most characters of a value in a list. */
const VALUE_SHOWN = 200;

export const cut = (text: string, most = VALUE_SHOWN): string =>
  visible(text.length > most ? `${text.slice(0, most)}…` : text);

/** Returns the labels that tell the alerts of a rule apart. */
export const ownLabels = (labels: Labels): [string, string][] =>
  Object.entries(labels).filter(([name]) => name !== "alertname");

export const Pairs = ({ labels }: { labels: Labels }): VNode => (
  <span class="pairs mono">
    {ownLabels(labels).map(([name, value]) => (
      <span key={name}>
        <span class="dim">{visible(name)}=</span>
        <bdi>{cut(value)}</bdi>{" "}
      </span>
    ))}
  </span>
);

export const Badge = ({ state }: { state: string }): VNode => <span class={`badge ${state}`}>{state}</span>;

export const ago = (time: string): string =>
  length(Math.max(1000, Math.round((Date.now() - Date.parse(time)) / 1000) * 1000));

interface SelectProps<T> {
  name: string;
  value: T;
  options: (readonly [T, string])[];
  choose: (value: T) => void;
}

export function Select<T>({ name, value, options, choose }: SelectProps<T>): VNode {
  return (
    <span class="select opens">
      <select
        aria-label={name}
        value={options.findIndex(([option]) => option === value)}
        onChange={event => choose(options[+event.currentTarget.value][0])}
      >
        {options.map(([, text], at) => (
          <option key={at} value={at}>
            {text}
          </option>
        ))}
      </select>
    </span>
  );
}

export const NUMBER = /^-?(\d+\.?\d*|\.\d+)(e[+-]?\d+)?$/i;

/** A number that can be typed with a unit. `change` gets it in the unit of `scale`, or nothing while there is none. */
export function Threshold({ value, scale, change }: { value: string; scale: Scale; change: (value: string) => void }): VNode {
  const [typed, setTyped] = useState(value);
  const read = async (signal: AbortSignal) => (typed && !NUMBER.test(typed) ? (await readTyped({ amount: typed }, signal)).amount : null);
  const amount = useAsked(read, typed).data;
  const scaled = amount ? String(inScale(amount, scale) ?? "") : null;
  useEffect(() => void (scaled !== null && change(scaled)), [scaled, typed]);
  const onInput = ({ currentTarget: { value: text } }: { currentTarget: HTMLInputElement }) => {
    setTyped(text);
    change(NUMBER.test(text) ? text : "");
  };
  return (
    <input
      ref={input => input?.setCustomValidity(NUMBER.test(value) ? "" : "Type a number, with a unit that fits or with none")}
      class="threshold"
      form="draft"
      aria-label="Threshold"
      aria-invalid={!NUMBER.test(value) && !!typed}
      autocomplete="off"
      placeholder="number"
      value={typed}
      onInput={onInput}
    />
  );
}

/** Returns options for these numbers of minutes. */
export const lengths = (...minutes: number[]): [number, string][] => minutes.map(n => [n * 60e3, length(n * 60e3)]);

/** Rows of a list at first, and further ones for each click. */
const ROWS = { first: 15, more: 100 };

/** The rows of a list that can be long. */
export function Rows<T>({ items, children }: { items: T[]; children: (item: T) => ComponentChildren }): VNode {
  const [limit, setLimit] = useState(ROWS.first);
  const rest = items.length - limit;
  return (
    <>
      <ul class="entries">{items.slice(0, limit).map(children)}</ul>
      {rest > 0 && (
        <button type="button" class="btn further" onClick={() => setLimit(limit + ROWS.more)}>
          Show {rest > ROWS.more ? `${ROWS.more} of ${count(rest)}` : rest} more
        </button>
      )}
    </>
  );
}
