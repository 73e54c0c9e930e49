// Everything can be done with the keyboard. The dialog explains the words of a search, and lists the keys.

import { createRef, type VNode } from "preact";
import { alertOnThis } from "./alerts/draft";
import { addToDashboard } from "./dashboards/add";
import { copyAddress, copyLine, followLine, showAround } from "./detail";
import { toggleDifferences } from "./differences";
import { chooseWord } from "./extract";
import { zoom } from "./histogram";
import { active, focusActive, goToEnd, nextError, opened, step, toggle } from "./list";
import { toggleLive } from "./live";
import type { Line } from "./lines";
import { togglePatterns } from "./patterns";
import { focusQuery } from "./query";
import { openRange } from "./range";
import { busy, go, leaveLine, live, place, select, showTab, stop, turnOrder, wrap } from "./search";
import { openDownload } from "./toolbar";
import { switchZone } from "./zone";

const dialog = createRef<HTMLDialogElement>();
export const showHelp = (): void => dialog.current?.showModal();

const PAGE = 25;
const focus = (selector: string) => document.querySelector<HTMLElement>(selector)?.focus();
const onLine = (act: (line: Line) => unknown) => () => active.value && act(active.value);

const WORDS: [example: string, finds: string][] = [
  ["free connection", "both whole words, in any order and case"],
  ['"card declined"', "this phrase"],
  ["time*", "a word that begins like this"],
  ["-health", "lines without this word"],
  ["timeout OR refused", "one of the words"],
  ["service:shop", "a label or a field with this value"],
  ["status:>=500 took:>250ms", "a number, duration or size beyond a limit"],
  ["level:error", "lines of this level"],
  ["error | stats count() by host", "a table, from the stages after the bar"],
];

const SHORTCUTS: [keys: string, text: string][] = [
  ["/", "Query, or find a host"],
  ["↵", "Run, or open a line"],
  ["esc", "One step back"],
  ["j k", "Next, previous line"],
  ["n N", "Next, previous error"],
  ["g G", "First, last line"],
  ["a", "Lines around this one"],
  ["r", "Follow its trace or request"],
  ["c", "Copy line or value"],
  ["y", "Copy address of the line"],
  ["f", "Find a field"],
  ["↑ ↓", "Among fields and values"],
  ["i x", "Only, or not, this value"],
  ["e", "Find this value everywhere"],
  ["v", "Show this field as a column"],
  ["d", "What is different here?"],
  ["t", "Time range"],
  ["u", "Local time or UTC"],
  ["z", "Zoom to the selection"],
  ["l", "Live"],
  ["p", "Patterns"],
  ["b", "Top list or chart"],
  ["B", "Group by a word of the line"],
  ["A", "Alert on this"],
  ["D", "Add to dashboard"],
  ["s", "Download"],
  ["o", "Order"],
  ["w", "Wrap"],
  ["m", "Mesh"],
  ["?", "This list"],
];

/** Keys that work anywhere except in text fields. */
const ANYWHERE: Record<string, () => unknown> = {
  "/": () => (place.value.view === "mesh" ? focus(".finder input") : focusQuery()),
  "?": showHelp,
  u: switchZone,
  m: () => go({ view: place.value.view === "mesh" ? "logs" : "mesh" }),
};

const ON_DASHBOARDS: Record<string, () => unknown> = {
  ...ANYWHERE,
  "/": () => focus("main input"),
  t: () => place.value.board && openRange(),
};

const IN_LOGS: Record<string, () => unknown> = {
  f: () => focus("#find"),
  t: openRange,
  d: () => toggleDifferences(),
  j: () => step(1),
  k: () => step(-1),
  n: () => nextError(1),
  N: () => nextError(-1),
  g: () => goToEnd(false),
  G: () => goToEnd(true),
  a: onLine(showAround),
  r: onLine(followLine),
  c: onLine(copyLine),
  y: onLine(copyAddress),
  z: zoom,
  l: toggleLive,
  p: togglePatterns,
  b: () => showTab(place.value.tab === "chart" ? "lines" : "chart"),
  B: onLine(chooseWord),
  A: alertOnThis,
  D: addToDashboard,
  s: openDownload,
  o: turnOrder,
  w: () => (wrap.value = !wrap.value),
};

const ON_LINES: Record<string, () => unknown> = {
  ArrowDown: () => step(1),
  ArrowUp: () => step(-1),
  PageDown: () => step(PAGE),
  PageUp: () => step(-PAGE),
  Home: () => goToEnd(false),
  End: () => goToEnd(true),
  Enter: () => toggle(active.value),
  // From an open line to its fields.
  ArrowRight: () => focus(".row[tabindex='0'] .detail [data-stop]"),
};

/** Takes one step back: from a query in progress, an open line, a selection or live lines. */
function back(): void {
  const line = active.value;
  if (busy.value) stop();
  else if (place.value.tab === "patterns") togglePatterns();
  else if (place.value.tab === "chart") showTab("lines");
  else if (line && opened.value.has(line)) toggle(line);
  else if (live.value) toggleLive();
  else if (place.value.selection) select(null);
  else if (place.value.line) leaveLine();
  else stop();
}

/** Tab enters a group once; arrows move within it. */
function moveWithin(group: Element, target: Element, by: number): void {
  const stops = [...group.querySelectorAll<HTMLElement>("[data-stop]")].filter(stop => stop.offsetParent);
  stops[stops.indexOf(target as HTMLElement) + by]?.focus();
}

function onKey(event: KeyboardEvent): void {
  const { key } = event;
  const target = event.target as HTMLElement;
  if (event.ctrlKey || event.metaKey || event.altKey) return;
  // The dialog does not exist before the user has signed in.
  if (!dialog.current || document.querySelector("dialog[open], :popover-open")) return;
  const group = target.closest(".levels, .fields, .patterns, .detail, .diff, .excerpt");
  const by = { ArrowDown: 1, ArrowUp: -1 }[key];
  const isTyping = target.matches("input, select, #query");
  let act: (() => unknown) | undefined;
  if (group && by) act = () => moveWithin(group, target, by);
  else if (place.value.view === "dashboards") act = isTyping ? undefined : ON_DASHBOARDS[key];
  else if (key === "Escape") act = !busy.value && (isTyping || target.closest(".detail")) ? focusActive : back;
  else if (!isTyping) {
    const isLogs = place.value.view === "logs";
    act =
      ANYWHERE[key] ??
      (isLogs ? IN_LOGS[key] : undefined) ??
      (target.matches(".row, #list, body") && isLogs ? ON_LINES[key] : undefined);
  }
  if (!act) return;
  event.preventDefault();
  act();
}

document.addEventListener("keydown", onKey);

export function Help(): VNode {
  const licences = document.querySelector<HTMLLinkElement>("link[rel=license]")?.href;
  return (
    <dialog
      ref={dialog}
      aria-label="Words and keys"
      onClick={event => event.target === dialog.current && dialog.current?.close()}
    >
      <div class="title">
        <h2>Words of a search</h2>
        <button type="button" class="btn" onClick={() => dialog.current?.close()}>
          Close <kbd>esc</kbd>
        </button>
      </div>
      <dl class="examples">
        {WORDS.flatMap(([example, finds]) => [
          <dt key={example} class="mono">
            {example}
          </dt>,
          <dd key={finds}>{finds}</dd>,
        ])}
      </dl>
      <p>
        The{" "}
        <a href="manual/" target="_blank">
          manual
        </a>{" "}
        has{" "}
        <a href="manual/reference/words" target="_blank">
          all forms of words
        </a>
        , and{" "}
        <a href="manual/reference/logql" target="_blank">
          LogQL
        </a>
        .
      </p>
      <h3>Keyboard</h3>
      <ul class="keys">
        {SHORTCUTS.map(([keys, text]) => (
          <li key={keys}>
            <span>{text}</span>
            <span>
              {keys.split(" ").map(key => (
                <kbd key={key}>{key}</kbd>
              ))}
            </span>
          </li>
        ))}
      </ul>
      <p class="dim">
        Logmesh is open source (Apache 2.0). <a href={licences}>Licences of the fonts and libraries on this page</a>
      </p>
    </dialog>
  );
}
