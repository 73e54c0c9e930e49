// The time zone of the page: that of the browser, or UTC. Addresses and downloads are always in UTC.

import { signal } from "@preact/signals";
import { store, stored } from "./storage";

const KEY = "logmesh.zone";

export const isUtc = signal(stored(KEY) === "UTC");

export function switchZone(): void {
  isUtc.value = !isUtc.value;
  store(KEY, isUtc.value ? "UTC" : null);
}

/** Returns the milliseconds by which the shown clock is ahead of UTC at this time. */
export const offset = (time: number): number => (isUtc.value ? 0 : -60e3 * new Date(time).getTimezoneOffset());

/** Returns the time at which the shown clock reads `wall`. */
export const fromWall = (wall: number): number => wall - offset(wall - offset(wall));

const NAMES = new Intl.DateTimeFormat("en", { timeZoneName: "short" });

const localName = (time: number): string =>
  NAMES.formatToParts(time)
    .find(({ type }) => type === "timeZoneName")!
    .value.replace(/^GMT(?=[+-])/, "UTC");

/** Returns the name of the shown zone, such as "UTC", "EST" or "UTC+2". */
export const zoneName = (time = Date.now()): string => (isUtc.value ? "UTC" : localName(time));

/** Returns the name of the shown zone in the database of time zones. */
export const zoneId = (): string => (isUtc.value ? "UTC" : NAMES.resolvedOptions().timeZone);

export const otherZoneName = (): string => (isUtc.value ? localName(Date.now()) : "UTC");

export const canSwitchZone = (): boolean => localName(Date.now()) !== "UTC";
