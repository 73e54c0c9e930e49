// The fixed colours of statuses and levels. They do not depend on the rank of a series, so a failure is never green.

import type { Labels } from "./lines";

/** For each hue of `charts.css`, the values of its shades. */
const SHADES = Object.entries({
  red: ["500 5xx error err", "502 fatal failed failure fail", "503 critical", "504 timeout", "501"],
  amber: ["404 4xx warn warning", "400", "401", "403", "429"],
  green: ["200 2xx ok success succeeded", "201", "204", "206", "202"],
  blue: ["302 3xx", "301", "304", "307", "308"],
  grey: ["101 1xx info", "debug", "trace", "unknown", "100"],
});
const OWN = new Map<string, string>(
  SHADES.flatMap(([hue, shades]) => shades.flatMap((values, at) => values.split(" ").map(value => [value, `${hue}-${at}`] as const))),
);
const NAME = /status|(^|_|response)code$|level$|severity/i;

/** A rare status has the hue of its class. */
const hueOf = (value: string): string | undefined => OWN.get(value.replace(/^(\d)\d\d$/, "$1xx"))?.split("-")[0];

/**
 * Returns the colour of each series, or none unless at least half have a status or a level. `own` has the labels that a legend
 * has replaced. A series without a shade of its own gets a free one of its hue, while there is one.
 */
export function fixedColours(series: { labels: Labels; own?: Labels }[]): string[] | null {
  const values = series.map(({ labels, own }) => {
    const named = Object.entries({ ...own, ...labels }).filter(([name]) => NAME.test(name) || (own && name === "series"));
    return named.map(([, value]) => value.toLowerCase()).find(hueOf) ?? "";
  });
  if (2 * values.filter(Boolean).length < series.length) return null;
  const wanted = values.map(value => OWN.get(value));
  const taken = new Set(wanted);
  return values.map((value, at) => {
    if (wanted[at] && wanted.indexOf(wanted[at]) === at) return `var(--${wanted[at]})`;
    const shades = [0, 1, 2, 3, 4].map(shade => `${hueOf(value) ?? "grey"}-${shade}`);
    const free = shades.find(shade => !taken.has(shade)) ?? shades[at % shades.length];
    taken.add(free);
    return `var(--${free})`;
  });
}
