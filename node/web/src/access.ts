// The fields of access logs. The expression is that of the stage `fields` in `node/logql/src/access.rs`, so that loaded
// lines need no second request. A test of the page compares the two.

import type { Labels } from "./lines";

const { raw } = String;

const TEXT = raw`(?:[^"\\]|\\.)*`;
const FIRST = raw`[^\x00- ,{\["][^ ,]*`;
const LIST = raw`[^ ,]+(?:, [^ ,]+)*`;
const SECONDS = raw`\d+\.\d+`;
const OTHERS = raw`(?: (?:[a-z_]+=)?"${TEXT}"| [a-z_]+=[^ "]*)*?`;
const REQUEST =
  raw`"(?:(?<method>[A-Z]+) (?<path>(?:[^ "?\\]|\\[^ ?])*)(?:\?(?<query>(?:[^ "\\]|\\[^ ])*))?` +
  raw`(?: (?<protocol>${TEXT}))?|(?:[^" \\]|\\.)${TEXT}|)"`;

const SYSLOG = raw`(?:(?:[A-Z][a-z][a-z] +\d+ )?\d[^ ]* [^ ]+ [^ ]+: )?`;
const COMBINED =
  raw`(?:(?<vhost>${FIRST}) )?(?<client>${FIRST})(?:, [^ ,]+)* [^ ]+ (?<user>[^ ]+) \[[^\]]*\] ` +
  raw`${REQUEST} (?<status>\d+) (?<bytes>[-\d]+)(?: "(?<referer>${TEXT})" "(?<user_agent>${TEXT})")?(?:` +
  raw` \d+ (?<request_time>[.\d]+) \[(?<backend>[^\]]*)\] (?:\[[^\]]*\] )?` +
  raw`(?<upstream>${LIST}) ${LIST} (?<upstream_time>${LIST}) (?<upstream_status>${LIST})(?: (?<request_id>[^ ]+))?` +
  raw`|(?: "(?<forwarded_for>-|[\da-f]*(?::[\da-f]*:|\.\d+\.)[^"]*)")?` +
  raw`(?:${OTHERS} (?:rt=|request_time=)?"?(?<request_time>${SECONDS})"?` +
  raw`(?:${OTHERS} (?:urt=|upstream_response_time=)?"?(?<upstream_time>${SECONDS}))?` +
  raw`|${OTHERS} (?<duration>\d+)$)?)`;
const HAPROXY =
  raw`(?<client>${FIRST}):\d+ \[[^\]]*\] (?<frontend>[^ ]+) (?<backend>[^ /]+)/(?<server>[^ ]+) ` +
  raw`[^ /]+/[^ /]+/[^ /]+/[^ /]+/\+?(?<duration_ms>\d+) (?<status>-?\d+) \+?(?<bytes>\d+) ` +
  raw`[^ ]+ [^ ]+ (?<flags>[^ ]+) [^ ]+ [^ ]+ (?:\{[^}]*\} )*${REQUEST}`;
const ENVOY =
  raw`\[[^\]]*\] ${REQUEST} (?<status>\d+)` +
  raw`(?: (?<flags>[^ ]+) (?:[^ ]+ [^ ]+ "${TEXT}" )?\d+ (?<bytes>\d+) (?<duration_ms>\d+) ` +
  raw`(?<upstream_time_ms>[^ ]+) "(?<forwarded_for>(?<client>[^ ,"]*)[^"]*)" "(?<user_agent>${TEXT})" ` +
  raw`"(?<request_id>${TEXT})" "(?<vhost>${TEXT})" "(?<upstream>${TEXT})"| (?<bytes>\d+)$)?`;

/** The names of the groups. Older browsers do not allow two groups with one name, so the expression has none. */
const names: string[] = [];
const FORMATS = new RegExp(
  `^${SYSLOG}(?:${COMBINED}|${HAPROXY}|${ENVOY})`.replace(/\(\?<(\w+)>/g, (_, name) => (names.push(name), "(")),
);

/** Longer lines are not tried, because a browser can need quadratic time for an expression. */
const LENGTH_MAX = 4096;

/** Returns the fields of an access log, and whether they cover the line. None for other lines. */
export function parseAccess(text: string): { fields: Labels; isWhole: boolean } | null {
  const match = text.length <= LENGTH_MAX && text.includes("] ") && FORMATS.exec(text);
  if (!match) return null;
  const fields = Object.fromEntries(names.map((name, at) => [name, match[at + 1]]).filter(([, value]) => value));
  return { fields, isWhole: "method" in fields && /^"?\s*$/.test(text.slice(match[0].length)) };
}
