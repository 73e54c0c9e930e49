// The query and its completions, which come from the node. An empty field offers saved and recent queries.

import { EditorView } from "@codemirror/view";
import { computed, effect, signal, untracked } from "@preact/signals";
import type { VNode } from "preact";
import { useLayoutEffect, useRef } from "preact/hooks";
import { alertOnThis } from "./alerts/draft";
import { addToDashboard } from "./dashboards/add";
import { annotate, createEditor, replace } from "./editor";
import { fields } from "./fieldlist";
import { visible } from "./format";
import { recent, saved } from "./history";
import { Icon } from "./icon";
import { focusActive } from "./list";
import { toggleLive } from "./live";
import { ALL, isLogQuery } from "./logql";
import { askOwn, bounds, offsetsOf } from "./node";
import type * as api from "./openapi";
import { RangeButton } from "./range";
import { go, live, place, problem, translation, typed } from "./search";
import { mayTry } from "./session";
import { type Item, suggest, suggestStages } from "./suggest";
import { rangeOf } from "./time";
import { say } from "./toast";
import { Scope } from "./translation";
import { mayAsk, readSearch, textOf } from "./words";

/** Most completions that are asked for, and most recent queries that are offered. */
const ITEMS_MAX = 12;

const current = computed(() => textOf(place.value));
const items = signal<Item[]>([]);
const chosen = signal(-1);
/** The part of the text that a completion replaces. */
let replaced: [number, number] = [0, 0];
let asking = new AbortController();
let view: EditorView;

export function Query(): VNode {
  const box = useRef<HTMLDivElement>(null);
  useLayoutEffect(() => mount(box.current!), []);
  return (
    <div class="ask" role="search">
      <div class="editor">
        <Scope />
        <div ref={box} class="mono" />
        <Save />
        <Completions />
      </div>
      <RangeButton span={place.value.span} choose={span => go({ span })} />
      {isLogQuery(place.value.query) && (
        <button type="button" class="btn box" aria-pressed={live.value} onClick={toggleLive}>
          Live <kbd class="wide">l</kbd>
        </button>
      )}
      {mayTry("save") && (
        <button
          type="button"
          class="btn box"
          aria-label="Add to dashboard"
          title="Add to dashboard (D)"
          onClick={addToDashboard}
        >
          <Icon name="panels" isLarge />
          <span class="wide">Add to dashboard</span>
        </button>
      )}
      {mayTry("alert") && (
        <button
          type="button"
          class="btn box"
          aria-label="Alert on this"
          title="Alert on this (A)"
          onClick={alertOnThis}
        >
          <svg class="i" aria-hidden="true" viewBox="0 0 16 16">
            <path d="M3 11.25h10L11.75 9.5v-3a3.75 3.75 0 0 0-7.5 0v3zM6.75 13.5h2.5" />
          </svg>
          <span class="wide">Alert on this</span>
        </button>
      )}
      <button type="button" class="btn go" onClick={submit}>
        Run <kbd class="wide">↵</kbd>
      </button>
    </div>
  );
}

export function focusQuery(): void {
  if (!view?.dom.isConnected) return;
  view.focus();
  if (!text()) complete();
}

/** Creates the editor. Returns the function that removes it. */
function mount(parent: Element): () => void {
  view = createEditor(parent, [
    EditorView.domEventHandlers({ keydown: onKeyDown, blur: close, click: () => void (text() || complete()) }),
    EditorView.updateListener.of(({ changes, docChanged, selectionSet, transactions }) => {
      replaced = [changes.mapPos(replaced[0], -1), changes.mapPos(replaced[1], 1)];
      if (docChanged && !isShowing) typed.value = text();
      if (transactions.some(change => change.isUserEvent("input") || change.isUserEvent("delete"))) complete();
      else if (docChanged || (selectionSet && text())) close();
    }),
  ]);
  close();
  const effects = [
    effect(() => void (typed.value ?? show(current.value))),
    effect(() => {
      const error = problem.value?.diagnosis;
      const attributes: Record<string, string> = { "aria-controls": "complete", "aria-autocomplete": "list" };
      if (items.value[chosen.value]) attributes["aria-activedescendant"] = `complete-${chosen.value}`;
      annotate(view, attributes, error && text() === current.value ? offsetsOf(text(), error) : null);
    }),
  ];
  return () => {
    effects.forEach(dispose => dispose());
    view.destroy();
  };
}

const text = (): string => view.state.doc.toString();

let isShowing = false;

function show(shown: string): void {
  isShowing = true;
  if (text() !== shown) untracked(() => replace(view, shown));
  isShowing = false;
}

async function submit(): Promise<void> {
  close();
  const search = readSearch(text(), place.value);
  await go(search.trace ? { ...search, tab: "lines" } : search);
  if (!problem.value && view.hasFocus && typed.value === null) focusActive();
}

function onKeyDown(event: KeyboardEvent): boolean {
  const { key, shiftKey } = event;
  const move = { ArrowDown: 1, ArrowUp: -1 }[key];
  const { length } = items.value;
  const item = items.value[chosen.value];
  if (length && move) chosen.value = item ? (chosen.value + move + length) % length : move > 0 ? 0 : length - 1;
  else if (item && !shiftKey && (key === "Tab" || key === "Enter")) accept(item);
  else if (length && key === "Escape") close();
  else if (key === "Enter" && !shiftKey) submit();
  else if ((key === "ArrowDown" && !text()) || (key === " " && event.ctrlKey)) complete();
  else return false;
  event.stopPropagation();
  return true;
}

function close(): void {
  asking.abort();
  replaced = [0, 0];
  if (items.value.length) items.value = [];
}

function accept({ insert, kind }: Item): void {
  replace(view, insert, ...replaced);
  close();
  if (kind === "saved" || kind === "recent") submit();
  else if (kind === "label" || kind === "field") complete();
}

async function complete(): Promise<void> {
  asking.abort();
  const { signal } = (asking = new AbortController());
  const query = text();
  // The old completions stay in sight until the new ones arrive, but Enter must not accept them.
  chosen.value = -1;
  if (!query) return void (items.value = remembered());
  const { head } = view.state.selection.main;
  const [before, isLogql] = [query.slice(0, head), /^\s*(\{|[\w\s]*\()/.test(query)];
  const [stages, length] = mayAsk(before) ? await suggestStages(before, fields.value, signal) : [[], 0];
  if (signal.aborted) return;
  // After a bar, LogQL has stages of its own.
  if (stages.some(({ kind }) => !isLogql || kind !== "stage")) return offer(before, stages, length);
  if (!isLogql) return offer(before, ...suggest(before, fields.value));
  const position = [...before].length;
  const params = { query, position, limit: ITEMS_MAX, ...bounds(rangeOf(place.value.span)) };
  const reply = await askOwn<api.Answers["GET complete"]>("complete", params, signal).catch(() => null);
  if (signal.aborted) return;
  if (!reply) return close();
  const { typed: word, items: found } = reply.data;
  replaced = offsetsOf(query, reply.data);
  const own = found.filter(({ insert }) => insert !== word);
  items.value = word.length === length ? [...own, ...stages] : own;
  // Enter runs the query, unless the word before the cursor is incomplete. Only in a selector or a stage is it no text to look for.
  if (word && /\{[^}]*$|\}.*\|/s.test(before) && own.length && found.length === own.length) chosen.value = 0;
}

/** Offers items for the last `length` characters. None is chosen, so Enter runs the text as it is. */
function offer(before: string, found: Item[], length: number): void {
  replaced = [before.length - length, before.length];
  items.value = found.slice(0, ITEMS_MAX);
}

function remembered(): Item[] {
  const others = recent.all.value.filter(query => !saved.all.value.includes(query)).slice(0, ITEMS_MAX);
  const as = (kind: string) => (text: string) => ({ text, kind, insert: text });
  return [...saved.all.value.map(as("saved")), ...others.map(as("recent"))];
}

const Completions = (): VNode => (
  <ul class="complete mono" id="complete" role="listbox" aria-label="Completions" hidden={!items.value.length}>
    {items.value.map((item, at) => (
      <li
        key={item.kind + item.text}
        ref={element => void (at === chosen.value && element?.scrollIntoView({ block: "nearest" }))}
        role="option"
        id={`complete-${at}`}
        aria-selected={at === chosen.value}
        onMouseDown={event => event.preventDefault()}
        onClick={() => accept(item)}
      >
        <b>{visible(item.text.slice(0, 200))}</b>
        <span>{item.about ?? item.kind}</span>
      </li>
    ))}
  </ul>
);

function Save(): VNode | null {
  // Words alone would lose the streams that they are limited to.
  const logql = translation.value && textOf({ ...place.value, query: translation.value.query, words: "" });
  const query = place.value.words && place.value.query !== ALL ? logql : current.value;
  if (!query) return null;
  const isSaved = saved.all.value.includes(query);
  const toggle = () => {
    if (isSaved) saved.remove(query);
    else saved.add(query);
    say(isSaved ? "No longer saved" : "Saved in this browser. The empty query field offers it.");
  };
  return (
    <button type="button" class="save" aria-label="Save the query" title="Save" aria-pressed={isSaved} onClick={toggle}>
      <svg class="i" aria-hidden="true" viewBox="0 0 16 16">
        <path d="M4.25 2.75h7.5v10.5L8 10.5l-3.75 2.75z" />
      </svg>
    </button>
  );
}
