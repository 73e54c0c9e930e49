// The dialogs of a dashboard: for a panel, and for its settings.

import type { VNode } from "preact";
import { useState } from "preact/hooks";
import { Select } from "../alerts/parts";
import { Dialog } from "../dialog";
import { length } from "../format";
import { may } from "../session";
import { parseLength, writeLength } from "../time";
import { type Content, type Dashboard, NAME_MAX } from "./api";
import { Field, finished, Form, PanelFields } from "./form";
import { type Frame, pauseOf, refreshesWith } from "./frame";

interface DialogProps<T> {
  title: string;
  first: T;
  submit: (changed: T) => Promise<unknown>;
  onClose: () => void;
}

const SAVE = (
  <button type="submit" class="btn go">
    Save
  </button>
);

export function PanelDialog({ title, first, frame, submit, onClose }: DialogProps<Content> & { frame: Frame }): VNode {
  // A title that was suggested names the measure and the query, so it must follow them.
  const untitled = { ...first, title: "" };
  const [draft, setDraft] = useState(finished(untitled).title === first.title ? untitled : first);
  return (
    <Dialog title={title} class="draft panel-form" onClose={onClose}>
      {close => (
        <Form submit={() => submit(finished(draft))} close={close} buttons={SAVE}>
          <PanelFields {...{ draft, setDraft, frame }} />
        </Form>
      )}
    </Dialog>
  );
}

const RANGES = [5, 15, 60, 360, 1440, 7 * 1440, 30 * 1440].map(minutes => minutes * 60e3);

export function SettingsDialog({
  title,
  first,
  submit,
  remove,
  onClose,
}: DialogProps<Dashboard> & { remove?: () => Promise<unknown> }): VNode {
  const [draft, setDraft] = useState(first);
  const change = (to: Partial<Dashboard>) => setDraft({ ...draft, ...to });
  const [since, pause] = [parseLength(draft.since ?? "") || RANGES[2], pauseOf(draft.refresh)];
  const ranges = [...new Set([...RANGES, since])].sort((a, b) => a - b).map(n => [n, `Last ${length(n)}`] as const);
  const buttons = (
    <>
      {SAVE}
      {remove && (
        <button type="submit" class="btn removes" value="remove" formNoValidate>
          Remove the dashboard
        </button>
      )}
    </>
  );
  const save = (button: string) => (button === "remove" ? remove!() : submit({ ...draft, name: draft.name.trim() }));
  return (
    <Dialog title={title} class="draft narrow panel-form" onClose={onClose}>
      {close => (
        <Form submit={save} close={close} buttons={buttons}>
          <div class="terms">
            <Field
              name="Name"
              required
              autofocus
              maxLength={NAME_MAX}
              value={draft.name}
              change={name => change({ name })}
            />
            <span>Opens with</span>
            <div class="line">
              <Select
                name="First range"
                value={since}
                options={ranges}
                choose={n => change({ since: writeLength(n) })}
              />
              <Select
                name="First refresh"
                value={pause}
                options={refreshesWith(pause)}
                choose={n => change({ refresh: n ? writeLength(n) : undefined })}
              />
            </div>
          </div>
          {may("admin") && (
            <div class="checks">
              <label>
                <input
                  type="checkbox"
                  checked={!!draft.shared}
                  onChange={event => change({ shared: event.currentTarget.checked })}
                />
                <span>
                  Share with readers whose tokens have selectors.{" "}
                  <span class="dim">
                    Each sees all titles and queries, but only its own lines. Only admins can then change it.
                  </span>
                </span>
              </label>
            </div>
          )}
        </Form>
      )}
    </Dialog>
  );
}
