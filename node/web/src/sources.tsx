// The logs that the node of this page collects on its host, and how far behind each source is.

import type { VNode } from "preact";
import { bytes, count, length, plural } from "./format";

/** The field `collect` of `/logmesh/v1/status`. */
export type Collection = {
  sources: Source[];
  too_old: number;
  rejected: number;
  last_rejection: string | null;
  blocked: string | null;
};

interface Source {
  name: string;
  files: number | null;
  lag_bytes: number | null;
  lag_seconds: number;
  records: number;
  dropped: number;
  truncations: number;
  gaps: number;
  lost_entries?: number;
  unlabelled?: number;
  unread_times?: number;
  lost_bytes: number;
  problem: string | null;
}

export function Sources({ collection }: { collection: Collection }): VNode {
  const { sources, too_old: old, rejected, last_rejection: reason, blocked } = collection;
  const notes = [
    !sources.length && "No logs were found on this host. Name files with --collect-path.",
    old && `Skipped ${plural(old, "record")} older than the retention.`,
    rejected && `Rejected ${plural(rejected, "record")}, last: ${reason}`,
  ].filter(Boolean);
  return (
    <section class="sources" aria-label="Sources">
      {blocked && <p class="answer warn">Collection waits: {blocked}</p>}
      <table class="nodes">
        <thead>
          <tr>
            <th>Source on this node</th>
            <th class="num wide">Files</th>
            <th class="num wide">Records</th>
            <th class="num">Lag</th>
            <th class="num">Not stored yet</th>
            <th class="wide">Notes</th>
          </tr>
        </thead>
        {sources.map(source => (
          <Row key={source.name} source={source} />
        ))}
      </table>
      {notes.length > 0 && <p class="note">{notes.join(" ")}</p>}
    </section>
  );
}

function Row({ source }: { source: Source }): VNode {
  const notes = [
    source.dropped && `${count(source.dropped)} dropped`,
    source.lost_bytes && `${bytes(source.lost_bytes)} lost`,
    source.truncations && `${plural(source.truncations, "truncation")}, which can lose lines`,
    source.gaps &&
      (source.files === null
        ? `${plural(source.gaps, "gap")} where journald deleted entries`
        : `${plural(source.gaps, "file")} vanished during a downtime`),
    source.lost_entries && `${count(source.lost_entries)} lost`,
    source.unlabelled && `${count(source.unlabelled)} with unknown_labels`,
    source.unread_times && `${count(source.unread_times)} with an unread or future time`,
  ];
  return (
    <tbody>
      <tr class={source.problem ? "away" : ""}>
        <td>
          <span class="dot" />
          <b>{source.name}</b>
        </td>
        <td class="num wide">{source.files === null ? "–" : count(source.files)}</td>
        <td class="num wide">{count(source.records)}</td>
        <td class="num">{source.lag_seconds ? length(source.lag_seconds * 1000) : "none"}</td>
        <td class="num">{source.lag_bytes === null ? "–" : bytes(source.lag_bytes)}</td>
        <td class="dim wide">{notes.filter(Boolean).join("; ")}</td>
      </tr>
      {source.problem && (
        <tr class="advice">
          <td colSpan={6}>{source.problem}</td>
        </tr>
      )}
    </tbody>
  );
}
