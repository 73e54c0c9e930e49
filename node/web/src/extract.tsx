// Makes a field of a word in plain text, so that lines can be grouped by it. The page writes the stage `regexp`,
// or saves its expression for the tenant.

import { signal } from "@preact/signals";
import { Fragment, type VNode } from "preact";
import { useMemo, useState } from "preact/hooks";
import { outlineAbout } from "./analysis";
import { type Capture, capturesOf, expressionOf, linesOf, nameFor, TEXT_MAX, type Word, wordsOf } from "./captures";
import { outline, stagesFor } from "./controls";
import { Dialog } from "./dialog";
import { fields } from "./fieldlist";
import { ID_NAME, LISTED_MAX } from "./fields";
import { refine } from "./filter";
import { count, plural, visible } from "./format";
import type { Line } from "./lines";
import { quote, withParser, withStage } from "./logql";
import { change } from "./node";
import { BY_MAX, isName } from "./question";
import { readSaved } from "./saved";
import { FIELDS } from "./savedlist";
import { lines, place } from "./search";
import { hasStatus } from "./send";
import { caller, may, mayTry } from "./session";
import { sentence } from "./translation";
import { offerUndo } from "./versions";

/** The line in the dialog; none while it is closed. */
const example = signal<Line | null>(null);

/** Opens the dialog in which a word of this line is chosen. */
export const chooseWord = (line: Line): void => void (example.value = line);

export const Extract = (): VNode | null => example.value && <Chooser line={example.value} />;

/** Most lines on which the expressions are tried, most expressions that are offered, and most values of each. */
const SHOWN = { lines: 400, captures: 4, values: 6 };

function Chooser({ line }: { line: Line }): VNode {
  const [word, setWord] = useState<Word | null>(null);
  return (
    <Dialog title="Group by a word" class="extract" onClose={() => (example.value = null)}>
      {close => (
        <>
          <p class="dim">Click the word that differs from line to line, such as a user, an address or a duration.</p>
          <Words text={line.text} chosen={word} choose={setWord} />
          {word && <Captures key={word.at} line={line} word={word} close={close} />}
        </>
      )}
    </Dialog>
  );
}

function Words({ text, chosen, choose }: { text: string; chosen: Word | null; choose: (word: Word) => void }): VNode {
  const words = useMemo(() => wordsOf(text), [text]);
  const ends = [0, ...words.map(({ at, text }) => at + text.length)];
  const onKeyDown = ({ key, target }: KeyboardEvent) => {
    const button = target as Element;
    const next = { ArrowLeft: button.previousElementSibling, ArrowRight: button.nextElementSibling }[key];
    (next as HTMLElement | null)?.focus();
  };
  return (
    <p class="words mono" role="toolbar" aria-label="Words of the line" dir="ltr" onKeyDown={onKeyDown}>
      {words.map((word, at) => (
        <Fragment key={word.at}>
          {visible(text.slice(ends[at], word.at))}
          <button
            type="button"
            autofocus={!at}
            tabIndex={word === (chosen ?? words[0]) ? 0 : -1}
            aria-pressed={word === chosen}
            onClick={() => choose(word)}
          >
            {visible(word.text)}
          </button>
        </Fragment>
      ))}
      {visible(text.slice(ends.at(-1), TEXT_MAX))}
      {text.length > TEXT_MAX && "…"}
    </p>
  );
}

function Captures({ line, word, close }: { line: Line; word: Word; close: () => void }): VNode {
  const sample = useMemo(() => sampleAround(line), [line]);
  const captures = useMemo(() => capturesOf(line.text, word, sample).slice(0, SHOWN.captures), [word]);
  const [typed, setTyped] = useState(() => unused(nameFor(line.text, word)));
  const name = typed.trim().replace(/\W/g, "_");
  const isValid = isName(name) && !name.startsWith("__") && unused(name) === name;
  const [isSaved, setSaved] = useState(false);
  const [selector, setSelector] = useState(`{service_name=${quote(line.labels.service_name ?? "")}}`);
  const [team, setTeam] = useState("");
  const [error, setError] = useState("");
  /** The expression that was not saved, because a field has the name. */
  const [refused, setRefused] = useState<{ capture: Capture; name: string } | null>(null);
  const take = async (capture: Capture, mayReplace = false) => {
    const field = { name, selector, team: team.trim(), expression: expressionOf(capture, name), version: mayReplace ? undefined : "" };
    try {
      if (isSaved) await change("POST", "field", field).then(readSaved);
      if (isSaved) void offerUndo(FIELDS, name, "The field is saved");
    } catch (error) {
      setRefused(hasStatus(error, 409) ? { capture, name } : null);
      return setError(hasStatus(error, 409) ? "a saved field has this name; choose another, or replace it" : (error as Error).message);
    }
    close();
    group(capture, name, isSaved);
  };
  if (!captures.length) return <p role="alert">The text around this word does not tell it from others. Try another.</p>;
  return (
    <>
      <p class="named">
        <label>
          Name of the new field
          <input class="mono" value={typed} onInput={event => setTyped(event.currentTarget.value)} />
        </label>
        {!isValid && <span role="alert">{isName(name) ? "This name is taken." : "Begin with a letter."}</span>}
      </p>
      {mayTry("save") && (
        <p class="named">
          <label>
            <input type="checkbox" checked={isSaved} onChange={event => setSaved(event.currentTarget.checked)} />
            Save it for everyone{isSaved && ", in the streams"}
          </label>
          {isSaved && (
            <input
              class="mono selector"
              aria-label="Streams that have the field"
              value={selector}
              onInput={event => setSelector(event.currentTarget.value)}
            />
          )}
          {isSaved && caller.value && may("admin") && (
            <input
              class="mono selector"
              aria-label="Team that gets the field"
              placeholder='for a team, such as {team="cart"}'
              value={team}
              onInput={event => setTeam(event.currentTarget.value)}
            />
          )}
          {error && <span role="alert">{sentence(error)}</span>}
          {refused?.name === name && (
            <button type="button" class="btn box" onClick={() => take(refused.capture, true)}>
              Replace it for all
            </button>
          )}
        </p>
      )}
      <p class="dim">
        Choose how to find it. The preview is from {plural(sample.length, "line")}; the answer is from all.
      </p>
      {captures.map((capture, at) => (
        <button key={at} type="button" class="capture" disabled={!isValid} onClick={() => take(capture)}>
          <Preview capture={capture} name={name} />
        </button>
      ))}
    </>
  );
}

function Preview({ capture, name }: { capture: Capture; name: string }): VNode {
  const { around, values } = capture;
  const sorted = [...values].sort((a, b) => b[1] - a[1]);
  const some = sorted.slice(0, SHOWN.values).map(([value]) => visible(value.slice(0, 60)));
  return (
    <>
      <bdi class={around ? "mono" : ""} dir="ltr">
        {around && visible(around[0]).trimStart()}
        <b class="mono">{name}</b>
        {around ? visible(around[1]) : " at the same place in the line"}
      </bdi>
      <span class="dim">
        {plural(linesOf(capture), "line")}, {count(values.size)} different
      </span>
      <bdi class="mono dim">{some.join(", ") + (values.size > some.length ? ", …" : "")}</bdi>
    </>
  );
}

/** Returns the texts of the lines that are nearest to this one. */
function sampleAround(line: Line): string[] {
  const rows = lines.value?.rows.value ?? [];
  const from = Math.max(0, Math.min(rows.indexOf(line) - SHOWN.lines / 2, rows.length - SHOWN.lines));
  return rows.slice(from, from + SHOWN.lines).map(({ text }) => text);
}

/** The names of the level, and those that a filter would read as a stage. */
const RESERVED = ["level", "detected_level", "json", "logfmt", "unpack", "decolorize"];

/** Returns the name, with a number if a field has it. */
function unused(wanted: string): string {
  const taken = new Set([...RESERVED, ...fields.value.map(({ name }) => name)]);
  let name = wanted;
  for (let n = 2; taken.has(name); n++) name = `${wanted}_${n}`;
  return name;
}

/** Asks the question about the new field. Unless it is saved, the search gets its stage. */
function group(capture: Capture, name: string, isSaved: boolean): void {
  const { values } = capture;
  // The node has not seen this field yet. This only chooses the first question about it.
  const areAmounts = [...values.keys()].every(value => /^-?\d+(\.\d+)?\D{0,3}$/.test(value));
  const isMeasured = areAmounts && values.size > LISTED_MAX && !ID_NAME.test(name);
  const { query, tab } = place.value;
  const asked = outlineAbout({ name, unit: isMeasured ? "number" : null });
  if (tab === "chart" && !isMeasured) asked.by = [...new Set([...(outline.value?.by ?? []), name])].slice(-BY_MAX);
  // The page adds no parser to a query that has one, so the other fields need theirs first.
  const parser = fields.value.some(({ parser }) => parser) ? "fields" : null;
  const stage = `| regexp ${quote(expressionOf(capture, name))}`;
  refine({ query: isSaved ? query : withStage(withParser(query, parser), stage), tab: "chart", stages: stagesFor(asked), compare: false });
}
