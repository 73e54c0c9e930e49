// The fields of access logs. The expression is that of the stage `fields`, so that loaded lines need no second request.

import formats from "../../search/logql/src/access.txt";
import type { Labels } from "./lines";

const parts = [...formats.matchAll(/^(\w+) = (.*)$/gm)];
const expression = parts.reduce((text, [, name, part]) => text.replaceAll(`%${name}%`, () => part), "%LINE%");

/** The names of the groups. Older browsers do not allow two groups with one name, so the expression has none. */
const names: string[] = [];
const FORMATS = new RegExp(expression.replace(/\(\?P<(\w+)>/g, (_, name) => (names.push(name), "(")));

/** Longer lines are not tried, because a browser can need quadratic time for an expression. */
const LENGTH_MAX = 4096;

/** The fields that never come from a pair, as in access.rs. */
export const NO_PAIR =
  /^(?:bytes|client|method|path|protocol|query|referer|request_time|status|user_agent|detected_level|service_name|__.*)$/;

/** Returns the fields of an access log, whether they cover the line, and the text after them. None for other lines. */
export function parseAccess(text: string): { fields: Labels; isWhole: boolean; rest: string } | null {
  const match = text.length <= LENGTH_MAX && text.includes("] ") && FORMATS.exec(text);
  if (!match) return null;
  const captures = names.map((name, at) => [name, match[at + 1]]).filter(([, value]) => value);
  const { __pairs: rest = "", ...fields }: Labels = Object.fromEntries(captures);
  const read = [fields.request_time, fields.upstream_time, fields.duration];
  const isRead = (word: string) => !word || read.includes(word.replace(/^(?:u?rt=|request_time=)|"/g, ""));
  return { fields, isWhole: "method" in fields && match[0] === text && rest.split(" ").every(isRead), rest };
}
