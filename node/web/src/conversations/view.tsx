// A request to a language model as a conversation, in an open line. Its messages are always shown as text.

import type { VNode } from "preact";
import { useState } from "preact/hooks";
import { useAsked } from "../asked";
import { count, plural, visible } from "../format";
import { type Line, Lines } from "../lines";
import { quote } from "../logql";
import { answer } from "../search";
import { marked } from "../text";
import { exchangeOf, isOneMessage, type Message } from "./messages";

/** The events of a request are looked for this many milliseconds before and after one of them. */
const MARGIN = 15 * 60e3;
/** Messages at each end of a long conversation that are shown before one asks for the rest. */
const ENDS = 10;
/** Characters that are shown at first of each end of a long text, and around the first match in it. */
const PIECE = 300;
/** Blocks of a whole text, which end with a line if they can. The browser lays out only those in sight. */
const BLOCK = /[^]{1,4000}(?:\n|$)|[^]{1,4000}/gu;

export function Conversation({ line }: { line: Line }): VNode | null {
  const [events, doubt] = useEvents(line);
  const [isAll, showAll] = useState(false);
  const own = exchangeOf(line);
  if (!own) return null;
  const messages = events.flatMap(event => exchangeOf(event)?.messages ?? []);
  const facts = [
    own.model,
    own.inputTokens && `${tokens(own.inputTokens)} in`,
    own.outputTokens && `${tokens(own.outputTokens)} out`,
    events.some(({ metadata }) => metadata.truncated) && "cut at a limit when it arrived",
    doubt,
  ];
  const hidden = isAll ? 0 : Math.max(0, messages.length - 2 * ENDS);
  const turns = (from: number, to?: number) =>
    messages.slice(from, to).map(message => <Turn key={message} message={message} />);
  return (
    <section class="conversation" aria-label="Conversation">
      <h2>{["Conversation", ...facts].flatMap(fact => (fact ? visible(fact.slice(0, 100)) : [])).join(" · ")}</h2>
      {turns(0, ENDS)}
      {hidden > 0 && <Rest text={plural(hidden, "more message")} show={() => showAll(true)} />}
      {turns(ENDS + hidden)}
    </section>
  );
}

const tokens = (text: string): string => `${Number.isFinite(+text) ? count(+text) : text} tokens`;

/** Returns the events of the request to which a line belongs, and why some may be missing. They have the same span. */
function useEvents(line: Line): [Line[], string] {
  const { labels, metadata, time } = line;
  const hasOthers = isOneMessage(line);
  const alone = metadata.span_id ? "looking for the other messages…" : "no span_id leads to other messages";
  const read = async (signal: AbortSignal): Promise<[Line[], string] | undefined> => {
    if (!hasOthers || !metadata.span_id) return;
    const stream = Object.entries(labels).map(([name, value]) => `${name}=${quote(value)}`);
    const query = `{${stream.join(", ")}} | span_id=${quote(metadata.span_id)} | event_name=~"gen_ai.+"`;
    const lines = new Lines(query, [time - MARGIN, time + MARGIN], "oldest", () => undefined);
    const reply = await lines.open(signal).catch(() => null);
    if (!reply || !lines.rows.value.length) return [[line], "the other messages could not be read"];
    return [[...lines.rows.value], reply.complete && lines.isWhole ? "" : "messages may be missing"];
  };
  return useAsked(read, line).data ?? [[line], hasOthers ? alone : ""];
}

const Turn = ({ message: { role, parts } }: { message: Message }): VNode => (
  <div class={`turn${role === "user" ? " asks" : ""}`}>
    <bdi>{visible(role.slice(0, 40))}</bdi>
    <div>
      {parts.map(({ title, text }, at) => (
        <div key={at}>
          {title && <b>{visible(title.slice(0, 200))}</b>}
          <Text text={text} />
        </div>
      ))}
      {!parts.length && <span class="dim">The content was not recorded.</span>}
    </div>
  </div>
);

function Text({ text }: { text: string }): VNode {
  const [isAll, showAll] = useState(false);
  const wanted = answer.value?.wanted ?? null;
  const shown = (piece: string) => <p dir="auto">{marked(visible(piece), wanted)}</p>;
  if (text.length <= 5 * PIECE) return shown(text);
  if (isAll)
    return (
      <div class="whole" role="group" aria-label="The whole text" tabIndex={0}>
        {text.match(BLOCK)!.map(shown)}
      </div>
    );
  const at = wanted ? text.search(wanted) : -1;
  const isBetween = at > PIECE / 2 && at < text.length - PIECE;
  return (
    <>
      {shown(`${text.slice(0, PIECE)}…`)}
      {isBetween && shown(`…${text.slice(at - PIECE / 2, at + PIECE / 2)}…`)}
      <Rest text={`all ${count(text.length)} characters`} show={() => showAll(true)} />
      {shown(`…${text.slice(-PIECE)}`)}
    </>
  );
}

const Rest = ({ text, show }: { text: string; show: () => void }): VNode => (
  <button type="button" class="btn" tabIndex={-1} data-stop onClick={show}>
    Show {text}
  </button>
);
