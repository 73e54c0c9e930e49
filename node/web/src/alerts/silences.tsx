// Silences: the list, and the dialog that adds one. A silenced alert keeps its state, but causes no message.

import { signal } from "@preact/signals";
import type { VNode } from "preact";
import { useState } from "preact/hooks";
import { Dialog } from "../dialog";
import { moment, visible } from "../format";
import type { Labels } from "../lines";
import { quote } from "../logql";
import { caller, mayTry } from "../session";
import { writeLength } from "../time";
import { say } from "../toast";
import { addSilence, endSilence, type Silence } from "./api";
import { act, cut, lengths, Problem, refresh, Rows, Select } from "./parts";

/** The labels that the dialog offers; none while it is closed. */
const offered = signal<Labels | null>(null);
/** Matches all alerts. */
const ALL = '{alertname=~".+"}';

export const SilenceButton = ({ labels, name }: { labels: Labels; name: string }): VNode | null =>
  mayTry("alert") ? (
    <button type="button" class="btn" aria-label={`Silence ${name}`} onClick={() => (offered.value = labels)}>
      Silence
    </button>
  ) : null;

export function Silences({ silences }: { silences: Silence[] }): VNode {
  return (
    <section aria-label="Silences">
      <header>
        <h2>Silences</h2>
        {mayTry("alert") && (
          <button type="button" class="btn" onClick={() => (offered.value = {})}>
            Silence all alerts
          </button>
        )}
      </header>
      {!silences.length && <p class="note">No alert is silenced.</p>}
      <Rows items={silences}>
        {({ id, matchers, until, comment, author, selector, is_foreign }) => (
          <li key={id}>
            <div class="what">
              <bdi class="mono">{matchers === ALL ? "All alerts" : cut(matchers, 1000)}</bdi>
              <bdi class="dim">{cut([comment, author, selector && `only the rules of ${selector}`].filter(Boolean).join(" · "), 1000)}</bdi>
            </div>
            <span class="when">until {moment(Date.parse(until), 5)}</span>
            <span class="acts">
              {mayTry("alert") && !is_foreign && (
                <button
                  type="button"
                  class="btn"
                  aria-label={`End the silence of ${cut(matchers)}`}
                  onClick={() => act(endSilence(id), "The silence has ended")}
                >
                  End
                </button>
              )}
            </span>
          </li>
        )}
      </Rows>
    </section>
  );
}

export const SilenceDialog = (): VNode | null =>
  offered.value && (
    <Dialog title="Silence" class="draft narrow" onClose={() => (offered.value = null)}>
      {close => <Form labels={offered.value!} close={close} />}
    </Dialog>
  );

const DURATIONS = lengths(15, 60, 240, 720, 1440, 3 * 1440, 7 * 1440);

function Form({ labels, close }: { labels: Labels; close: () => void }): VNode {
  const [omitted, setOmitted] = useState<string[]>([]);
  const [duration, setDuration] = useState(3600e3);
  const [comment, setComment] = useState("");
  const [error, setError] = useState("");
  const pairs = Object.entries(labels).filter(([name]) => !omitted.includes(name));
  const submit = async (event: Event) => {
    event.preventDefault();
    const matchers = pairs.length ? `{${pairs.map(([name, value]) => `${name}=${quote(value)}`).join(", ")}}` : ALL;
    try {
      await addSilence(matchers, writeLength(duration), comment.trim());
    } catch (failure) {
      return setError((failure as Error).message);
    }
    close();
    say("Silenced");
    refresh();
  };
  const toggle = (name: string) =>
    setOmitted(omitted.includes(name) ? omitted.filter(other => other !== name) : [...omitted, name]);
  return (
    <form onSubmit={submit}>
      <p class="dim">
        Webhooks, Slack and ntfy will not get{" "}
        {pairs.length ? "the alerts with these labels" : <b class="lacking">any alert</b>} of{" "}
        {caller.value?.selector ? "your team’s rules" : "this tenant"}. The rules keep running, and an Alertmanager has silences of its own.
      </p>
      <div class="terms">
        {Object.keys(labels).length > 0 && <span>Labels</span>}
        <div class="checks mono" hidden={!Object.keys(labels).length}>
          {Object.entries(labels).map(([name, value]) => (
            <label key={name}>
              <input type="checkbox" checked={!omitted.includes(name)} onChange={() => toggle(name)} />
              <span>
                <span class="dim">{visible(name)}=</span>
                <bdi>{cut(value)}</bdi>
              </span>
            </label>
          ))}
        </div>
        <span>For</span>
        <div class="line">
          <Select name="Duration" value={duration} options={DURATIONS} choose={setDuration} />
        </div>
        <label for="silence-reason">Reason</label>
        <input
          id="silence-reason"
          autofocus
          autocomplete="off"
          maxLength={200}
          placeholder="Optional"
          value={comment}
          onInput={event => setComment(event.currentTarget.value)}
        />
      </div>
      <Problem text={error} />
      <div class="line last">
        <button type="submit" class="btn go">
          Add the silence
        </button>
      </div>
    </form>
  );
}
