// A button that opens a panel below it, and the panel in which a field is chosen.

import type { ComponentChildren, VNode } from "preact";
import { useId, useRef, useState } from "preact/hooks";

interface PopoverProps {
  class: string;
  /** The content of the button. */
  label: ComponentChildren;
  /** The name of the button, if its content is not enough. */
  name?: string;
  /** The width of the panel. */
  width: number;
  onOpen?: () => void;
  children: (close: () => void) => ComponentChildren;
}

/** Fewest pixels below a button in which its panel opens. */
const ROOM_MIN = 180;

export function Popover({ class: kind, label, name, width, onOpen, children }: PopoverProps): VNode {
  const id = useId();
  const button = useRef<HTMLButtonElement>(null);
  const panel = useRef<HTMLDivElement>(null);
  const position = () => {
    const { left, top, bottom } = button.current!.getBoundingClientRect();
    const fitted = Math.min(width, innerWidth - 16);
    // A button at the bottom of the window has its panel above it.
    const isAbove = innerHeight - bottom < ROOM_MIN && top > innerHeight - bottom;
    Object.assign(panel.current!.style, {
      left: `${Math.min(left, innerWidth - fitted - 8)}px`,
      top: isAbove ? "auto" : `${bottom + 4}px`,
      bottom: isAbove ? `${innerHeight - top + 4}px` : "auto",
      width: `${fitted}px`,
      maxHeight: `${Math.min(480, (isAbove ? top : innerHeight - bottom) - 12)}px`,
    });
    onOpen?.();
  };
  const onKeyDown = (event: KeyboardEvent) => {
    const move = { ArrowDown: 1, ArrowUp: -1 }[event.key];
    if (!move) return;
    const stops = [...panel.current!.querySelectorAll<HTMLElement>("input, a, .choice")];
    stops[stops.indexOf(event.target as HTMLElement) + move]?.focus();
    event.preventDefault();
  };
  return (
    <>
      <button ref={button} type="button" class={kind} popovertarget={id} aria-label={name} onClick={position}>
        {label}
      </button>
      <div ref={panel} id={id} class="panel" popover="auto" onKeyDown={onKeyDown}>
        {children(() => panel.current!.hidePopover())}
      </div>
    </>
  );
}

interface ConfirmProps {
  label: string;
  /** The name of the thing, if the label lacks it. */
  name?: string;
  /** The text of the button that does it. */
  answer: string;
  run: () => unknown;
  children?: ComponentChildren;
}

/** A button that asks first. The answer is elsewhere, so a second click only closes the question. */
export const Confirm = ({ label, name, answer, run, children }: ConfirmProps): VNode => (
  <Popover class="btn" label={label} name={name && `Remove ${name}`} width={240}>
    {close => (
      <>
        {children}
        <button type="button" class="choice asking" aria-label={name && `${answer}: ${name}`} onClick={() => (close(), run())}>
          {answer}
        </button>
      </>
    )}
  </Popover>
);

interface PickerProps extends Pick<PopoverProps, "class" | "label" | "name"> {
  /** The names of fields, each with a sample of its values. */
  choices: [name: string, sample: string][];
  choose: (name: string) => void;
  /** Lets the user make a field of a word in the text. */
  extract?: () => void;
  /** Loads the choices. */
  onOpen?: () => void;
}

/** Most fields in the panel. */
const SHOWN_MAX = 60;

const folded = (name: string): string => name.toLowerCase().replace(/[^\p{L}\d]/gu, "_");

/** The choices come from a sample of the lines, so any other name can be typed. */
export function FieldPicker({ choices, choose, extract, onOpen, ...button }: PickerProps): VNode {
  const [typed, setTyped] = useState("");
  const wanted = typed.trim();
  const found = choices.filter(([name]) => folded(name).includes(folded(wanted)));
  found.sort(([a], [b]) => +(folded(b) === folded(wanted)) - +(folded(a) === folded(wanted)));
  const shown = found.slice(0, SHOWN_MAX);
  if (wanted && shown[0]?.[0] !== wanted) shown.push([wanted, "as typed"]);
  const panel = (close: () => void) => {
    const take = (name: string) => {
      close();
      choose(name);
    };
    const submit = (event: Event) => {
      event.preventDefault();
      if (shown.length) take(shown[0][0]);
    };
    return (
      <form onSubmit={submit}>
        <input
          aria-label="Name of a field"
          placeholder="Name of a field"
          autofocus
          value={typed}
          onInput={event => setTyped(event.currentTarget.value)}
        />
        {extract && !wanted && (
          <button type="button" class="choice" onClick={() => (close(), extract())}>
            <span>A word in the text …</span>
            <bdi>for lines without fields</bdi>
          </button>
        )}
        {shown.map(([name, sample]) => (
          <button key={name} type="button" class="choice" onClick={() => take(name)}>
            <span class="mono">{name}</span>
            <bdi>{sample}</bdi>
          </button>
        ))}
      </form>
    );
  };
  return (
    <Popover {...button} width={380} onOpen={() => (setTyped(""), onOpen?.())}>
      {panel}
    </Popover>
  );
}
