// The fields of the selected lines, with their most frequent values.

import { batch, computed, effect, signal } from "@preact/signals";
import type { VNode } from "preact";
import { useEffect, useState } from "preact/hooks";
import { analyse } from "./analysis";
import { ColumnButton, toggleColumn } from "./columns";
import { countHere, countThere, type Field, isAskable, newField, QUANTILES, summarise, type Top } from "./fields";
import { Value } from "./filter";
import { count, plural, share, visible } from "./format";
import type { Line, Lines } from "./lines";
import { silentSince } from "./members";
import { afterPaint } from "./paint";
import { isMinor, rankOf } from "./readable";
import { SavedList } from "./savedlist";
import { NodeError } from "./send";
import { bars, busy, hasGrown, lines, live, note, place, problem, stopped, total, untilStopped } from "./search";

/** Lines from which the names of fields are taken. */
const SAMPLE = 400;

/** Most lines whose values are counted on the page. Nodes count the others. */
const COUNTED_MAX = 2000;

/** The lines whose fields are listed. */
const listed = signal<Lines | null>(null);
/** The first of these lines. They change when the search has ended and during Live, but not while someone scrolls. */
const known = signal<readonly Line[]>([]);
/** Whether the fields still belong to earlier lines. */
export const isListing = signal(false);

/** Milliseconds between two looks at the fields of live lines. */
const LIVE_PAUSE = 2000;
const beat = computed(() => hasGrown.value && live.value && Math.floor(bars.value!.range[1] / LIVE_PAUSE));

// Finding the fields takes as long as drawing the lines, so it waits until these are painted.
effect(() => {
  const shown = lines.value;
  shown?.isSearching.value;
  const list = () =>
    batch(() => {
      listed.value = shown;
      known.value = shown?.rows.peek() ?? [];
      isListing.value = false;
    });
  if (!shown || beat.value || place.peek().tab !== "lines") return list();
  isListing.value = true;
  return afterPaint(list);
});

/** Whether these are all lines of the selection. */
const isWhole = computed(
  () =>
    !!listed.value?.isWhole &&
    (live.value || listed.value.rows.value === known.value) &&
    known.value.length <= COUNTED_MAX,
);
export const fields = computed(() => summarise(isWhole.value ? known.value : known.value.slice(-SAMPLE)));
const same = computed(() => {
  const n = isWhole.value ? known.value.length : 0;
  return new Set(fields.value.filter(field => n > 1 && field.values.size === 1 && field.lines === n));
});

/** Fields that are open although they are not among the first, or closed although they are. */
const toggled = signal<ReadonlySet<string>>(new Set());
const wanted = signal("");
const sheet = signal(false);

export const showSheet = (): boolean => (sheet.value = !sheet.value);

/** The fields that are open at first: a label, and those in the lines that tell most, because they have few values. */
const firstOpen = computed(() => {
  const telling = fields.value.filter(field => !same.value.has(field) && !field.isUnique && field.values.size > 1);
  const n = known.value.length;
  const inLines = telling.filter(
    ({ name, source, values, unit, lines }) =>
      source === "parsed" && !isMinor(name) && lines > n / 8 && (unit === "duration" || values.size < 20),
  );
  inLines.sort((a, b) => rankOf(a.name) - rankOf(b.name));
  return new Set(
    [...telling.filter(({ source }) => source === "labels").slice(0, 1), ...inLines.slice(0, 3)].map(
      ({ name }) => name,
    ),
  );
});
const isOpen = ({ name }: Field): boolean => firstOpen.value.has(name) !== toggled.value.has(name);

function toggle({ name }: Field): void {
  const next = new Set(toggled.value);
  if (!next.delete(name)) next.add(name);
  toggled.value = next;
}

/** The values that nodes have counted. Those of the last answer stay until the new ones are known. */
const counted = signal<ReadonlyMap<string, Counted>>(new Map());

interface Counted extends Top {
  of: Lines;
  progress: number;
  error?: string;
}

/** Two queues of counts. Browsers open only six connections to a node, and the lines need some, too. */
const queues = [Promise.resolve(), Promise.resolve()];

/** The queue for fields that are closed. It does not delay the others. */
const background = [Promise.resolve()];
/** The nodes count closed fields, too, but only this many, after a pause, and if the answer took little work. */
const CLOSED = { fields: 30, pauseMs: 1000, lines: 100_000, bytes: 100e6 };

/** Lets the nodes count a field. Returns the function that cancels this. */
function startCount(field: Field, of: Lines, among = queues): () => void {
  const controller = untilStopped();
  const put = (top: Omit<Counted, "of">) => {
    // A field that is opened while it waits in the background is counted twice.
    const before = counted.value.get(field.name);
    if (before?.of !== of || before.progress <= top.progress)
      counted.value = new Map(counted.value).set(field.name, { ...top, of });
  };
  const start = () =>
    countThere(field, of, controller.signal, (top, result) => {
      note(result);
      if (top.rows.length || result.progress === 1) put({ ...top, progress: result.progress });
    }).catch(error => {
      if (error instanceof NodeError) put({ rows: [], lines: 0, progress: 1, error: error.message });
    });
  among.push(among.shift()!.then(start));
  return () => controller.abort();
}

/** Returns the share of the selection in which the values of a field are counted. */
function progressOf({ name, unit }: Field): number {
  const top = counted.value.get(name);
  return isWhole.value && !unit ? 1 : top?.of === listed.value ? top.progress : 0;
}

/** The lines come first, and a node that does not answer cannot count. */
const isLater = computed(
  () => busy.value > 0 || isListing.value || silentSince.value > 0 || stopped.value > 0 || !!problem.value,
);

/** Finds the true number of values of the fields that are closed. */
function useClosedCounts(): void {
  const shown = listed.value;
  const isCheap = (total.value ?? Infinity) <= CLOSED.lines && (bars.value?.bytes ?? Infinity) <= CLOSED.bytes;
  const isDue = isCheap && !isLater.value && !isWhole.value && !live.value;
  useEffect(() => {
    if (!shown || !isDue) return;
    let cancels: (() => void)[] = [];
    const timer = setTimeout(() => {
      const closed = fields.value.filter(field => !field.unit && !isOpen(field) && progressOf(field) < 1);
      cancels = closed.slice(0, CLOSED.fields).map(field => startCount(field, shown, background));
    }, CLOSED.pauseMs);
    return () => {
      clearTimeout(timer);
      cancels.forEach(cancel => cancel());
    };
  }, [shown, isDue]);
}

export function FieldList(): VNode {
  useClosedCounts();
  const shown = fields.value.filter(({ name }) => name.toLowerCase().includes(wanted.value.toLowerCase()));
  const [alike, different] = [shown.filter(one => same.value.has(one)), shown.filter(one => !same.value.has(one))];
  return (
    <section class={`fields${sheet.value ? " sheet" : ""}`} id="fields" aria-label="Fields">
      <div class="find">
        <input
          id="find"
          type="search"
          placeholder="Find a field"
          aria-label="Find a field"
          data-stop
          value={wanted.value}
          onInput={event => (wanted.value = event.currentTarget.value)}
        />
        <button type="button" class="btn slim" onClick={showSheet}>
          Close
        </button>
      </div>
      <SavedList />
      {different.slice(0, SHOWN).map(field => (
        <Entry key={field.name} field={field} />
      ))}
      {!shown.length && !isWhole.value && /^[\p{L}_@][\p{L}\d_.-]*$/u.test(wanted.value) && (
        <Entry key={wanted.value} field={newField(wanted.value, "parsed", "fields")} />
      )}
      {different.length > SHOWN && (
        <p class="note">{count(different.length - SHOWN)} more fields: type a part of a name.</p>
      )}
      {alike.length > 0 && (
        <p class="note">
          The same in all:{" "}
          {alike
            .slice(0, 12)
            .map(({ name, values }) => `${name}=${visible([...values.keys()][0].slice(0, 80))}`)
            .join(", ")}
        </p>
      )}
    </section>
  );
}

/** Most fields in the list. One line can have a thousand. */
const SHOWN = 80;

function Entry({ field }: { field: Field }): VNode {
  const isShown = isOpen(field);
  const progress = isShown ? progressOf(field) : 1;
  const onKeyDown = ({ key, ctrlKey, metaKey }: KeyboardEvent) =>
    key === "v" && !ctrlKey && !metaKey && toggleColumn(field.name);
  return (
    <div class="field">
      <button
        type="button"
        tabIndex={-1}
        data-stop
        aria-expanded={isShown}
        onClick={() => toggle(field)}
        onKeyDown={onKeyDown}
      >
        <svg class="i" aria-hidden="true" viewBox="0 0 16 16">
          <path d="m6 4 4 4-4 4" />
        </svg>
        <span>{visible(field.name)}</span>
        {progress < 1 ? <span class="progress">{share(progress, 1)} counted</span> : <Distinct field={field} />}
      </button>
      <span class="pm">
        <ColumnButton name={field.name} />
      </span>
      {isShown && <Values field={field} />}
    </div>
  );
}

/** The number of values of a field. Until the nodes have counted them, it is the least that there are. */
function Distinct({ field }: { field: Field }): VNode {
  if (field.unit) return <span title="Numbers">#</span>;
  const top = counted.value.get(field.name);
  const least = field.values.size - +field.values.has("");
  const exact = isWhole.value ? least : progressOf(field) === 1 ? top?.distinct : undefined;
  if (exact !== undefined) return <span title={plural(exact, "value")}>{count(exact)}</span>;
  if (!least) return <span>not seen yet</span>;
  return <span title={`At least ${plural(least, "value")}. Open the field to count all.`}>{count(least)}+</span>;
}

/** Values that are shown before one asks for more. */
const FIRST = 6;

function Values({ field }: { field: Field }): VNode | null {
  const [isLong, setLong] = useState(false);
  const shown = listed.value;
  const isHere = isWhole.value && !field.unit;
  const top: (Top & { error?: string }) | undefined = isHere
    ? { rows: countHere(field), lines: known.value.length }
    : counted.value.get(field.name);
  useEffect(() => {
    if (shown && !isLater.value && progressOf(field) < 1) return startCount(field, shown);
  }, [shown, isHere, field.name, field.unit, isLater.value]);
  if (top && !top.rows.length) return <p class="note">{top.error ? `Not counted: ${top.error}.` : "No values."}</p>;
  if (!top || !field.unit !== !top.rows[0][2]) {
    const rows = field.unit ? QUANTILES.length : Math.min(FIRST, field.values.size);
    return <ul aria-hidden="true" style={{ height: `${20 * rows + 24}px` }} />;
  }
  const [source, parser] = [field.source, field.parser];
  const most = Math.max(...top.rows.map(([, n]) => n), 1e-9);
  const links = (
    <li class="links">
      {top.rows.length > FIRST && (
        <button type="button" tabIndex={-1} data-stop onClick={() => setLong(!isLong)}>
          {isLong ? "Fewer" : "More"}
        </button>
      )}
      {isAskable(field) && (
        <button type="button" tabIndex={-1} data-stop onClick={() => ((sheet.value = false), analyse(field))}>
          {field.unit ? "Chart" : "Top list"}
        </button>
      )}
    </li>
  );
  if (field.unit)
    return (
      <ul>
        {top.rows.map(([value, n, text], at) => (
          <Value
            key={QUANTILES[at][0]}
            class="value"
            isAmount
            filter={{ source, name: field.name, value, parser, isConverted: field.unit !== "number" }}
            style={{ "--share": Math.sqrt(Math.max(0, n) / most) }}
            label={`${QUANTILES[at][0]}: ${value}`}
          >
            <span class="v">{QUANTILES[at][0]}</span>
            <span class="n">{text}</span>
          </Value>
        ))}
        {!!top.unread && <li class="note">Without {plural(top.unread, "other value")}.</li>}
        {links}
      </ul>
    );
  return (
    <ul>
      {top.rows.slice(0, isLong ? undefined : FIRST).map(([value, n]) => (
        <Value
          key={value}
          class="value mono"
          filter={{ source, name: field.name, value, parser }}
          style={{ "--share": n / most }}
          label={`${value.slice(0, 200)}: ${count(n)} lines`}
        >
          <span class="v" title={`${visible(value.slice(0, 1000))}\n${count(n)} lines`}>
            <bdi>{visible(value.slice(0, 200)) || "(empty)"}</bdi>
          </span>
          <span class="n">{share(n, top.lines)}</span>
        </Value>
      ))}
      {links}
    </ul>
  );
}
