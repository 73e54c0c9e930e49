// The rules that drop and sample lines: the dialog with the preview of a new one, their list, and the undo.

import type { VNode } from "preact";
import { useState } from "preact/hooks";
import { cut, Problem, Select } from "../alerts/parts";
import { useAsked, usePolled } from "../asked";
import { Dialog } from "../dialog";
import { count, plural, share as percent, visible } from "../format";
import { change, getJson } from "../node";
import { OwnerWarning } from "../owners";
import { Confirm } from "../picker";
import { may } from "../session";
import { adminFlags, Command, shellWord } from "../shell";
import { sentence } from "../translation";
import { announce, changed, type Effect, type ListedRule, post, type Share } from "./api";

/** The lines for which a rule is drafted. `oneIn` is 0 for a rule that drops them all. */
export interface Draft {
  share: Share;
  tenant: string;
  oneIn: number;
}

const SERIOUS = "warn|error|critical|fatal";
const RATES = [2, 5, 10, 100, 1000].map((n): [number, string] => [n, `1 in ${count(n)} lines`]);
/** Milliseconds between two requests for the rules. */
const PAUSE = 5000;
/** Milliseconds without a change of the form before the preview is asked for. */
const TYPING = 150;

/** Returns a name that tells the service, and differs for its patterns. */
function nameFor({ name, service, selector, filter }: Share): string {
  const hash = [...(selector + filter)].reduce((sum, letter) => (31 * sum + letter.charCodeAt(0)) % 36 ** 4, 0);
  return `${(service ?? name).replace(/[^\w.-]+/g, "-").slice(0, 40)}-${hash.toString(36)}`;
}

export function RuleDialog({ draft, onClose }: { draft: Draft; onClose: () => void }): VNode {
  const { share, tenant } = draft;
  const [name, setName] = useState(nameFor(share));
  const [oneIn, setOneIn] = useState(draft.oneIn);
  const [spares, setSpares] = useState(!!share.service && !SERIOUS.split("|").includes(share.level ?? ""));
  const [failure, setFailure] = useState("");
  const filter = share.filter + (spares ? ` | detected_level!~"${SERIOUS}"` : "");
  const { selector } = share;
  const rule = { name, action: oneIn ? "sample" : "drop", one_in: oneIn || undefined, tenant, selector, filter };
  const preview = async (signal: AbortSignal): Promise<Effect | null> => (may("admin") ? (await post("preview/rules", rule, signal)).json() : null);
  const { data: effect, error } = useAsked(preview, JSON.stringify(rule), TYPING);
  const flags = Object.entries({ tenant, selector, filter }).map(([flag, text]) => `--${flag} ${shellWord(text)}`);
  const command = ["logmesh rules add", shellWord(name), oneIn ? `--sample ${oneIn}` : "--drop", ...flags].join(" ") + adminFlags();
  const apply = async (close: () => void) => {
    await post("rules", rule);
    await announce(name, `Rule ${name} now ${oneIn ? "samples" : "drops"} new lines. Stored ones stay.`);
    close();
  };
  return (
    <Dialog title={oneIn ? "Keep a sample" : "Drop these lines"} class="draft reducing" onClose={onClose}>
      {close => (
        <>
          <div class="searched mono">{cut(`${selector} ${share.filter}`, 600)}</div>
          <div class="terms">
            <span>Keep</span>
            <div class="line">
              <Select name="Keep" value={oneIn} options={[...RATES, [0, "no line"]]} choose={setOneIn} />
              {share.service && (
                <div class="checks">
                  <label>
                    <input type="checkbox" checked={spares} onChange={() => setSpares(!spares)} />
                    {oneIn ? "and" : "except"} all warnings and errors
                  </label>
                </div>
              )}
            </div>
            <label for="rule-name">Name</label>
            <input id="rule-name" value={name} onInput={event => setName(event.currentTarget.value)} />
          </div>
          <div class="preview" role="status" aria-busy={may("admin") && !effect && !error}>
            {may("admin") ? <Preview effect={effect} error={error} /> : "Trying or adding a rule needs the right “admin”."}
          </div>
          <Command text={command}>{""}</Command>
          <Problem text={failure} />
          {may("admin") && (
            <div class="line last">
              <button
                type="button"
                class="btn go"
                disabled={!effect}
                onClick={() => apply(close).catch(error => setFailure(error.message))}
              >
                Apply on all nodes
              </button>
            </div>
          )}
        </>
      )}
    </Dialog>
  );
}

function Preview({ effect, error }: { effect?: Effect | null; error?: string }): VNode {
  if (!effect) return error ? <Problem text={error} /> : <b>Trying the rule on recent lines …</b>;
  const { impact, notes, warnings } = effect;
  const found = impact?.tenants[0];
  const basis = found?.sampled ? `, judging by the newest ${count(found.sampled)}` : "";
  return (
    <>
      <b>
        {!impact
          ? "This rule exists already."
          : !found
            ? `No ${impact.scope} were found.`
            : `${basis && "About "}${count(found.affected)} of ${count(found.records)} ${impact.scope} ` +
              `(${percent(found.affected, found.records)}) ${impact.outcome}${basis}.`}
      </b>
      <ul class="mono dim">
        {found?.examples.map((line, at) => (
          <li key={at}>{visible(line)}</li>
        ))}
      </ul>
      <p>{notes.map(sentence).join(" ")}</p>
      {warnings.length > 0 && <p class="lacking">{warnings.map(sentence).join(" ")}</p>}
    </>
  );
}

const fail = (error: Error): void => void (changed.value = { text: sentence(error.message) });

/** The last change, with its undo. */
export function Changed(): VNode | null {
  if (!changed.value) return null;
  const { text, id } = changed.value;
  const undone = () => (changed.value = { text: "Undone. Lines that a rule has dropped do not return." });
  return (
    <div class="answer busy changed" role="status">
      <p>
        <b>{visible(text)}</b>
      </p>
      {id && (
        <button type="button" class="btn box" onClick={() => post("undo", { id }).then(undone, fail)}>
          Undo
        </button>
      )}
    </div>
  );
}

export function Rules(): VNode | null {
  const { data, error } = usePolled(signal => getJson<ListedRule[]>("logmesh/v1/rules", signal), PAUSE, changed.value);
  const rules = data?.filter(({ rule }) => rule.action !== "redact") ?? [];
  const remove = (name: string) =>
    change("DELETE", "rules", { name }).then(() => announce(name, `Rule ${name} is removed.`), fail);
  if (!rules.length) return <Problem text={error} />;
  return (
    <section aria-label="Rules">
      <h2>Rules that drop or sample</h2>
      <Problem text={error} />
      <ul class="entries">
        {rules.map(({ name, rule: { action, one_in, tenant, selector, words, filter, regex, preset }, ...effect }) => (
          <li key={name}>
            <div class="what">
              <span>
                <b>{visible(name)}</b> {one_in ? `keeps 1 in ${count(one_in)}` : `${action}s lines`} of{" "}
                {tenant ? `tenant ${tenant}` : "all tenants"}
              </span>
              <bdi class="mono dim">{cut([selector, words ?? filter, regex ?? preset].join(" "))}</bdi>
              <OwnerWarning kind="rule" name={name} />
            </div>
            <span class={`when${effect.idle_days ? " lacking" : ""}`}>
              {effect.idle_days
                ? `has matched nothing for ${effect.idle_days} days`
                : `${plural(effect.records, "line")} dropped by this node and its forwarders since its start`}
            </span>
            <Confirm label="Remove" name={name} answer="Remove for all" run={() => remove(name)} />
          </li>
        ))}
      </ul>
    </section>
  );
}
