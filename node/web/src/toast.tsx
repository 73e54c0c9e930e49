// Short messages at the bottom of the page.

import { signal } from "@preact/signals";
import type { VNode } from "preact";

const message = signal("");
let timer = 0;

let takeBack: (() => void) | undefined;

export function say(text: string, milliseconds = 2000, undo?: () => void): void {
  [takeBack, message.value] = [undo, text];
  clearTimeout(timer);
  timer = window.setTimeout(() => (message.value = ""), milliseconds);
}

export async function copy(text: string, what: string): Promise<void> {
  try {
    await navigator.clipboard.writeText(text);
  } catch {
    // Over plain HTTP, browsers allow only the older way.
    const field = document.createElement("textarea");
    field.value = text;
    document.body.append(field);
    const focused = document.activeElement as HTMLElement | null;
    field.select();
    document.execCommand("copy");
    field.remove();
    focused?.focus();
  }
  say(`${what} copied`);
}

export const Toast = (): VNode => (
  <div class="toast" role="status" hidden={!message.value}>
    {message.value}
    <button type="button" hidden={!takeBack} onClick={() => ((message.value = ""), takeBack!())}>
      Undo
    </button>
  </div>
);
