// The events of the mesh. Nodes record them as lines of a reserved tenant.

import type { VNode } from "preact";
import { usePolled } from "./asked";
import { moment, visible } from "./format";
import { type Line, toLine } from "./lines";
import { addressOf, ask, type QueryData } from "./node";
import { caller } from "./session";

const TENANT = "logmesh:events";
const SEARCH = { query: '{service_name="logmesh"}', since: "7d" };
/** Maximum events in the list. A link leads to all. */
const SHOWN_MAX = 50;
const PAUSE = 3000;

async function readEvents(signal: AbortSignal): Promise<[Line[], string]> {
  const { data, complete } = await ask<QueryData>("query_range", { ...SEARCH, limit: SHOWN_MAX }, signal, TENANT);
  const streams = data.resultType === "streams" ? data.result : [];
  const lines = streams.flatMap(({ stream, values }) => values.map(value => toLine(stream, value))).sort((a, b) => b.time - a.time);
  if (!complete) return [lines, "The latest events of nodes that do not answer may be missing."];
  if (lines.length) return [lines, ""];
  return [lines, caller.value?.selector ? "No events match the selector of your token." : "Nothing has happened in the last 7 days."];
}

export function Events(): VNode {
  const { data: [lines, remark] = [[], ""], error } = usePolled(readEvents, PAUSE, null);
  const note = error ? `The events cannot be read: ${error}` : remark;
  return (
    <section class="events" aria-label="Events">
      <header>
        <h2>Events, and the node that recorded them</h2>
        <a href={addressOf("./", { ...SEARCH, tenant: TENANT }).href}>Search all</a>
      </header>
      {note && <p class="note">{note}</p>}
      <ul class="mono">
        {lines.map(({ ns, time, level, labels, text }) => (
          <li key={ns + labels.node} class={level}>
            <time class="dim">{moment(time)}</time>
            <span class="dim">{visible(labels.node ?? "")}</span>
            <span>{visible(text)}</span>
          </li>
        ))}
      </ul>
    </section>
  );
}
