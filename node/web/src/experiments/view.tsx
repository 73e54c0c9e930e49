// The view of an experiment: its form, the node's verdict and the outcomes. The page computes no statistics.

import type { ComponentChildren, VNode } from "preact";
import { useEffect, useLayoutEffect, useRef, useState } from "preact/hooks";
import { Link } from "../alerts/active";
import { cut } from "../alerts/parts";
import { count, plural, visible } from "../format";
import { gapsOf } from "../gaps";
import { markUsed } from "../more";
import { type Reply, tenant } from "../node";
import { go, place, placeOf } from "../search";
import { HOME } from "../send";
import { Command, shellWord } from "../shell";
import { describeBounds } from "../time";
import { sentence } from "../translation";
import { evaluate, type Report, type Variant } from "./api";
import { canRun, type Design, flagsOf, readDesign } from "./design";
import { Form, withLabels } from "./form";
import { Outcome, percent } from "./outcome";

const BLANK = readDesign(new URLSearchParams());

const run = (experiment: Design): void => void go({ view: "experiments", experiment });

export function Experiments(): VNode {
  const design = place.value.experiment ?? BLANK;
  return (
    <main class="experiments">
      <h1 class="sr">Experiments</h1>
      <Form design={design} run={run} />
      {canRun(design) ? <Result design={design} /> : <Introduction />}
    </main>
  );
}

const Introduction = (): VNode => (
  <section class="result introduction" aria-label="Introduction">
    <h2>Is the new variant better?</h2>
    <p>An experiment compares the variants of a model, a feature or a release. It needs two kinds of lines:</p>
    <dl>
      <dt>An exposure says that a unit, such as a user, saw a variant.</dt>
      <dd class="mono">event=seen user_id=42 version=v2</dd>
      <dt>An outcome says what this unit did later.</dt>
      <dd class="mono">event=purchase user_id=42 price=19.90</dd>
    </dl>
    <p>The examples in the form fit these lines. Each unit counts once, and you may look as often as you like.</p>
  </section>
);

function Result({ design }: { design: Design }): VNode {
  const section = useRef<HTMLElement>(null);
  const running = useRef<AbortController>(null);
  const [answer, setAnswer] = useState<{ design: Design; result: Reply<Report> | Error }>();
  useEffect(() => {
    const own = (running.current = new AbortController());
    const show = (result: Reply<Report> | Error) => own.signal.aborted || setAnswer({ design, result });
    markUsed("experiments");
    evaluate(design, own.signal).then(show, show);
    return () => own.abort();
  }, [design]);
  const result = answer?.design === design ? answer.result : null;
  // On a narrow screen, the result is below the form.
  useLayoutEffect(() => section.current!.scrollIntoView(), [design, result]);
  const stop = () => {
    running.current?.abort();
    setAnswer({ design, result: new Error("stopped") });
  };
  return (
    <section ref={section} class="result" aria-label="Result" tabIndex={0} aria-busy={!result}>
      <div role="status">
        {!result ? (
          <Bar kind="busy" text="Counting the units.">
            <button type="button" class="btn" onClick={stop}>
              Stop
            </button>
          </Bar>
        ) : result instanceof Error ? (
          <Bar kind="bad" text={sentence(withLabels(result.message) || "no answer")}>
            <button type="button" class="btn" onClick={() => run({ ...design })}>
              Try again
            </button>
          </Bar>
        ) : (
          <>
            <Completeness reply={result} />
            <Verdict report={result.data} />
          </>
        )}
      </div>
      {result && !(result instanceof Error) && <Details report={result.data} design={design} />}
    </section>
  );
}

const Bar = ({ kind, text, children }: { kind: string; text: string; children: ComponentChildren }): VNode => (
  <div class={`answer ${kind}`}>
    <p>
      <b>{text}</b>
    </p>
    {children}
  </div>
);

function Completeness({ reply }: { reply: Reply<Report> }): VNode {
  const causes = gapsOf(reply);
  return (
    <div class={`answer${causes.length ? " warn" : ""}`}>
      <p>
        {causes.length ? <b>Lines may be missing, so there is no verdict.</b> : "Complete."}{" "}
        {causes.map(sentence).join(" ")}
      </p>
    </div>
  );
}

const VERDICTS = { pass: "Pass", fail: "Fail", not_enough_data: "No verdict" };

const Verdict = ({ report: { verdict, summary, start, end } }: { report: Report }): VNode => (
  <div class={`verdict ${verdict}`}>
    <h2>{VERDICTS[verdict]}</h2>
    <p>{visible(withLabels(summary).replace(/^No verdict: (.)/, (_, first: string) => first.toUpperCase()))}</p>
    {start && end && <p class="dim">Covers {describeBounds({ start, end })}</p>}
  </div>
);

function Details({ report, design }: { report: Report; design: Design }): VNode {
  const { notes, variants, outcomes, method } = report;
  const flags = [...flagsOf(design), ["node", HOME.href.slice(0, -1)]];
  if (tenant.value) flags.push(["tenant", tenant.value]);
  // After a space, a value such as `-level:debug` would be read as a flag.
  const words = flags.map(([flag, value]) =>
    flag === "final" ? "--final" : `--${flag}${value[0] === "-" ? "=" : " "}${shellWord(value)}`,
  );
  return (
    <>
      {notes.length > 0 && (
        <ul class="notes" aria-label="Messages">
          {notes.map(({ text }, at) => (
            <li key={at}>{sentence(withLabels(text))}</li>
          ))}
        </ul>
      )}
      {variants.length > 0 && <Split report={report} design={design} />}
      {variants.length > 0 && outcomes.map((_, at) => <Outcome key={at} {...{ report, design, at }} />)}
      <footer>
        {variants.length > 1 && outcomes.length > 0 && (
          <p class="dim">
            The thick bar is the 95% interval, which holds for a single look. The thin line{" "}
            {report.final ? "corrects it for several variants" : "holds at any time, however often you look"}, and
            decides. Its method: {method}.
          </p>
        )}
        <Command text={`logmesh experiment ${words.join(" ")}`}>With --check, a script gets the verdict.</Command>
      </footer>
    </>
  );
}

function Split({ report, design }: { report: Report; design: Design }): VNode {
  const { split, variants, units, exposure } = report;
  const lines = { ...placeOf(new URLSearchParams({ query: exposure })), span: design.span };
  const all = variants.reduce((sum, { units }) => sum + units, 0);
  const p = split?.p_value ?? null;
  return (
    <section class="outcome" aria-label="Split">
      <header>
        <h2>Split</h2>
        <span>{plural(units, "unit")}</span>
        <span class={split && !split.matches ? "lacking" : "dim"}>
          {split && (split.matches ? "Matches the intended split" : "Does not match the intended split")}
          {p !== null && ` (p ${p < 0.001 ? "< 0.001" : `= ${+p.toPrecision(2)}`})`}
        </span>
        <Link to={lines} name="Lines of the exposure">
          Lines
        </Link>
      </header>
      <ul class="shares">
        {variants.map(variant => (
          <Share key={variant.name} variant={variant} share={variant.units / (all || 1)} />
        ))}
      </ul>
    </section>
  );
}

const Share = ({ variant: { name, units, intended_share }, share }: { variant: Variant; share: number }): VNode => (
  <li>
    <bdi class="mono">{cut(name, 80)}</bdi> <b>{count(units)}</b>{" "}
    <span class="dim">
      {percent(share)}
      {intended_share !== null && `, intended ${percent(intended_share)}`}
    </span>
  </li>
);
