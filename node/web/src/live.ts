// Follows new lines over a WebSocket and adds them to the answer. After an interruption, a new search fills the gap.

import { batch, computed, effect, signal, untracked } from "@preact/signals";
import { groupOf, type Line, type Lines, toLine } from "./lines";
import { silentSince } from "./members";
import { addressOf, type Completeness, completenessOf, ENCODING, type Stream, tenant } from "./node";
import { subprotocolOf } from "./oidc";
import { withHidden } from "./saved";
import { adjust, answer, type Bars, bars, busy, go, hasGrown, isReading, lines, live, place, problem, run, said, stopped } from "./search";
import { currentToken } from "./session";
import { nanos } from "./time";
import { translateLasting } from "./words";

/** Whether the list stays where it is, because someone has scrolled away from the newest line or opened one. */
export const isPaused = signal(false);
/** Lines that have arrived during the pause. */
export const unseen = signal(0);
/** Lines that the nodes dropped because this page read too slowly. Nodes name only the first ones. */
export const dropped = signal(0);
/** New lines per second, over the last seconds. */
export const rate = signal(0);
/** Why the last connection has ended. Empty once the next one is open. */
export const interruption = signal("");

interface Frame extends Completeness {
  streams: Stream[] | null;
  dropped_entries: unknown[] | null;
}

/** Most lines that wait for the next update. Timers are slow in a hidden tab, so more cause an update at once. */
const WAITING_MAX = 5000;
/** Pause between two updates of the page, and before the first attempt to connect again. */
const PAUSE = 500;
/** The longest pause between two attempts. After a connection that has lasted as long, they are short again. */
const RETRY_MAX = 30_000;

export function toggleLive(): void {
  const { span } = place.value;
  if (!live.value) go({ live: true, span: "since" in span ? span : { since: 15 * 60e3 } });
  // A new search would take away the lines that someone reads.
  else if (isReading.value) adjust({ live: false });
  else go({ live: false });
}

const followed = computed(() => live.value && !busy.value && !problem.value && !stopped.value && answer.value?.lines);
let retry = PAUSE;

effect(() => {
  const all = followed.value;
  if (!all) return;
  const [running, begun] = [new AbortController(), Date.now()];
  const again = (reason: string) => {
    if (running.signal.aborted) return;
    interruption.value = reason;
    retry = Date.now() - begun > RETRY_MAX ? PAUSE : Math.min(RETRY_MAX, 2 * retry);
    setTimeout(() => running.signal.aborted || run(), retry);
  };
  untracked(() => follow(all, running.signal)).then(again, error => again(error.message));
  return () => running.abort();
});

effect(() => {
  if (!live.value) [interruption.value, retry] = ["", PAUSE];
  if (!live.value || !isPaused.value) unseen.value = 0;
});

/** Adds new lines until the connection ends, and returns why it has. */
async function follow(all: Lines, signal: AbortSignal): Promise<string> {
  const token = await currentToken();
  // New lines can come from streams that the range lacks.
  const { query } = place.value.words ? await translateLasting(place.value, all.range, signal) : all;
  signal.throwIfAborted();
  const start = all.rows.value.at(-1)?.ns ?? nanos(all.range[1]);
  const headers = { tenant: tenant.value || undefined, encoding_flags: ENCODING };
  const url = addressOf("loki/api/v1/tail", { query: withHidden(query), start, limit: WAITING_MAX, ...headers });
  url.protocol = url.protocol.replace("http", "ws");
  // A page can set no other header of a WebSocket, and a token in the URL would appear in the logs of proxies.
  const socket = new WebSocket(url, token ? ["logmesh", subprotocolOf(token)] : []);
  const waiting: Line[] = [];
  // A request for more lines decides whether the new ones connect to the list, so they wait for it.
  const update = () => signal.aborted || lines.value?.loading || show(all, waiting.splice(0));
  let [timer, cause] = [0, "the node refuses the connection, or a proxy does not forward WebSockets"];
  socket.onopen = () => ([interruption.value, dropped.value, cause] = ["", 0, "the connection has ended"]);
  socket.onmessage = ({ data }) => {
    const frame: Frame = JSON.parse(data);
    said.value = [completenessOf(frame)];
    dropped.value += frame.dropped_entries?.length ?? 0;
    for (const { stream, values } of frame.streams ?? [])
      for (const value of values) waiting.push(toLine(stream, value));
    if (waiting.length > WAITING_MAX) update();
  };
  return new Promise<string>(end => {
    // A connection can die without closing.
    timer = window.setInterval(() => (silentSince.value ? end(cause) : update()), PAUSE);
    socket.onclose = ({ reason }) => end(reason || cause);
    signal.addEventListener("abort", () => end(""));
  }).finally(() => {
    clearInterval(timer);
    socket.close();
  });
}

let arrivals: [time: number, n: number][] = [];

function show(all: Lines, fresh: Line[]): void {
  const now = Date.now();
  arrivals = arrivals.filter(([time]) => now - time < 5000).concat([[now, fresh.length]]);
  batch(() => {
    rate.value = arrivals.reduce((sum, [, n]) => sum + n, 0) / 5;
    const added = all.add(fresh, isPaused.value);
    if (lines.value !== all) lines.value?.add(added, isPaused.value);
    if (isPaused.value) unseen.value += added.length;
    if (added.length) hasGrown.value = true;
    if (bars.value) bars.value = move(bars.value, added, now);
    if (bars.value && !isPaused.value) all.dropBefore(bars.value.range[0]);
  });
}

/** Counts new lines, and moves the range of the histogram to the present. */
function move(before: Bars, fresh: Line[], now: number): Bars {
  const { step } = before;
  const bar = () => ({ error: 0, warn: 0, info: 0, debug: 0 });
  const all = [...before.bars];
  const levels = new Set(before.levels);
  let from = before.range[0];
  while (from + all.length * step <= now) all.push(bar());
  const { span } = place.value;
  const length = "since" in span ? Math.ceil(span.since / step) + 1 : all.length;
  if (all.length > length) from += all.splice(0, all.length - length).length * step;
  for (const { time, level } of fresh) {
    const at = Math.floor((time - from) / step);
    if (!all[at]) continue;
    levels.add(level);
    all[at] = { ...all[at], [groupOf(level)]: all[at][groupOf(level)] + 1 };
  }
  return { ...before, range: [from, Math.max(now, before.range[1])], bars: all, levels };
}
