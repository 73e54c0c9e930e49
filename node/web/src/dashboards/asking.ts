// Keeps the answer of a panel current. Panels take turns, because browsers and nodes limit the queries that run at once.

import { signal } from "@preact/signals";
import { useLayoutEffect, useState } from "preact/hooks";
import { gapsOf } from "../gaps";
import { type Completeness, doubtsOf } from "../node";
import { hasStatus } from "../send";
import { inTurns } from "../turns";
import { type Answer, askSearch, type Asking, isMetric } from "./answers";
import { type Content, KINDS } from "./api";
import type { Frame } from "./frame";
import { askMetrics } from "./metrics";

/** The end of the last attempt to answer a panel. A failure has no answer, not even an earlier one. */
export interface Outcome {
  answer?: Answer;
  error?: string;
  /** The reasons why lines may be missing. */
  gaps: string[];
  /** Set if lines were sampled. It says what the values count. */
  sample?: "Sampled" | "Estimated";
  /** Whether the last seconds of forwarders may be on the way. */
  isRecent?: boolean;
}

/** The outcome of each panel on the page; none while it waits for one. */
export const outcomes = signal<ReadonlyMap<object, Outcome | null>>(new Map());

/** Most panels that ask at once. The rest of the page needs connections, too. */
const ASKING_MAX = 4;
/** Milliseconds before each further attempt, if a tenant's limit refuses a query. */
const PAUSES = [1000, 2000, 4000];
const ESTIMATED = "an estimate counts each kept line for its sample rate, and cannot show rare lines";

const inTurn = inTurns(ASKING_MAX);

/** Returns a text that is equal for panels with the same answer. */
export const identityOf = (content: Content): string =>
  JSON.stringify(
    Object.entries(content)
      .filter(([name]) => !/^(title|description|[xywh])$/.test(name))
      .sort(),
  );

/** Returns the last outcome of a panel, whether it belongs to another frame or content, and whether it only lacks a refresh. */
export function useOutcome(content: Content, frame: Frame, isCounted: boolean) {
  const [attempt, setAttempt] = useState(0);
  const [estimatedOne, setEstimated] = useState("");
  const isEstimate = estimatedOne === identityOf(content);
  const question = JSON.stringify([identityOf(content), frame.span, frame.choices, attempt, isEstimate]);
  const key = JSON.stringify([question, frame]);
  const [state, setState] = useState<{ key: string; question?: string; outcome?: Outcome }>({ key: "" });
  useLayoutEffect(() => {
    const running = new AbortController();
    const report = (outcome?: Outcome | null) => {
      const others = [...outcomes.peek()].filter(([other]) => other !== running);
      if (isCounted) outcomes.value = new Map(outcome === undefined ? others : [...others, [running, outcome]]);
    };
    report(null);
    inTurn(() => outcomeOf({ content, frame, isEstimate, signal: running.signal })).then(outcome => {
      if (running.signal.aborted) return;
      setState({ key, question, outcome });
      report(outcome);
    });
    return () => {
      running.abort();
      report();
    };
  }, [key]);
  const [isOld, isRefresh] = [state.key !== key, state.question === question];
  const toggleEstimate = () => setEstimated(isEstimate ? "" : identityOf(content));
  return { outcome: state.outcome, isOld, isRefresh, isEstimate, toggleEstimate, retry: () => setAttempt(attempt + 1) };
}

async function outcomeOf({ content, frame, signal, isEstimate }: Omit<Asking, "note">): Promise<Outcome> {
  for (let failures = 0; ; failures++) {
    const said: Completeness[] = [];
    try {
      signal.throwIfAborted();
      const answer = await askPanel({ content, frame, signal, isEstimate, note: reply => said.push(reply) });
      const isRecent = said.some(({ forwarders }) => forwarders === "recent");
      const gaps = [...new Set(said.flatMap(gapsOf))];
      if (isEstimate) return { answer, gaps: [...gaps, ESTIMATED], sample: "Estimated", isRecent };
      const isSampled = doubtsOf(said).some(({ reason }) => reason === "sampled");
      return { answer, gaps, sample: isSampled ? "Sampled" : undefined, isRecent };
    } catch (error) {
      if (!hasStatus(error, 429) || failures >= PAUSES.length)
        return { error: (error as Error).message, gaps: [] };
      await new Promise(done => setTimeout(done, PAUSES[failures]));
    }
  }
}

function askPanel(asking: Asking): Promise<Answer> {
  const { content } = asking;
  if (!Object.hasOwn(KINDS, content.kind))
    throw new Error(`this release cannot draw a panel of the kind “${content.kind}”`);
  return isMetric(content) ? askMetrics(asking) : askSearch(asking);
}
