// The table of nodes. In a large mesh, those that need attention come first, and the others are found or sorted.

import type { VNode } from "preact";
import { useState } from "preact/hooks";
import { FindBar } from "./findbar";
import { bytes, count, length, plural, share } from "./format";
import { isAnswering, namesOf } from "./members";
import { type Member, nameOf } from "./node";
import { useSorting } from "./sorting";

/** Most nodes that are listed by zone. In a larger mesh, each part of the table first shows as many. */
const FEW = 15;
/** A disk that is fuller than this is marked. */
const NEARLY_FULL = 0.85;

/** The figures of a node that does not answer are old, so they are not shown. */
const usageOf = (member: Member): Member["usage"] => (isAnswering(member) ? member.usage : null);

/** Returns the used part of a node's disk, from 0 to 1. */
export function used(member: Member): number | undefined {
  const usage = usageOf(member);
  return usage?.disk_bytes ? 1 - usage.free_bytes / usage.disk_bytes : undefined;
}

const isFine = (member: Member): boolean =>
  member.state === "live" && member.disk === "writable" && (used(member) ?? 0) <= NEARLY_FULL;

interface Column {
  title: string;
  kind: string;
  /** The value by which the column sorts. */
  value: (member: Member) => string | number | undefined;
  /** Without it, the value is shown. */
  show?: (member: Member, value: number) => VNode | string;
}

const COLUMNS: Column[] = [
  { title: "Node", kind: "", value: nameOf, show: member => <Name {...member} /> },
  { title: "State", kind: "st", value: ({ state, since_seconds }) => `${state} ${since_seconds}`, show: stateOf },
  { title: "Zone", kind: "dim wide", value: ({ zone }) => zone || undefined },
  {
    title: "Lines/s",
    kind: "num wide",
    value: member => usageOf(member)?.lines_per_second,
    show: (_, n) => n.toLocaleString("en"),
  },
  {
    title: "Ingested",
    kind: "num wide",
    value: member => usageOf(member)?.bytes_per_second,
    show: (_, n) => `${bytes(n)}/s`,
  },
  { title: "Stored", kind: "num wide", value: member => usageOf(member)?.stored_bytes, show: (_, n) => bytes(n) },
  { title: "Disk used", kind: "num wide", value: used, show: (member, n) => <Meter member={member} part={n} /> },
  { title: "Free", kind: "num", value: member => usageOf(member)?.free_bytes, show: (_, n) => bytes(n) },
  {
    title: "To replicate",
    kind: "num",
    value: ({ owed_bytes, owed_batches }) => (owed_bytes || owed_batches ? owed_bytes : undefined),
    show: ({ owed_batches }, n) => <span title={plural(owed_batches, "batch", "batches")}>{bytes(n)}</span>,
  },
  { title: "Version", kind: "dim wide", value: ({ version }) => version || undefined },
  { title: "Address", kind: "dim mono wide", value: ({ address }) => address || undefined },
  { title: "Id", kind: "dim mono wide", value: ({ node }) => node.slice(-8) },
];

interface NodesProps {
  members: Member[];
  refused: { node: string; reason: string }[];
}

export function Nodes({ members: all, refused }: NodesProps): VNode {
  const [wanted, setWanted] = useState("");
  const [isWhole, setWhole] = useState(false);
  const { sort, head } = useSorting(0, false);
  const members = all.filter(({ state }) => state !== "departed");
  const departed = all.filter(({ state }) => state === "departed");
  const isLarge = members.length > FEW;
  const zones = [...new Set(members.map(({ zone }) => zone))].sort();
  const columns = COLUMNS.filter(({ title }) => title !== "Zone" || (isLarge && zones.length > 1));
  const textOf = (member: Member) => [nameOf(member), member.zone, stateOf(member), member.version, member.address];
  const matches = (member: Member) =>
    zones.includes(wanted) && wanted
      ? member.zone === wanted
      : [...textOf(member), member.node.slice(-8)].some(text => text.toLowerCase().includes(wanted.toLowerCase()));
  const sorted = sort(members.filter(matches), (member, at) => COLUMNS[at].value(member));
  const parts: [string, Member[]][] = isLarge
    ? [
        ["Need attention", sorted.filter(member => !isFine(member))],
        ["Healthy", sorted.filter(isFine)],
      ]
    : zones.map(zone => [zone || "no zone", sorted.filter(member => member.zone === zone)]);
  const limit = isWhole ? Infinity : FEW;
  return (
    <>
      {isLarge && <Finder {...{ members, zones, wanted, setWanted }} />}
      <table class="nodes">
        <thead>
          <tr>{columns.map(column => head(COLUMNS.indexOf(column), column.title, column.kind.replace("mono", "")))}</tr>
        </thead>
        {parts.map(([title, inside]) => (
          <tbody key={title} hidden={!inside.length}>
            {parts.length > 1 && (
              <tr class="zone">
                <th scope="rowgroup">{title}</th>
                <td colSpan={columns.length - 1}>{isLarge ? plural(inside.length, "node") : liveOf(inside)}</td>
              </tr>
            )}
            {inside.slice(0, limit).map(member => (
              <Row
                key={member.node}
                {...{ member, columns }}
                refusal={refused.find(({ node }) => node === member.node)}
              />
            ))}
            {inside.length > limit && (
              <tr class="rest">
                <td colSpan={columns.length}>
                  <button type="button" class="btn" onClick={() => setWhole(true)}>
                    Show {count(inside.length - limit)} more
                  </button>
                </td>
              </tr>
            )}
          </tbody>
        ))}
      </table>
      {!sorted.length && <p class="note">No node matches.</p>}
      {departed.length > 0 && <p class="note">Departed: {namesOf(departed, FEW)}</p>}
    </>
  );
}

const liveOf = (members: Member[]): string =>
  members.every(isAnswering)
    ? `${members.length} live`
    : `${members.filter(isAnswering).length} of ${members.length} live`;

interface FinderProps {
  members: Member[];
  zones: string[];
  wanted: string;
  setWanted: (text: string) => void;
}

function Finder({ members, zones, wanted, setWanted }: FinderProps): VNode {
  const named = zones.length > 1 && zones.length <= FEW ? zones.filter(Boolean) : [];
  return (
    <FindBar name="Find a node" placeholder="Find a node, state or version" value={wanted} change={setWanted}>
      {named.map(zone => {
        const inside = members.filter(member => member.zone === zone);
        return (
          <button
            key={zone}
            type="button"
            class="btn"
            aria-pressed={wanted === zone}
            onClick={() => setWanted(wanted === zone ? "" : zone)}
          >
            <b>{zone}</b> <span class={inside.every(isAnswering) ? "" : "lacking"}>{liveOf(inside)}</span>
          </button>
        );
      })}
    </FindBar>
  );
}

function Row({ member, columns, refusal }: { member: Member; columns: Column[]; refusal?: { reason: string } }): VNode {
  return (
    <>
      <tr class={isFine(member) ? "" : "away"}>
        {columns.map(({ title, kind, value, show }) => {
          const found = value(member);
          return (
            <td key={title} class={kind}>
              {found === undefined ? <span class="dim">–</span> : (show?.(member, +found) ?? found)}
            </td>
          );
        })}
      </tr>
      {refusal && (
        <tr class="advice">
          <td colSpan={columns.length}>This node refuses it: {refusal.reason}</td>
        </tr>
      )}
    </>
  );
}

const Name = (member: Member): VNode => (
  <span class="node-name" title={`${nameOf(member)}\n${member.node}`}>
    <span class="dot" />
    <b>{nameOf(member)}</b>
    {member.self && <span class="dim wide"> answers this page</span>}
  </span>
);

function stateOf(member: Member): string {
  const { state, clean, since_seconds: since, disk } = member;
  const isUnable = disk === "full" || disk === "failed";
  const trouble = isUnable ? `, disk ${disk}` : (used(member) ?? 0) > NEARLY_FULL ? ", disk nearly full" : "";
  return `${state === "away" && clean ? "stopped" : state}${since === null ? "" : ` ${length(since * 1000)}`}${trouble}`;
}

const Meter = ({ member, part }: { member: Member; part: number }): VNode => (
  <span class="disk" title={`of ${bytes(member.usage!.disk_bytes)}`}>
    <i class={`meter${part > NEARLY_FULL ? " full" : ""}`} style={{ "--share": part }} />
    <span>{share(part, 1)}</span>
  </span>
);
