// Says which receivers get alerts, and what to do if they would reach no person.

import type { VNode } from "preact";
import { usePolled } from "../asked";
import { visible } from "../format";
import { tenant } from "../node";
import { may } from "../session";
import { adminFlags, Command, shellWord } from "../shell";
import { sentence } from "../translation";
import { type Reached, readReached, readReceivers, type Receiver } from "./api";

const takesAlerts = ({ kind }: Receiver): boolean => kind !== "remote_write";

const PAUSE = 3000;
/** Milliseconds without a change of the rule, after which the node is asked. */
const QUIET = 200;

/** Names the receivers of the only rule of a group, which is none while the rule is incomplete. */
export function Recipients({ group }: { group: string | null }): VNode {
  const receivers = usePolled(readReceivers, PAUSE, null).data;
  const key = JSON.stringify([group, receivers?.map(({ name }) => name)]);
  const read = async (signal: AbortSignal) => {
    await new Promise(resolve => setTimeout(resolve, QUIET));
    return group ? { key, ...(await readReached(group, signal)) } : null;
  };
  const { data: reached, error } = usePolled(read, PAUSE, key);
  const waiting = group && !error && <span class="dim">Looking for receivers…</span>;
  return (
    <>
      {receivers?.some(takesAlerts) && (
        <p class="recipients" role="status">
          {reached?.key === key ? <Names {...reached} /> : waiting}
        </p>
      )}
      {receivers && <Delivery receivers={receivers} />}
    </>
  );
}

function Names({ certain, possible }: Reached): VNode {
  if (!certain.length && !possible.length)
    return <b class="lacking">No receiver gets this alert: none takes its severity and labels.</b>;
  const list = (names: string[]) => <b>{visible(names.join(", "))}</b>;
  return (
    <>
      {certain.length > 0 && <>The alert goes to {list(certain)}. </>}
      {possible.length > 0 && <>Only alerts with matching labels go to {list(possible)}.</>}
    </>
  );
}

export function Delivery({ receivers }: { receivers: Receiver[] }): VNode | null {
  const failing = receivers.filter(({ failing }) => failing);
  const of = tenant.value && tenant.value !== "default" ? ` --tenant ${shellWord(tenant.value)}` : "";
  const lacksReceiver = !receivers.some(takesAlerts);
  if (!lacksReceiver && !failing.length) return null;
  return (
    <div class="away-advice">
      {lacksReceiver && (
        <>
          <p>
            <b>No receiver gets the alerts of this tenant,</b> so they appear only on this page.{" "}
            {may("admin") ? "Add one:" : "Ask an administrator to add one:"}
          </p>
          <Command text={`logmesh alerts receiver add team --webhook URL${of}${adminFlags()}`}>
            or with --email, --pagerduty, --slack, --ntfy or --alertmanager.
          </Command>
        </>
      )}
      {failing.map(({ name, failures: [first] = [] }) => (
        <p key={name}>
          <b>Deliveries to {visible(name)} fail.</b> {first && sentence(`node ${first.node} says: ${first.reason}`)}
        </p>
      ))}
    </div>
  );
}
