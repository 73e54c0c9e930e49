// Recent and saved queries. Only this browser stores them.

import { signal } from "@preact/signals";

/** Queries, the latest first. Above `max`, the oldest is dropped. */
class Queries {
  readonly all = signal<readonly string[]>([]);

  constructor(
    private readonly key: string,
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

  private load(): void {
    try {
      this.all.value = JSON.parse(localStorage.getItem(this.key) ?? "[]").map(String);
    } catch {
      // Without storage, the list begins empty.
    }
  }

  private store(queries: string[]): void {
    this.all.value = queries;
    try {
      localStorage.setItem(this.key, JSON.stringify(queries));
    } catch {
      // The list lasts until the page is closed.
    }
  }
}

export const recent = new Queries("logmesh.queries", 30);
export const saved = new Queries("logmesh.saved", 500);
