// The versions of shared things: their history, their undo, and the notice of a change that another has replaced unknowingly.

import { signal } from "@preact/signals";
import type { VNode } from "preact";
import { changes, cut, Problem, refresh, Rows } from "./alerts/parts";
import { usePolled } from "./asked";
import { Form } from "./dashboards/form";
import { Dialog } from "./dialog";
import { moment } from "./format";
import { change, getJson } from "./node";
import type * as api from "./openapi";
import { say } from "./toast";
import { sentence } from "./translation";

export type Version = Omit<api.Answers["GET versions"][number], "dashboard">;

/** A kind other than dashboards, and the function that shows its things anew. */
export interface Shelf {
  kind: "view" | "field" | "group";
  update: () => unknown;
}

/** Milliseconds between two readings of a history, and for which a message offers an undo. */
const [PAUSE, OFFERED] = [10e3, 8000];

const readVersions = ({ kind }: Shelf, signal?: AbortSignal): Promise<Version[]> =>
  getJson(`logmesh/v1/versions?kind=${kind}`, signal);

const undo = ({ kind, update }: Shelf, params: Record<string, string>): Promise<unknown> =>
  change("POST", kind === "group" ? "alerts/undo" : "versions/undo", params).then(update).finally(refresh);

/** Says that the thing with this name has changed, and offers to take that back. */
export async function offerUndo(shelf: Shelf, name: string, text: string): Promise<void> {
  const own = (await readVersions(shelf).catch(() => [])).at(0);
  if (own?.name !== name || own.change === "created") return say(text);
  const takeBack = () => undo(shelf, { id: own.id, of: own.version }).then(() => say("Undone"), fail);
  say(text, OFFERED, () => void takeBack());
}

const fail = (error: Error): void => say(sentence(error.message), OFFERED);

interface HistoryProps {
  read: (signal: AbortSignal) => Promise<Version[]>;
  /** `present` is the version that the user has seen as the present one. */
  restore: (version: Version, present: string) => Promise<unknown>;
  onClose: () => void;
}

export function HistoryDialog({ read, restore, onClose }: HistoryProps): VNode {
  const { data = [], error } = usePolled(read, PAUSE, changes.value);
  const entry = ({ id, kind, name, version, change, author, saved, removed, editable }: Version): VNode => {
    const own = data.filter(other => other.id === id);
    const facts = [saved && moment(Date.parse(saved)), author, own.some(({ lost }) => lost?.includes(version)) && "lost"];
    return (
      <li key={id + version}>
        <div class="what">
          <bdi>{kind ? `${cut(name)}: ${change}` : sentence(change || "saved")}</bdi>
          <span class="dim">{cut(facts.filter(Boolean).join(" · "))}</span>
        </div>
        {version === own[0].version ? (
          <span class="dim">Present</span>
        ) : (
          <button type="submit" class="btn box" value={id + version} hidden={removed || !editable}>
            Restore
          </button>
        )}
      </li>
    );
  };
  const submit = (chosen: string) => {
    const old = data.find(it => it.id + it.version === chosen)!;
    return restore(old, data.find(({ id }) => id === old.id)!.version).finally(refresh);
  };
  return (
    <Dialog title="History" class="draft narrow versions" onClose={onClose}>
      {close => (
        <Form submit={submit} close={close} buttons={null}>
          <Rows items={data}>{entry}</Rows>
          <Problem text={error} />
        </Form>
      )}
    </Dialog>
  );
}

/** The notice for the latest version of a thing, if that has replaced a change. `restore` gets the id of a version. */
export const Lost = ({ latest, restore }: { latest: Version; restore: (to: string) => unknown }): VNode | null =>
  latest.lost?.length && latest.editable ? (
    <p class="owner-warning lost" role="alert">
      <b>“{cut(latest.name)}” was changed on two nodes at once,</b> and lacks a change. History has both versions.{" "}
      <button type="button" class="btn box" onClick={() => restore(latest.lost![0])}>
        Restore the lost version
      </button>{" "}
      <button type="button" class="btn box" onClick={() => restore(latest.version)}>
        Keep this one
      </button>
    </p>
  ) : null;

const opened = signal<Shelf | null>(null);

export function ShelfHistory(): VNode | null {
  const shelf = opened.value;
  const restore = ({ id, version: to }: Version, version: string) => undo(shelf!, { id, to, version });
  return shelf && <HistoryDialog read={signal => readVersions(shelf, signal)} restore={restore} onClose={() => (opened.value = null)} />;
}

/** The lost versions of a kind, and the button for its history. It reads them again when `shown` changes. */
export function Changes({ shelf, shown }: { shelf: Shelf; shown: unknown }): VNode | null {
  const { data = [] } = usePolled(signal => readVersions(shelf, signal), PAUSE, shown);
  const latest = new Map(data.map(it => [it.id, it] as const).reverse());
  return data.length ? (
    <div class="changes">
      {[...latest].map(([id, one]) => (
        <Lost key={id} latest={one} restore={to => undo(shelf, { id, to, version: one.version }).catch(fail)} />
      ))}
      <button type="button" class="btn" onClick={() => (opened.value = shelf)}>
        Earlier versions
      </button>
    </div>
  ) : null;
}
