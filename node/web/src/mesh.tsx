// The mesh: its nodes, their copies, and what to do if something is wrong. The page changes nothing; it shows commands.

import { signal } from "@preact/signals";
import type { VNode } from "preact";
import { useEffect } from "preact/hooks";
import { Events } from "./events";
import { bytes, count, length, plural, share } from "./format";
import { getJson, type Member, nameOf } from "./node";
import { silentSince } from "./members";
import { type Collection, Sources } from "./sources";
import { copy } from "./toast";

/** The parts of `/logmesh/v1/status` that the page shows. */
interface Status {
  unready_reason: string | null;
  collect: Collection | null;
  copies: number;
  expiry: { retention_seconds: number; clock_in_doubt: boolean };
  members: Member[];
  refused: { node: string; reason: string }[];
  segments: { count: number; batches: number; bytes: number; under_copied: number };
  repair: {
    in_sync: number;
    damaged_batches: number;
    unrestored_batches: number;
    last_round_seconds_ago: number | null;
  };
}

const status = signal<Status | null>(null);
const PAUSE = 2000;

export function Mesh(): VNode {
  useEffect(() => {
    let timer = 0;
    const look = async () => {
      if (!document.hidden)
        await getJson<Status>("logmesh/v1/status", AbortSignal.timeout(5000)).then(
          found => (status.value = found),
          () => undefined,
        );
      timer = window.setTimeout(look, PAUSE);
    };
    look();
    return () => clearTimeout(timer);
  }, []);
  const shown = status.value;
  return (
    <main class="mesh">
      <h1 class="sr">Mesh</h1>
      {silentSince.value > 0 && <p class="answer bad">This node does not answer. Below is what it last said.</p>}
      {shown?.unready_reason && <p class="answer warn">This node is not ready: {shown.unready_reason}</p>}
      {shown && <Figures status={shown} />}
      {shown && <Nodes status={shown} />}
      {shown?.collect && <Sources collection={shown.collect} />}
      {shown && <Events />}
    </main>
  );
}

function Figures({ status }: { status: Status }): VNode {
  const { expiry, repair } = status;
  const members = status.members.filter(({ state }) => state !== "departed");
  const live = members.filter(({ state }) => state === "live");
  const away = members.filter(({ state }) => state === "away");
  const owed = members.filter(member => member.owed_bytes || member.owed_batches);
  const figures: [string, string, string][] = [
    [
      "Nodes",
      away.length ? `${live.length} of ${members.length} live` : `${live.length} live`,
      away.length
        ? `${away.map(nameOf).join(", ")} away`
        : members.length > 1
          ? "all nodes answer"
          : "one node, so no copies",
    ],
    ["Copies", ...copiesOf(status, members.length)],
    [
      "To replicate",
      owed.length ? bytes(owed.reduce((sum, member) => sum + member.owed_bytes, 0)) : "Nothing",
      owed.length ? `to ${owed.map(nameOf).join(", ")}` : "every node has what it should hold",
    ],
    ["Disk", ...disks(live)],
    [
      "Repair",
      repair.unrestored_batches
        ? `${plural(repair.unrestored_batches, "batch", "batches")} damaged`
        : "Nothing damaged",
      repair.last_round_seconds_ago === null
        ? `logs are kept for ${length(expiry.retention_seconds * 1000)}`
        : `compared ${length(repair.last_round_seconds_ago * 1000)} ago; kept for ${length(expiry.retention_seconds * 1000)}`,
    ],
  ];
  return (
    <section class="sum" aria-label="Summary">
      {figures.map(([name, figure, note]) => (
        <div key={name}>
          <h2>{name}</h2>
          <strong>{figure}</strong>
          <p>{note}</p>
        </div>
      ))}
    </section>
  );
}

function copiesOf({ copies, segments }: Status, nodes: number): [string, string] {
  if (nodes < copies) return [`At most ${nodes}`, `add ${plural(copies - nodes, "node")} for ${copies} copies`];
  const all = plural(segments.count, "segment");
  if (!segments.under_copied) return [`All on ${plural(copies, "node")}`, `${all} known here`];
  const percent = Math.floor((1000 * (segments.count - segments.under_copied)) / segments.count) / 10;
  return [`${percent}% on ${copies}`, `${count(segments.under_copied)} of ${all} on fewer`];
}

/** Returns the used part of a node's disk, from 0 to 1. */
const used = ({ usage }: Member): number => (usage?.disk_bytes ? 1 - usage.free_bytes / usage.disk_bytes : 0);
/** A disk that is fuller than this is marked. */
const NEARLY_FULL = 0.85;

/** Describes the fullest disk. A sum would hide it, and would count a disk twice that two nodes share. */
function disks(members: Member[]): [figure: string, note: string] {
  const [fullest] = [...members].sort((a, b) => used(b) - used(a));
  if (!fullest?.usage) return ["–", "not known yet"];
  const { free_bytes: free, disk_bytes: size } = fullest.usage;
  return [
    `${bytes(free)} free`,
    `on the fullest: ${nameOf(fullest)}, ${share(size - free, size)} of ${bytes(size)} used`,
  ];
}

function UsageCells({ member }: { member: Member }): VNode {
  const { usage, state } = member;
  const rates = state === "away" ? null : usage;
  const none = <span class="dim">–</span>;
  return (
    <>
      <td class="num wide">{rates ? rates.lines_per_second.toLocaleString("en") : none}</td>
      <td class="num wide">{rates ? `${bytes(rates.bytes_per_second)}/s` : none}</td>
      <td class="num wide">{usage ? bytes(usage.stored_bytes) : none}</td>
      <td>
        {usage?.disk_bytes ? (
          <span class="disk">
            <i class={`meter wide${used(member) > NEARLY_FULL ? " full" : ""}`} style={{ "--share": used(member) }} />
            {bytes(usage.free_bytes)}
            <span class="dim wide">of {bytes(usage.disk_bytes)}</span>
          </span>
        ) : (
          none
        )}
      </td>
    </>
  );
}

function Nodes({ status }: { status: Status }): VNode {
  const members = status.members
    .filter(({ state }) => state !== "departed")
    .sort((a, b) => (nameOf(a) < nameOf(b) ? -1 : 1));
  const zones = [...new Set(members.map(({ zone }) => zone))].sort();
  const departed = status.members.filter(({ state }) => state === "departed");
  return (
    <>
      <table class="nodes">
        <thead>
          <tr>
            <th>Node</th>
            <th>State</th>
            <th class="num wide">Lines/s</th>
            <th class="num wide">Ingested</th>
            <th class="num wide">Stored</th>
            <th>Free disk</th>
            <th class="num">To replicate</th>
            <th class="wide">Version</th>
            <th class="wide">Address</th>
            <th class="wide">Id</th>
          </tr>
        </thead>
        {zones.map(zone => {
          const inside = members.filter(member => member.zone === zone);
          const live = inside.filter(({ state }) => state === "live").length;
          return (
            <tbody key={zone}>
              {zones.length > 1 && (
                <tr class="zone">
                  <th scope="rowgroup">{zone || "no zone"}</th>
                  <td colSpan={9}>{live === inside.length ? "" : `${live} of ${inside.length} live`}</td>
                </tr>
              )}
              {inside.map(member => (
                <Node
                  key={member.node}
                  member={member}
                  reason={status.refused.find(({ node }) => node === member.node)?.reason}
                />
              ))}
            </tbody>
          );
        })}
      </table>
      {departed.length > 0 && <p class="note">Departed: {departed.map(nameOf).join(", ")}</p>}
    </>
  );
}

function Node({ member, reason }: { member: Member; reason: string | undefined }): VNode {
  const { state, since_seconds: since, owed_bytes: owed, owed_batches: batches, disk } = member;
  const isFine = state === "live" && disk === "writable";
  return (
    <>
      <tr class={isFine ? "" : "away"}>
        <td>
          <span class="dot" />
          <b>{nameOf(member)}</b>
          {member.self && <span class="dim wide"> answers this page</span>}
        </td>
        <td class="st">
          {state === "away" && member.clean ? "stopped" : state}
          {since !== null && ` ${length(since * 1000)}`}
          {disk !== "writable" && `, disk ${disk}`}
        </td>
        <UsageCells member={member} />
        <td class="num" title={batches ? plural(batches, "batch", "batches") : undefined}>
          {batches || owed ? bytes(owed) : <span class="dim">–</span>}
        </td>
        <td class="dim wide">{member.version || "–"}</td>
        <td class="dim mono wide">{member.address || "–"}</td>
        <td class="dim mono wide" title={member.node}>
          {member.node.slice(-8)}
        </td>
      </tr>
      {state === "away" && <Away member={member} />}
      {reason && (
        <tr class="advice">
          <td colSpan={10}>This node refuses it: {reason}</td>
        </tr>
      )}
    </>
  );
}

function Away({ member }: { member: Member }): VNode {
  const command = `logmesh forget ${nameOf(member)}`;
  return (
    <tr class="advice">
      <td colSpan={10}>
        <span class="cmd">
          Start it again, and it receives what it missed.{" "}
          {member.clean ? "It was stopped cleanly, so nothing is missing. " : ""}If its disk is lost, run
          <code>{command}</code>
          <button type="button" class="btn" onClick={() => copy(command, "Command")}>
            Copy
          </button>
        </span>
      </td>
    </tr>
  );
}
