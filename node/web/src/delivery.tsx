// On a forwarder: how far its logs have reached the members.

import type { VNode } from "preact";
import { bytes, count, plural } from "./format";
import type * as api from "./openapi";
import { type Figure, Summary } from "./summary";

export type Forwarding = api.Forwarding;

export function Delivery({ delivery }: { delivery: Forwarding }): VNode {
  const { host, member, unconfirmed_batches: unconfirmed, lost_batches: lost, problems } = delivery;
  const batches = (n: number) => plural(n, "batch", "batches");
  const [none, reason] = delivery.is_outdated
    ? ["Unknown", "the node is too busy to count its batches"]
    : ["Nothing", "members have confirmed all records"];
  const figures: Figure[] = [
    ["Forwarder", host || "Not enrolled", "this page searches only this host"],
    ["Sent", bytes(delivery.sent_bytes), member ? `since the start; last to ${member}` : "no member has answered yet"],
    [
      "Waiting",
      unconfirmed ? batches(unconfirmed) : none,
      unconfirmed
        ? `${bytes(delivery.unconfirmed_bytes)}; no member has ${count(delivery.unsent_batches)} of them`
        : reason,
    ],
    ["Refused", plural(delivery.refused_records, "record"), "by members, since the start"],
    ["Lost", lost ? batches(lost) : "Nothing", "before it was sent"],
  ];
  return (
    <>
      <Summary figures={figures} />
      {problems.map(problem => (
        <p key={problem} class="answer warn">
          {problem.charAt(0).toUpperCase() + problem.slice(1)}
        </p>
      ))}
    </>
  );
}
