// The text that stands for a request to a language model in the list of lines.

import type { Run } from "../ansi";
import type { Line } from "../lines";
import { fromMatch } from "../readable";
import { exchangeOf, isOneMessage, type Message } from "./messages";

/** Most characters of a message. A longer one shows its end, where a prompt has its question. */
const SHOWN = 80;

/** Returns the last question and its answer for an empty line or one message, or the name of another empty event. */
export function summaryOf(line: Line, wanted: RegExp | null): Run[] | null {
  const exchange = !line.text || isOneMessage(line) ? exchangeOf(line) : null;
  const event = line.metadata.event_name;
  if (!exchange) return !line.text && event ? [{ text: event, style: "k" }] : null;
  const { messages, model } = exchange;
  const question = messages.map(({ role }) => role).lastIndexOf("user");
  const runs = messages.slice(question < 0 ? -1 : question).flatMap(message => [
    { text: `${message.role}: `, style: "k" },
    { text: `${excerpt(message, wanted)} `, style: "" },
  ]);
  return model ? [...runs, { text: "model=", style: "k" }, { text: model, style: "" }] : runs;
}

function excerpt({ parts }: Message, wanted: RegExp | null): string {
  const text = parts.map(({ title, text }) => (title ? `${title} ${text}` : text)).join(" ");
  if (text.length <= 2 * SHOWN) return text;
  if (!wanted || text.search(wanted) < 0) return `…${text.slice(-SHOWN)}`;
  const found = fromMatch(text, wanted);
  return found.length > 2 * SHOWN ? `${found.slice(0, 2 * SHOWN)}…` : found;
}
