// The events of the mesh. Nodes record them as lines of a reserved tenant.

import type { VNode } from "preact";
import { useEffect, useState } from "preact/hooks";
import { moment, visible } from "./format";
import { type Line, toLine } from "./lines";
import { addressOf, ask, type QueryData } from "./node";
import { caller } from "./session";

const TENANT = "logmesh:events";
const SEARCH = { query: '{service_name="logmesh"}', since: "7d" };
/** Maximum events in the list. A link leads to all. */
const SHOWN_MAX = 50;
const PAUSE = 3000;

export function Events(): VNode {
  const [lines, setLines] = useState<Line[]>([]);
  const [note, setNote] = useState("");
  useEffect(() => {
    const running = new AbortController();
    const read = async () => {
      const params = { ...SEARCH, limit: SHOWN_MAX };
      const { data, complete } = await ask<QueryData>("query_range", params, running.signal, TENANT);
      const streams = data.resultType === "streams" ? data.result : [];
      const found = streams.flatMap(({ stream, values }) => values.map(value => toLine(stream, value)));
      setLines(found.sort((a, b) => b.time - a.time));
      if (!complete) setNote("The latest events of nodes that do not answer may be missing.");
      else if (!found.length && caller.value?.selector) setNote("No events match the selector of your token.");
      else setNote(found.length ? "" : "Nothing has happened in the last 7 days.");
    };
    const look = async () => {
      if (!document.hidden) await read().catch(error => setNote(`The events cannot be read: ${error.message}`));
      if (!running.signal.aborted) setTimeout(look, PAUSE);
    };
    look();
    return () => running.abort();
  }, []);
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
