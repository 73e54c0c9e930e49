// Recent and saved queries. Only this browser stores them, and only their user gets them.

import { signal } from "@preact/signals";
import { store, stored } from "./storage";
import { asText } from "./words";

/** Queries, the latest first. Above `max`, the oldest is dropped. */
class Queries {
  readonly all = signal<readonly string[]>([]);

  constructor(
    readonly key: string,
    private readonly max: number,
  ) {
    this.load();
    // Other tabs change the list, too.
    addEventListener("storage", () => this.load());
  }

  add(query: string): void {
    this.store([query, ...this.all.value.filter(other => other !== query)].slice(0, this.max));
  }

  remove(query: string): void {
    this.store(this.all.value.filter(other => other !== query));
  }

  load(): void {
    const entries = JSON.parse(stored(this.key) ?? "[]") as (string | [question: string])[];
    // A bare string was stored in the grammar without stages.
    this.all.value = entries.map(entry => (typeof entry === "string" ? asText(entry) : String(entry)));
  }

  private store(queries: string[]): void {
    this.all.value = queries;
    store(this.key, JSON.stringify(queries.map(query => [query])));
  }
}

export const recent = new Queries("logmesh.queries", 30);
export const saved = new Queries("logmesh.saved", 500);

/** Forgets the recent queries of a user, and puts the saved ones aside until that user returns. */
export function handOver(from: string, to: string): void {
  store(`${saved.key}:${from}`, stored(saved.key));
  store(saved.key, stored(`${saved.key}:${to}`));
  store(recent.key, null);
  for (const list of [recent, saved]) list.load();
}
