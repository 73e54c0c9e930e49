// Small icons. The button around an icon has its name.

import type { VNode } from "preact";

const PATHS = {
  close: "m4.5 4.5 7 7m0-7-7 7",
  column: "M2.5 3h11v10h-11zM6.2 3v10M9.8 3v10",
  copy: "M5.5 5.5h8v8h-8zM10.5 2.5h-8v8",
  find: "M7 2.5a4.5 4.5 0 1 0 0 9 4.5 4.5 0 0 0 0-9zm3.4 7.9 3.1 3.1",
  outside: "M6 4h6v6m0-6-8 8",
};

export const Icon = ({ name }: { name: keyof typeof PATHS }): VNode => (
  <svg class="i small" aria-hidden="true" viewBox="0 0 16 16">
    <path d={PATHS[name]} />
  </svg>
);
