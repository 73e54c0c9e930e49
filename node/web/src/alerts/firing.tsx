// The number of firing alerts in the header. Silenced ones are not red.

import { signal } from "@preact/signals";
import type { VNode } from "preact";
import { usePolled } from "../asked";
import { count } from "../format";
import { isForwarder, silentSince } from "../members";
import { addressFor, go, type Place, place } from "../search";
import { alertsOf } from "./active";
import { readAlerts, readRules, type Rule } from "./api";
import { changes, cut, refresh } from "./parts";

/** Long, because the audit trail records each request for alerts. */
const PAUSE = 30_000;
/** Most names of rules in the tooltip. */
const NAMES_MAX = 10;

/** None if the last request has failed. The view of alerts sets it while it is open, so that both agree. */
export const known = signal<Rule[] | null>([]);

async function look(stop: AbortSignal): Promise<void> {
  if (place.value.view === "alerts" || isForwarder.value) return;
  try {
    // The rules are a much larger answer.
    const isFiring = (await readAlerts(stop)).some(({ state }) => state === "firing");
    known.value = isFiring ? await readRules(stop) : [];
  } catch {
    if (!stop.aborted) known.value = null;
  }
}

export function Firing(): VNode | null {
  usePolled(look, PAUSE, `${changes.value} ${silentSince.value}`);
  const firing = alertsOf(known.value ?? []).filter(({ state }) => state === "firing");
  const unsilenced = firing.filter(({ silenced }) => !silenced);
  if (isForwarder.value || (known.value && !firing.length)) return null;
  const [state, shown] = unsilenced.length ? ["firing", unsilenced] : ["silenced", firing];
  const names = [...new Set(shown.map(({ rule }) => cut(rule.name)))].slice(0, NAMES_MAX);
  const to: Place = { ...place.value, view: "alerts", board: undefined };
  return (
    <a class={`badge ${state}`} href={addressFor(to)} title={names.join("\n")} onClick={event => (event.preventDefault(), go(to))}>
      {known.value ? `${count(shown.length)} ${state}` : "Alerts unknown"}
    </a>
  );
}

// A hidden tab does not ask.
document.addEventListener("visibilitychange", refresh);
