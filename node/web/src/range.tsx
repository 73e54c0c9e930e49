// The time range: a button that says it, and a box to change it.

import { signal } from "@preact/signals";
import type { VNode } from "preact";
import { useLayoutEffect, useRef } from "preact/hooks";
import { readTyped } from "./node";
import { answer, bars } from "./search";
import { describe, type Range, type Span } from "./time";
import { canSwitchZone, otherZoneName, switchZone, zoneId, zoneName } from "./zone";

const isOpen = signal(false);
/** Why the typed range is none. */
const mistake = signal("");

export const openRange = (): boolean => (isOpen.value = true);

const CHOICES: [string, number][] = [
  ["Last 5 minutes", 5 * 60e3],
  ["Last 15 minutes", 15 * 60e3],
  ["Last hour", 3600e3],
  ["Last 6 hours", 6 * 3600e3],
  ["Last 24 hours", 86400e3],
  ["Last 7 days", 7 * 86400e3],
  ["Last 30 days", 30 * 86400e3],
  ["Last 90 days", 90 * 86400e3],
  ["Last 365 days", 365 * 86400e3],
];

interface RangeProps {
  span: Span;
  /** The bounds that are shown, if they are not those of the present. */
  range?: Range;
  choose: (span: Span) => void;
}

export function RangeButton({ span, range, choose }: RangeProps): VNode {
  const reach = (span: Span): void => {
    isOpen.value = false;
    choose(span);
  };
  const box = useRef<HTMLDivElement>(null);
  const button = useRef<HTMLButtonElement>(null);
  // The bounds of a moving range change with each answer, and during Live.
  void [answer.value, bars.value];
  const [name, bounds] = describe(span, range);
  const isShown = isOpen.value;
  useLayoutEffect(() => {
    if (!isShown) return;
    mistake.value = "";
    box.current!.querySelector("input")!.focus();
    const close = (event: Event) => {
      const isInside = box.current?.contains(event.target as Node) || button.current?.contains(event.target as Node);
      if (!isInside) isOpen.value = false;
    };
    addEventListener("pointerdown", close);
    addEventListener("focusin", close);
    return () => {
      removeEventListener("pointerdown", close);
      removeEventListener("focusin", close);
    };
  }, [isShown]);
  const onKeyDown = (event: KeyboardEvent) => {
    const stops = [...box.current!.querySelectorAll<HTMLElement>("input, button")];
    const move = { ArrowDown: 1, ArrowUp: -1 }[event.key];
    if (event.key === "Escape") {
      isOpen.value = false;
      button.current?.focus();
    } else if (move) stops[stops.indexOf(event.target as HTMLElement) + move]?.focus();
    else if (event.key === "Enter" && event.target instanceof HTMLInputElement)
      readTyped({ range: event.target.value || " ", zone: zoneId() }).then(
        ({ since, between }) => reach(between ? { from: Date.parse(between[0]), to: Date.parse(between[1]) } : { since: since! * 1000 }),
        error => (mistake.value = error.status === 400 ? `Not a time range: ${error.message}` : error.message),
      );
    else return;
    event.preventDefault();
    event.stopPropagation();
  };
  return (
    <>
      <button
        ref={button}
        type="button"
        class="btn box range"
        aria-expanded={isShown}
        aria-haspopup="dialog"
        onClick={() => (isOpen.value = !isShown)}
      >
        {name} <span class="dim">{bounds}</span>
      </button>
      {isShown && (
        <div ref={box} class="pop" role="dialog" aria-label="Time range" onKeyDown={onKeyDown}>
          <input
            aria-label="Time range"
            aria-invalid={!!mistake.value}
            aria-describedby="range-note"
            placeholder="15m, or 02:55 to 03:01"
          />
          <p id="range-note">{mistake.value || `Times are ${zoneName()}`}</p>
          {CHOICES.map(([name, since]) => (
            <button key={name} type="button" onClick={() => reach({ since })}>
              {name}
            </button>
          ))}
          {canSwitchZone() && (
            <button type="button" class="zone" onClick={switchZone}>
              Show times in {otherZoneName()}
            </button>
          )}
        </div>
      )}
    </>
  );
}
