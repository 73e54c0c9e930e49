// A saved dashboard while it is open. Each change is saved at once, and none overwrites that of someone else.

import { batch, signal } from "@preact/signals";
import { hasStatus } from "../send";
import { type Dashboard, readOne, save, type Saved } from "./api";

/** Milliseconds for which a change by a key waits for the next, so that the history has one version for all. */
const KEY_PAUSE = 600;

export class Stored {
  /** None until the node has answered, and if it has no such dashboard. */
  readonly saved = signal<Saved | null>(null);
  /** A change that is shown, but not saved yet. */
  readonly draft = signal<Dashboard | null>(null);
  /** Why the dashboard could not be read. */
  readonly unread = signal("");
  /** Why the last change has failed. */
  readonly refused = signal("");
  private last: Promise<unknown> = Promise.resolve();
  /** The change that waits for further keys, and what was shown before it. */
  private waiting: { dashboard: Dashboard; base?: Dashboard } | null = null;
  private timer = 0;

  constructor(private readonly id: string) {}

  /** Reads the changes of others, unless someone is changing the version that is shown. */
  load(): void {
    const isBusy = () => this.draft.value || (this.saved.value && document.querySelector("dialog[open], .tile.moving"));
    this.inTurn(async () => {
      const read = await readOne(this.id);
      this.unread.value = "";
      if (!isBusy() && read.version !== this.saved.value?.version) this.saved.value = read;
    }).catch(error => {
      this.unread.value = error.message;
      if (hasStatus(error, 403, 404)) this.saved.value = null;
    });
  }

  /** Shows a change, and saves it. If the node refuses it, the saved version returns. */
  show(dashboard: Dashboard, mayWait = false): void {
    this.waiting = { dashboard, base: this.waiting?.base ?? this.draft.value ?? this.saved.value!.dashboard };
    this.draft.value = dashboard;
    clearTimeout(this.timer);
    if (mayWait) this.timer = window.setTimeout(() => this.flush(), KEY_PAUSE);
    else this.flush();
  }

  /** Saves the change that waits for further keys. */
  flush(): void {
    const { dashboard, base } = this.waiting ?? {};
    this.waiting = null;
    if (!dashboard) return;
    this.attempt(old => save(dashboard, old, { base })).then(() => {
      if (this.draft.value === dashboard) this.draft.value = null;
    });
  }

  /** Sends a request that makes a new version, after all earlier ones. Throws if the node refuses it. */
  change(request: (base: Saved) => Promise<Saved>): Promise<void> {
    this.flush();
    return this.inTurn(async () => {
      const saved = await request(this.saved.value!);
      batch(() => {
        this.saved.value = saved;
        this.refused.value = "";
      });
    });
  }

  /** Like `change`, but shows why it has failed. Returns whether it has worked. */
  attempt(request: (base: Saved) => Promise<Saved>): Promise<boolean> {
    return this.change(request).then(
      () => true,
      error => {
        this.draft.value = this.waiting = null;
        this.refused.value = hasStatus(error, 400, 403, 404, 409) ? `nothing was changed: ${error.message}` : error.message;
        this.load();
        return false;
      },
    );
  }

  private inTurn(task: () => Promise<void>): Promise<void> {
    const done = this.last.then(task);
    this.last = done.catch(() => undefined);
    return done;
  }
}
