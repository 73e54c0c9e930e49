// Numbers, times and text as the page shows them. Times are in the zone of `zone.ts`.

import { offset, zoneName } from "./zone";

export { isUtc, offset, zoneName } from "./zone";

const SECOND = 1000;
const MINUTE = 60 * SECOND;
const HOUR = 60 * MINUTE;
const DAY = 24 * HOUR;

export const count = (n: number): string => Math.round(n).toLocaleString("en");

/** Returns the time of day. `parts` is the number of characters: 5 for minutes, 8 for seconds, 12 for milliseconds. */
export const clock = (time: number, parts = 8): string => wall(time).slice(11, 11 + parts);

/** Returns the date, such as "2026-12-17". */
export const date = (time: number): string => wall(time).slice(0, 10);

const wall = (time: number): string => new Date(time + offset(time)).toISOString();

/** Returns a time of RFC 3339 with all its digits. */
export function exactTime({ time, ns }: { time: number; ns: string }): string {
  const ahead = offset(time);
  const zone = ahead ? (ahead < 0 ? "-" : "+") + new Date(Math.abs(ahead)).toISOString().slice(11, 16) : "Z";
  return `${wall(+ns.slice(0, -6)).slice(0, 20)}${ns.slice(-9)}${zone}`;
}

/** Returns the month and day, such as "Dec 17". */
export const day = (time: number): string =>
  new Date(time + offset(time)).toLocaleDateString("en", { month: "short", day: "numeric", timeZone: "UTC" });

const dayWithYear = (time: number): string => `${day(time)}, ${date(time).slice(0, 4)}`;

/** The distance from now beyond which a date needs its year. */
const RECENT = 180 * DAY;

/** Returns a time with its date, unless that is today. */
export function moment(time: number, parts = 8): string {
  if (date(time) === date(Date.now())) return clock(time, parts);
  return `${Math.abs(Date.now() - time) > RECENT ? dayWithYear(time) : day(time)} ${clock(time, parts)}`;
}

/** The longest range whose bounds have times of day. Longer ones have years instead. */
export const TIMED_MAX = 28 * DAY;

/** Returns the bounds of a range, so that they mean the same when they are typed. */
export function between(from: number, to: number, parts = to - from < DAY ? 8 : 5): string {
  if (to - from > TIMED_MAX) return `${dayWithYear(from)} – ${dayWithYear(to)}`;
  const isOneDay = date(from) === date(to);
  const first = from > Date.now() || Date.now() - from > RECENT ? dayWithYear(from) : isOneDay && date(from) === date(Date.now()) ? "" : day(from);
  const zone = (time: number) => (offset(from) === offset(to) ? "" : ` ${zoneName(time)}`);
  return `${first} ${clock(from, parts)}${zone(from)} – ${isOneDay ? "" : `${day(to)} `}${clock(to, parts)}${zone(to)}`.trim();
}

/** Returns a length of time in at most two units, such as "6 min 20 s". */
export function length(ms: number): string {
  if (ms < SECOND) return `${Math.round(ms)} ms`;
  if (ms < 10 * SECOND) return `${+(ms / SECOND).toFixed(1)} s`;
  const units: [number, string][] = [
    [DAY, "d"],
    [HOUR, "h"],
    [MINUTE, "min"],
    [SECOND, "s"],
  ];
  const first = units.findIndex(([size]) => ms >= size);
  const parts: string[] = [];
  let rest = Math.round(ms / units[Math.min(first + 1, 3)][0]) * units[Math.min(first + 1, 3)][0];
  for (const [size, name] of units.slice(first, first + 2)) {
    const whole = Math.floor(rest / size);
    if (whole) parts.push(`${whole} ${name}`);
    rest -= whole * size;
  }
  return parts.join(" ");
}

export function bytes(n: number): string {
  const units = ["B", "kB", "MB", "GB", "TB", "PB"];
  let at = 0;
  for (; n >= 999.5 && at < units.length - 1; at++) n /= 1000;
  return `${n < 10 && at ? n.toFixed(1) : Math.round(n)} ${units[at]}`;
}

/** Returns a percentage. A small part is never shown as nothing. */
export function share(part: number, whole: number): string {
  const percent = (100 * part) / (whole || 1);
  return percent > 0 && percent < 1 ? "<1%" : `${Math.round(percent)}%`;
}

export const plural = (n: number, one: string, many = `${one}s`): string => `${count(n)} ${n === 1 ? one : many}`;

const HIDDEN = /[\0-\x08\x0b-\x1f\x7f-\x9f\u200e\u200f\u202a-\u202e\u2066-\u2069]/g;

/** Writes a character as in source code, such as \x1b. */
function escape(letter: string): string {
  const code = letter.charCodeAt(0).toString(16);
  return code.length > 2 ? `\\u${code}` : `\\x${code.padStart(2, "0")}`;
}

/**
 * Makes characters visible that would otherwise change how the rest of a line looks, such as control characters and those
 * that reverse the direction of text. Removes terminal colours.
 */
export const visible = (text: string): string =>
  text
    .replace(/\x1b\[[\d;:]*m/g, "")
    .replace(/\r(?=\n|$)/g, "")
    .replace(HIDDEN, escape);
