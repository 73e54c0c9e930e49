// Asks for the quality of a model. `deploy/manual/guides/quality.md` describes the parameters.

import type { Present } from "../narrow";
import { askOwn, bounds } from "../node";
import type * as api from "../openapi";
import { parseLength, type Range } from "../time";
import type { Asking } from "./answers";

/** The parameters of the route, apart from the predictions and the range. */
export type Settings = Record<string, string | number | boolean | undefined>;

export type Estimate = api.QualityEstimate;
export type Row = api.QualityRow;
export type Version = api.QualityVersion;

/** The page always asks for steps. Their length and their starts are in seconds. */
export type Quality = Present<api.Answers["GET quality"]["data"], "step">;

/** The title of each metric that is shown, and whether it is a percentage. */
export const METRICS: Record<string, [title: string, isRate?: true]> = {
  accuracy: ["Accuracy", true],
  precision: ["Precision", true],
  recall: ["Recall", true],
  auc: ["AUC"],
  log_loss: ["Log loss"],
  selection_rate: ["Selected", true],
  false_positive_rate: ["False positives", true],
  false_negative_rate: ["False negatives", true],
  mae: ["Mean absolute error"],
  rmse: ["Root mean squared error"],
  bias: ["Bias"],
  ndcg: ["NDCG"],
  reciprocal_rank: ["Reciprocal rank"],
};

/** The fields of the form: the parameter, its name, an example, and the tasks that have it if not all do. */
const FIELDS: [parameter: string, name: string, example: string, tasks?: string[]][] = [
  ["outcome", "Outcomes", "Words or LogQL, such as event:settled"],
  ["id", "Id", "The field in both, such as order_id"],
  ["score", "Score", "The field with the probability", ["class"]],
  ["predicted", "Predicted", "The field with the class, the number or the list"],
  ["item", "Item", "The field of an outcome with the item", ["ranking"]],
  ["label", "Label", "The field of an outcome with the truth"],
  ["positive", "Positive", "The positive class, if it is not 1 or true", ["class"]],
  ["if_missing", "If missing", "Optional: the label without an outcome"],
  ["version", "Version", "Optional: the field with the version"],
  ["by", "Group by", "Optional: a field, such as country"],
  ["unit", "User", "Optional: the field with the user"],
];

export const TASKS: [string, string][] = [
  ["class", "Classes"],
  ["number", "Numbers"],
  ["ranking", "Rankings"],
];

export const fieldsOf = ({ task = "class" }: Settings) => FIELDS.filter(([, , , tasks]) => tasks?.includes(`${task}`) ?? true);

/** Leaves out the empty settings, and the fields of other tasks. */
export function usedOf(settings: Settings): Settings {
  const hidden = FIELDS.filter(field => !fieldsOf(settings).includes(field)).map(([parameter]) => parameter);
  return Object.fromEntries(Object.entries(settings).filter(([name, value]) => value !== "" && !hidden.includes(name)));
}

/** A metric needs many predictions, so its steps are longer than those of other charts. */
const STEPS = { most: 30, lengths: ["1m", "5m", "15m", "1h", "3h", "6h", "1d", "7d", "30d", "365d"] };

const stepFor = ([from, to]: Range): string =>
  STEPS.lengths.find(length => (to - from) / parseLength(length)! <= STEPS.most) ?? STEPS.lengths.at(-1)!;

/** `prediction` is the query of the panel, with its words and variables. */
export async function askQuality(prediction: string, { content, frame, signal, note }: Asking): Promise<Quality> {
  const given = Object.entries(content.quality ?? {}).map(([name, value]) => [name, String(value ?? "")]);
  const step = String(content.quality?.step || stepFor(frame.range));
  const params = { ...Object.fromEntries(given), step, prediction, ...bounds(frame.range) };
  const reply = await askOwn<Quality>("quality", params, signal);
  note(reply);
  return reply.data;
}
