// Says, in words, whether anything is missing in the answer. Every answer has this line.

import type { ComponentChildren, VNode } from "preact";
import { useEffect, useState } from "preact/hooks";
import { bytes, clock, length, moment, plural, share } from "./format";
import { dropped, interruption, rate } from "./live";
import { isForwarder, members, namesOf, present, self, silentSince } from "./members";
import { awaited, doubtsOf, nameOf, type Missing } from "./node";
import {
  answer,
  bars,
  busy,
  complete,
  go,
  hasGrown,
  hasReturned,
  isLate,
  isTyping,
  late,
  listing,
  live,
  missing,
  place,
  previewed,
  problem,
  run,
  said,
  stop,
  stopped,
  took,
  total,
} from "./search";

export function Answer(): VNode {
  const isSlow = useDelay(busy.value || listing.value, 200);
  if (silentSince.value) return <NoNode />;
  if (problem.value) return <Problem />;
  const drawn = answer.value?.run === busy.value ? (answer.value.metric?.progress ?? 0) : 0;
  const progress = bars.value?.run === (busy.value || stopped.value) ? bars.value.progress : drawn;
  if (stopped.value) return <Stopped progress={progress} />;
  if (busy.value && (previewed.value === busy.value || [...awaited.value.values()].some(ids => ids.length)))
    return <Waiting />;
  if (isSlow)
    return (
      <Bar kind="busy">
        <p>
          {answer.value?.run === busy.value && answer.value.lines?.isSearching.value ? (
            <>
              <b>Searching.</b> The first lines are here, and more may follow.
            </>
          ) : answer.value?.run === busy.value ? (
            <>
              <b>Counting.</b> {!drawn && "The first lines are here, and "}
              {share(progress, 1)} of the range is counted.
            </>
          ) : (
            <>
              <b>Searching.</b> {answer.value ? "Below is still the last answer." : "All nodes search their own lines."}
            </>
          )}
        </p>
        <Stop />
        <span class="bar" style={{ width: `${100 * progress}%` }} />
      </Bar>
    );
  if (isTyping.value && answer.value)
    return (
      <Outdated kind="busy">
        <b>Not run yet.</b> Below is the answer to the last search.
      </Outdated>
    );
  if (interruption.value)
    return (
      <Outdated kind="warn">
        <b>Live is interrupted:</b> {interruption.value}. The page tries again, and then adds the lines that it has missed.
      </Outdated>
    );
  if (hasReturned.value)
    return (
      <Outdated kind="busy">
        <b>All nodes are back.</b> The lines that were missing are not here yet.
      </Outdated>
    );
  if (missing.value.length || !complete.value) return <Incomplete missing={missing.value} />;
  if (live.value)
    return (
      <Bar kind={dropped.value || isLate.value ? "warn" : "live"}>
        {dropped.value ? (
          <p>
            <b>Live, but lines were dropped (at least {dropped.value}),</b> because this page could not keep up. Run the
            query to see all.
          </p>
        ) : (
          <p>
            <b>Live.</b> Shows what{" "}
            {isForwarder.value ? "this host" : `any of the ${plural(present.value.length, "node")}`} ingests, as soon as
            it is stored. Nothing dropped. <Late /> <AsOf />
          </p>
        )}
        <button type="button" class="btn" hidden={!hasGrown.value} onClick={() => run()}>
          Update
        </button>
        <span class="stats wide">{plural(Math.round(rate.value), "line")} per second</span>
      </Bar>
    );
  if (!answer.value) return <Bar kind="busy" />;
  if (hasGrown.value)
    return (
      <Outdated kind="busy">
        <b>Live ended at {clock(bars.value!.range[1])}.</b> <AsOf />
      </Outdated>
    );
  if (otherGaps().length || isLate.value)
    return (
      <Bar kind="warn">
        <p>
          <Late />
          <OtherGaps />
          {isForwarder.value && <OwnHost />}
          {isLate.value && <Help />}
        </p>
        <Stats />
      </Bar>
    );
  if (isForwarder.value)
    return (
      <Bar kind="">
        <p>
          <OwnHost /> <Condition />
        </p>
        <Stats />
      </Bar>
    );
  const isRecent = said.value.some(({ forwarders }) => forwarders === "recent");
  return (
    <Bar kind="">
      <p>
        <Complete asked={answer.value.asked} isRecent={isRecent} />{" "}
        <Condition />
      </p>
      <Stats />
    </Bar>
  );
}

/** The only mark of a complete answer. It has no colour, because it says nothing about the health of a service. */
export const Complete = ({ asked, isRecent }: { asked: number; isRecent: boolean }): VNode => (
  <span title={`Includes everything that any ${isRecent ? "member" : "node"} acknowledged before ${moment(asked)}`}>
    {isRecent ? "Complete, except for the last seconds of forwarders." : "Complete."}
  </span>
);

const Bar = ({ kind, children }: { kind: string; children?: ComponentChildren }): VNode => (
  <div class={`answer ${kind}`} id="answer" role="status">
    {children}
  </div>
);

const Outdated = ({ kind, children }: { kind: string; children: ComponentChildren }): VNode => (
  <Bar kind={kind}>
    <p>{children}</p>
    <button type="button" class="btn" onClick={() => (isTyping.value ? go({}) : run())}>
      Search again
    </button>
  </Bar>
);

const AsOf = (): VNode | null =>
  hasGrown.value ? <>Patterns, charts, comparisons and counted values are as of {clock(answer.value!.asked)}.</> : null;

/** Returns the gaps for which this line has no words of its own. */
const otherGaps = () =>
  doubtsOf(said.value).filter(({ gap, reason }) => gap && !/^(member|archive|late_forwarder|own_host)$/.test(reason));

const HEADINGS: Record<string, string> = { evicted: "Older lines are gone", sampled: "Sampled", dropped: "Dropped" };

const OtherGaps = (): VNode => (
  <>
    {otherGaps().map(({ reason, message }) => (
      <span key={message}>
        <b>{HEADINGS[reason] ?? "In doubt"}:</b> {message}.{" "}
      </span>
    ))}
  </>
);

const OwnHost = (): VNode => (
  <>
    <b>Only this host.</b> This node is a forwarder, and searches the logs that it still keeps. The page of a member
    searches all hosts.
  </>
);

/** Most forwarders that the line names. */
const LATE_MAX = 3;

function Late(): VNode | null {
  if (!isLate.value) return null;
  const named = late.value.slice(0, LATE_MAX);
  return (
    <>
      <b>Lines of {late.value.length > 1 ? "forwarders" : (named[0]?.host ?? "a forwarder")} may be missing.</b>{" "}
      {named.map(({ host, included_until: until }) =>
        until ? `Those of ${host} are included up to ${moment(Date.parse(until))}. ` : `${host} has never caught up. `,
      )}
      {late.value.length > named.length && "More forwarders are late or silent. "}
    </>
  );
}

const Stop = (): VNode => (
  <button type="button" class="btn" onClick={stop}>
    Stop <kbd>esc</kbd>
  </button>
);

const INTERIM = "Below is what the other nodes have, so lines may be missing.";

function Waiting(): VNode {
  const ids = new Set([...awaited.value.values()].flat());
  const names = namesOf(members.value.filter(({ node }) => ids.has(node)));
  const isInterim = previewed.value === busy.value;
  const isOld = answer.value && answer.value.run !== busy.value;
  return (
    <Bar kind={isInterim ? "warn" : "busy"}>
      <p>
        <b>{names ? `Waiting for ${names}.` : "Searching."}</b>{" "}
        {isOld ? "Below is still the last answer." : isInterim ? INTERIM : "More may follow."}
      </p>
      <Stop />
    </Bar>
  );
}

const Stopped = ({ progress }: { progress: number }): VNode => (
  <Outdated kind="warn">
    <b>Stopped.</b>{" "}
    {answer.value?.run === stopped.value
      ? [
          previewed.value === stopped.value && `${INTERIM} `,
          answer.value.lines && progress < 1 && `The counts cover only the newest ${share(progress, 1)} of the range. `,
          answer.value.lines?.isSearching.value && "More lines may match than the list shows.",
        ]
      : answer.value && "The lines below are still those of the last answer."}
  </Outdated>
);

/** What is unusual about the node that serves the page, although its answer is complete. */
function Condition(): VNode | null {
  if (!self.value) return null;
  const { state, disk, version } = self.value;
  if (state === "leaving") return <b>This node is leaving the mesh; open the page of another one.</b>;
  if (disk === "full" || disk === "failed")
    return <b>The disk of this node {disk === "full" ? "is full" : "has failed"}, so it accepts no new lines.</b>;
  return version === (firstVersion ??= version) ? null : <b>This node now runs {version}; reload the page.</b>;
}

let firstVersion: string | undefined;

function Stats(): VNode | null {
  if (!answer.value || (answer.value.lines && total.value === null)) return null;
  const { lines, metric, bytes: size } = answer.value;
  return (
    <span class="stats wide">
      {lines ? `${plural(total.value ?? 0, "line")} found` : `${plural(metric!.curves.length, "series", "series")}`},{" "}
      {bytes(size + (bars.value?.bytes ?? 0))} read in {length(took.value)}
    </span>
  );
}

function Incomplete({ missing }: { missing: Missing[] }): VNode {
  const [first] = missing;
  const others = present.value.length - missing.length;
  if (missing.length === 1 && first.name && first.until)
    return (
      <Bar kind="warn">
        <p>
          <b>
            Lines that {first.name} received after {moment(first.until)} may be missing.
          </b>{" "}
          {first.awaySince ? `It has been away since ${clock(first.awaySince)}. ` : ""}Its earlier lines are here, from
          their copies
          {others > 0 ? `; so is everything sent to the other ${plural(others, "node")}.` : "."} <Late />
          <OtherGaps />
          <Help />
        </p>
        <Stats />
      </Bar>
    );
  return (
    <Bar kind="warn">
      <p>
        <b>Lines may be missing.</b> {missing.map(({ text }) => `${text[0].toUpperCase()}${text.slice(1)}. `)}
        <Late />
        <OtherGaps />
        <Help />
      </p>
      <Stats />
    </Bar>
  );
}

const Help = (): VNode => (
  <a href="mesh" onClick={event => (event.preventDefault(), go({ view: "mesh" }))}>
    What to do
  </a>
);

export const NoNode = (): VNode => (
  <Bar kind="bad">
    <p>
      <b>{self.value ? `Node ${nameOf(self.value)}` : "This node"} does not answer.</b> It last did at{" "}
      {clock(silentSince.value)}. This page continues when it is back
      {isForwarder.value ? "." : "; every other node gives the same answers."}
    </p>
  </Bar>
);

function Problem(): VNode {
  const { message, status, diagnosis } = problem.value!;
  const before = [...place.value.query].slice(0, diagnosis?.position).join("").split("\n");
  const column = `${before.length > 1 ? `Line ${before.length}, column` : "Column"} ${[...before.pop()!].length + 1}`;
  const text = diagnosis ? `${column}: ${diagnosis.message}` : message.charAt(0).toUpperCase() + message.slice(1);
  const suggestion = diagnosis?.suggestion;
  return (
    <Bar kind="bad">
      <p>
        <b>
          {text}
          {/[.?]$/.test(text) ? "" : "."}
        </b>{" "}
        {suggestion && (
          <>
            Did you mean{" "}
            <button type="button" class="mono" onClick={() => go({ query: suggestion, span: place.value.span })}>
              {suggestion}
            </button>
            ?{" "}
          </>
        )}
        {status === 504 && "Select fewer streams or a shorter range. "}
        {answer.value && (answer.value.run === previewed.value ? INTERIM : "Below is still the last good answer.")}
      </p>
      {status !== 400 && (
        <button type="button" class="btn" onClick={() => run()}>
          Try again
        </button>
      )}
    </Bar>
  );
}

/** Returns whether `since` is set and at least `delay` milliseconds ago. */
export function useDelay(since: number, delay: number): boolean {
  const [passed, setPassed] = useState(0);
  useEffect(() => {
    if (!since) return;
    const timer = setTimeout(() => setPassed(since), delay);
    return () => clearTimeout(timer);
  }, [since]);
  return !!since && passed === since;
}
