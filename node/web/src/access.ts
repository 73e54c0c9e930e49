// The fields of access logs, as the stage `| fields` names them. A test compares them with those of the node.

import type { Labels } from "./lines";

const REQUEST = String.raw`"(?<method>[A-Z]+) (?<path>[^ ?"]+)(?:\?(?<query>[^ "]*))? (?<protocol>HTTP/[\d.]+)"`;
const quoted = (name: string): string => String.raw`"(?<${name}>(?:[^"\\]|\\.)*)"`;

const FORMATS = [
  // nginx and Apache
  String.raw`^(?:(?<vhost>\S+) )?(?<client>\S+) \S+ (?<user>\S+) \[[^\]]+\] ${REQUEST} (?<status>\d{3}) (?<bytes>\d+|-)` +
    `(?: ${quoted("referer")} ${quoted("user_agent")}(?: ${quoted("forwarded_for")})?)?`,
].map(format => new RegExp(format));

/** Returns the fields of an access log, and whether the line has nothing else. None for other lines. */
export function parseAccess(text: string): { fields: Labels; isWhole: boolean } | null {
  if (!text.includes(" HTTP/")) return null;
  for (const format of FORMATS) {
    const match = format.exec(text);
    if (!match) continue;
    const fields = Object.entries(match.groups!).filter(([, value]) => value && value !== "-");
    return { fields: Object.fromEntries(fields), isWhole: match[0].length === text.trimEnd().length };
  }
  return null;
}
