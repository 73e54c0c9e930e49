// The text field that narrows a list.

import type { ComponentChildren, VNode } from "preact";

interface FindBarProps {
  name: string;
  placeholder?: string;
  value: string;
  change: (value: string) => void;
  /** The controls beside the field. */
  children?: ComponentChildren;
}

export const FindBar = ({ name, placeholder = name, value, change, children }: FindBarProps): VNode => (
  <div class="find finder">
    <input
      type="search"
      placeholder={placeholder}
      aria-label={name}
      value={value}
      onInput={event => change(event.currentTarget.value)}
    />
    {children}
  </div>
);
