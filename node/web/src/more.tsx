// The menu "More". It has the features that few people need, until they are used in this browser.

import { signal } from "@preact/signals";
import type { VNode } from "preact";
import { Popover } from "./picker";
import { store, stored } from "./storage";

const RARE = ["experiments", "quality"] as const;
type Rare = (typeof RARE)[number];

const keyOf = (feature: Rare): string => `logmesh.used.${feature}`;

const unused = signal<string[]>(RARE.filter(feature => !stored(keyOf(feature))));

export function markUsed(feature: Rare): void {
  if (!unused.value.includes(feature)) return;
  unused.value = unused.value.filter(other => other !== feature);
  store(keyOf(feature), "true");
}

/** Returns whether an option is in the menu. The chosen one never is. */
export const isInMenu = (option: string, chosen: string): boolean => option !== chosen && unused.value.includes(option);

interface MoreProps<T> {
  /** All options with their names, also those that are in sight. */
  options: [T, string][];
  chosen: T;
  choose: (option: T) => void;
}

export function More<T extends string>({ options, chosen, choose }: MoreProps<T>): VNode | null {
  const listed = options.filter(([option]) => isInMenu(option, chosen));
  return listed.length ? (
    <Popover class="btn opens" label="More" width={160}>
      {close =>
        listed.map(([option, name]) => (
          <button key={option} type="button" class="choice" onClick={() => (close(), choose(option))}>
            {name}
          </button>
        ))
      }
    </Popover>
  ) : null;
}
