// The panel that lists the saved fields, and removes them.

import type { VNode } from "preact";
import { useState } from "preact/hooks";
import { plural, visible } from "./format";
import { change } from "./node";
import { OwnerMark, OwnerWarning } from "./owners";
import { Confirm, Popover } from "./picker";
import { readSaved, saved, type SavedField } from "./saved";
import { run } from "./search";
import { mayTry } from "./session";
import { say } from "./toast";
import { Changes, offerUndo } from "./versions";

const fail = (error: Error): void => say(error.message);

export const FIELDS = { kind: "field", update: () => readSaved().then(run) } as const;

export function SavedList(): VNode | null {
  const [isOpened, setOpened] = useState(false);
  if (!saved.value.length) return null;
  const label = plural(saved.value.length, "saved field");
  return (
    <Popover class="btn opens saved-fields" label={label} width={480} onOpen={() => (setOpened(true), readSaved().catch(fail))}>
      {() => (
        <div class="views">
          <ul>
            {saved.value.map(field => (
              <Entry key={field.id} field={field} />
            ))}
          </ul>
          {isOpened && <Changes shelf={FIELDS} shown={saved.value} />}
        </div>
      )}
    </Popover>
  );
}

function Entry({ field: { id, name, selector, expression, author, saved: version } }: { field: SavedField }): VNode {
  const remove = async () => {
    await change("DELETE", "field", { id, version }).finally(FIELDS.update);
    await offerUndo(FIELDS, name, "The field is removed");
  };
  return (
    <li>
      <p class="definition">
        <span>
          <b class="mono">{name}</b> <span class="dim">for</span>{" "}
          <span class="mono">{selector === "{}" ? "all streams" : visible(selector)}</span>
          {author && <span class="dim"> · {visible(author)}</span>}
        </span>
        <code class="dim">{visible(expression)}</code>
      </p>
      <OwnerMark kind="field" id={id} />
      {mayTry("save") && (
        <Confirm label="✕" name={name} answer="Remove for all" run={() => remove().catch(fail)}>
          <OwnerWarning kind="field" id={id} />
        </Confirm>
      )}
    </li>
  );
}
