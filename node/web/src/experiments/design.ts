// The design of an experiment: as the address holds it, as the node expects it, and as a command.

import { parseSpanIn, type Span, writeSpan } from "../time";

/** The keys are the parameters of `/logmesh/v1/experiment`. An empty text stands for the node's default. */
export interface Design extends Record<(typeof TEXTS)[number], string> {
  /** The goal, then the guardrails. */
  outcomes: Outcome[];
  span: Span;
}

export type Outcome = Record<(typeof OF_OUTCOME)[number], string>;

const TEXTS = ["key", "exposure", "unit", "variant", "by", "control", "split", "final"] as const;
const OF_OUTCOME = ["outcome", "value", "per_unit", "better", "tolerance", "outcome_unit", "if_empty"] as const;

/** The node's limit and its default. */
export const OUTCOMES_MAX = 8;
const DEFAULT_SPAN: Span = { since: 14 * 86400e3 };

const outcomeAt = (params: URLSearchParams, at: number): Outcome =>
  Object.fromEntries(OF_OUTCOME.map(name => [name, params.getAll(name)[at] ?? ""])) as Outcome;

/** Most guardrails count errors or time, so less is better. */
export const newGuardrail = (): Outcome => outcomeAt(new URLSearchParams({ better: "lower" }), 0);

export function readDesign(params: URLSearchParams): Design {
  const texts = Object.fromEntries(TEXTS.map(name => [name, params.get(name) ?? ""]));
  const length = Math.max(1, params.getAll("outcome").length);
  return {
    ...(texts as Record<(typeof TEXTS)[number], string>),
    final: params.get("final") === "true" ? "true" : "",
    outcomes: Array.from({ length }, (_, at) => outcomeAt(params, at)),
    span: parseSpanIn(params) ?? DEFAULT_SPAN,
  };
}

const filled = ({ outcomes }: Design): Outcome[] => outcomes.filter(({ outcome }) => outcome.trim());

/** The n-th `value` belongs to the n-th `outcome`, so empty ones are kept before the last that is set. */
export function writeDesign(design: Design, params = new URLSearchParams()): URLSearchParams {
  for (const name of TEXTS) if (design[name].trim()) params.set(name, design[name].trim());
  filled(design).forEach((outcome, at, all) => {
    for (const name of OF_OUTCOME)
      if (all.slice(at).some(other => other[name].trim())) params.append(name, outcome[name].trim());
  });
  writeSpan(design.span, params);
  return params;
}

/** Returns whether the design says who saw which variant. */
export const canRun = ({ key, exposure, unit, variant }: Design): boolean =>
  !!key.trim() || [exposure, unit, variant].every(text => text.trim());

/** Returns the flags of `logmesh experiment` with their values. */
export function flagsOf(design: Design): [flag: string, value: string][] {
  const range = new URLSearchParams();
  writeSpan(design.span, range);
  const flags: [string, string][] = [
    ...TEXTS.map((name): [string, string] => [name, design[name]]),
    ...filled(design).flatMap(one => OF_OUTCOME.map((name): [string, string] => [name, one[name]])),
    ...[...range].map(([name, value]): [string, string] => [{ start: "from", end: "to" }[name] ?? name, value]),
  ];
  return flags.map(([name, value]): [string, string] => [name.replace("_", "-"), value.trim()]).filter(([, v]) => v);
}
