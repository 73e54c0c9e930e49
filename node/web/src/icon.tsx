// Small icons. The button around an icon has its name.

import type { VNode } from "preact";

const PATHS = {
  close: "m4.5 4.5 7 7m0-7-7 7",
  column: "M2.5 3h11v10h-11zM6.2 3v10M9.8 3v10",
  copy: "M5.5 5.5h8v8h-8zM10.5 2.5h-8v8",
  find: "M7 2.5a4.5 4.5 0 1 0 0 9 4.5 4.5 0 0 0 0-9zm3.4 7.9 3.1 3.1",
  grip: "M6 4h0m4 0h0M6 8h0m4 0h0M6 12h0m4 0h0",
  more: "M3.5 8h0M8 8h0m4.5 0h0",
  outside: "M6 4h6v6m0-6-8 8",
  panels: "M2.75 3.25h10.5v9.5H2.75zM7 3.25v9.5M7 8h6.25",
  refresh: "M13 8a5 5 0 1 1-1.6-3.7M12 2v2.8H9.2",
};

export const Icon = ({ name, isLarge }: { name: keyof typeof PATHS; isLarge?: boolean }): VNode => (
  <svg class={isLarge ? "i" : "i small"} aria-hidden="true" viewBox="0 0 16 16">
    <path d={PATHS[name]} />
  </svg>
);
