// The nodes of the mesh, as the node that serves this page sees them.

import { computed, signal } from "@preact/signals";
import { getJson, type Member, nameOf } from "./node";

export const members = signal<readonly Member[]>([]);
/** Since when the node that serves this page has not answered; 0 if it answers. */
export const silentSince = signal(0);

/** Whether the node that serves this page is a forwarder. Its answers and its status tell. */
export const isForwarder = signal(false);

export const present = computed(() => members.value.filter(({ state }) => state !== "departed"));
export const self = computed(() => members.value.find(member => member.self));

export const isAnswering = ({ state }: Member): boolean => state === "live" || state === "leaving";

/** Lists the names of the first nodes, and counts the others. */
export function namesOf(nodes: readonly Member[], most = 3): string {
  const names = nodes.map(nameOf).sort();
  return names.slice(0, most).join(", ") + (names.length > most ? ` and ${names.length - most} more` : "");
}

const PAUSE = 1500;
/** The facts that are kept up to date. The others change all the time, and would cause the page to be drawn again. */
const SHOWN: (keyof Member)[] = ["node", "name", "state", "self", "disk", "version"];

/** Asks for the members again and again while the page is visible. Tells `seen` whether a node has left or returned. */
export function watchMembers(seen: (isChanged: boolean) => void): void {
  let before = "";
  const look = async (): Promise<void> => {
    if (!document.hidden) {
      try {
        const found = await getJson<Member[]>("logmesh/v1/members", AbortSignal.timeout(5000));
        if (JSON.stringify(found, SHOWN) !== JSON.stringify(members.value, SHOWN)) members.value = found;
        const now = members.value.map(({ node, state }) => node + state).join();
        const isChanged = !!before && (now !== before || silentSince.value > 0);
        before = now;
        silentSince.value = 0;
        seen(isChanged);
      } catch {
        silentSince.value ||= Date.now();
      }
    }
    setTimeout(look, PAUSE);
  };
  look();
}
