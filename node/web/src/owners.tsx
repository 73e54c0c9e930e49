// Marks the objects that `logmesh apply` manages, and warns that it takes back their changes.

import { signal } from "@preact/signals";
import type { VNode } from "preact";
import { useEffect } from "preact/hooks";
import { getJson, tenant } from "./node";
import type { SharedObject } from "./openapi";
import { caller } from "./session";

/** Names an object by its id, or by its name. The scope of a group is its namespace, and that of a view its team. */
type Which = { kind: "group" | "dashboard" | "view" | "field" | "rule" } & (
  | { id: string }
  | { name: string; scope?: string | null }
);

/** The owners, by both names of each object. */
const owners = signal(new Map<string, string | null>());
/** Milliseconds after which a new mark reads the list again. */
const PAUSE = 3000;

let last = { reader: "", at: 0 };

function refresh(reader: string): void {
  if (reader !== last.reader) owners.value = new Map();
  else if (Date.now() - last.at < PAUSE) return;
  last = { reader, at: Date.now() };
  const entries = ({ key: { kind, scope, name }, id, owner }: SharedObject) =>
    [`${kind}\n${id}`, `${kind}\n${scope}\n${name}`].map(key => [key, owner] as const);
  getJson<SharedObject[]>("logmesh/v1/objects/owners").then(
    all => reader === last.reader && (owners.value = new Map(all.flatMap(entries))),
    () => undefined,
  );
}

function useOwner(which: Which): string | null {
  const reader = JSON.stringify([tenant.value, caller.value]);
  useEffect(() => refresh(reader), [reader]);
  return owners.value.get(`${which.kind}\n${"id" in which ? which.id : `${which.scope ?? ""}\n${which.name}`}`) ?? null;
}

const ADVICE = "Make changes there: the next “logmesh apply” takes back those made here.";

export function OwnerMark(which: Which): VNode | null {
  const owner = useOwner(which);
  return owner === null ? null : (
    <span class="owner-mark" title={`Managed by the files “${owner}”. ${ADVICE}`}>
      from files
    </span>
  );
}

export function OwnerWarning(which: Which): VNode | null {
  const owner = useOwner(which);
  return owner === null ? null : (
    <p class="owner-warning" role="note">
      <b>Managed by the files “{owner}”.</b> {ADVICE}
    </p>
  );
}
