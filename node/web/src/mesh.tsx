// The mesh: its nodes, their copies, and what to do if something is wrong. The page changes nothing; it shows commands.

import type { VNode } from "preact";
import { usePolled } from "./asked";
import { Delivery } from "./delivery";
import { Events } from "./events";
import { bytes, count, length, plural, share } from "./format";
import { Hosts } from "./hosts";
import type { Narrow } from "./narrow";
import { getJson, type Member, nameOf } from "./node";
import { isAnswering, isForwarder, namesOf, silentSince } from "./members";
import { Nodes, used } from "./nodes";
import type * as api from "./openapi";
import { adminFlags, Command } from "./shell";
import { type Collection, Sources } from "./sources";
import { type Figure, Summary } from "./summary";

type Status = Narrow<api.Answers["GET status"], { collect: Collection | null; members: Member[] }>;

const PAUSE = 2000;

async function readStatus(): Promise<Status> {
  const status = await getJson<Status>("logmesh/v1/status", AbortSignal.timeout(5000));
  isForwarder.value = !!status.forwarding;
  return status;
}

export function Mesh(): VNode {
  const shown = usePolled(readStatus, PAUSE, null).data;
  return (
    <main class="mesh">
      <h1 class="sr">Mesh</h1>
      {silentSince.value > 0 && <p class="answer bad">This node does not answer. Below is what it last said.</p>}
      {shown?.unready_reason && <p class="answer warn">This node is not ready: {shown.unready_reason}</p>}
      {shown && (shown.forwarding ? <Delivery delivery={shown.forwarding} /> : <Figures status={shown} />)}
      {shown?.restricted && <p class="note">Volumes are hidden or shown as 0, because you cannot read all logs.</p>}
      {shown && <Away members={shown.members} />}
      {shown && <GivenUp members={shown.members} />}
      {shown?.forwarders && <Hosts />}
      {shown && !shown.forwarding && <Nodes members={shown.members} refused={shown.refused} />}
      {shown?.collect && <Sources collection={shown.collect} />}
      {shown && <Events />}
    </main>
  );
}

function Figures({ status }: { status: Status }): VNode {
  const { expiry, repair } = status;
  const members = status.members.filter(({ state }) => state !== "departed");
  const live = members.filter(isAnswering);
  const silent = members.filter(member => !isAnswering(member));
  const owed = members.filter(member => member.owed_bytes || member.owed_batches);
  const figures: Figure[] = [
    [
      "Nodes",
      silent.length ? `${live.length} of ${members.length} live` : `${live.length} live`,
      silent.length
        ? `${namesOf(silent)} ${silent.every(({ state }) => state === "away") ? "away" : "away or refused"}`
        : members.length > 1
          ? "all nodes answer"
          : "one node, so no copies",
    ],
    ["Copies", ...copiesOf(status, members.length, silent.length)],
    [
      "To replicate",
      owed.length ? bytes(owed.reduce((sum, member) => sum + member.owed_bytes, 0)) : "Nothing",
      owed.length ? `from this node to ${namesOf(owed)}` : "from this node to the others",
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
  return <Summary figures={figures} />;
}

function copiesOf({ copies, segments }: Status, nodes: number, silent: number): [string, string] {
  if (nodes < copies) return [`At most ${nodes}`, `add ${plural(copies - nodes, "node")} for ${copies} copies`];
  const all = plural(segments.count, "segment");
  const note = silent ? "; some on nodes that do not answer" : "";
  if (!segments.under_copied) return [`All on ${plural(copies, "node")}`, `${all} known here${note}`];
  const percent = Math.floor((1000 * (segments.count - segments.under_copied)) / segments.count) / 10;
  return [`${percent}% on ${copies}`, `${count(segments.under_copied)} of ${all} on fewer`];
}

/** Describes the fullest disk. A sum would hide it, and would count a disk twice that two nodes share. */
function disks(members: Member[]): [figure: string, note: string] {
  const unable = members.filter(({ disk }) => disk === "full" || disk === "failed");
  if (unable.length) return [`${count(unable.length)} not writable`, `full or failed on ${namesOf(unable)}`];
  const [fullest] = [...members].sort((a, b) => (used(b) ?? -1) - (used(a) ?? -1));
  if (!fullest?.usage) return ["–", "not known"];
  const { free_bytes: free, disk_bytes: size } = fullest.usage;
  return [
    `${bytes(free)} free`,
    `on the fullest: ${nameOf(fullest)}, ${share(size - free, size)} of ${bytes(size)} used`,
  ];
}

/** Says what to do about nodes that are away. `forget` comes last, because it rules out `--replace`. */
function Away({ members }: { members: Member[] }): VNode | null {
  const away = members.filter(({ state }) => state === "away");
  if (!away.length) return null;
  const [one] = away.length === 1 ? away : [];
  const name = one ? argumentFor(one, members) : "NAME";
  return (
    <section class="away-advice" aria-label="Nodes that are away">
      <p>
        <b>{one ? `${nameOf(one)} is away.` : `${count(away.length)} nodes are away.`}</b>{" "}
        {one ? "Start it again, and it receives what it missed." : "Check the network, and start them again."}{" "}
        {away.every(({ clean }) => clean) && `${one ? "It was" : "They were"} stopped cleanly, so nothing is missing. `}
        Only if {one ? "its" : "a"} disk is lost, do one of these:
      </p>
      <p>
        Add <code>replace = "{name}"</code> to the section <code>[node]</code> of a new host, and{" "}
        <a href="manual/guides/operating#replace-a-lost-host" target="_blank">
          let it join
        </a>
        . It takes the place of the lost one, so less data moves.
      </p>
      <Command text={`logmesh forget ${name}${adminFlags()}`}>
        if there is no new host. The other nodes restore the copies, and it can no longer be replaced.
      </Command>
    </section>
  );
}

function GivenUp({ members }: { members: Member[] }): VNode | null {
  const lost = members.filter(({ given_up }) => given_up);
  if (!lost.length) return null;
  return (
    <section class="away-advice" aria-label="Nodes that were given up">
      <p>
        <b>The mesh has given up {namesOf(lost)}.</b> Answers are incomplete until each returns or is forgotten.
      </p>
      <Command text={`logmesh forget ${lost.length > 1 ? "NAME" : argumentFor(lost[0], members)}${adminFlags()}`}>
        if it will not return.
      </Command>
    </section>
  );
}

/** Returns the name of a node for a command, or its id if a shell would read the name, or if two nodes have it. */
function argumentFor({ name, node }: Member, all: Member[]): string {
  const isUnique = all.filter(other => other.name === name).length === 1;
  return isUnique && /^\w[\w.-]*$/.test(name) ? name : node.slice(-8);
}
