// Turns the selected lines into an answer: a top list, a table or a chart over time.

import type { Field } from "./fields";
import { COUNT, type Question } from "./question";
import { adjust, place } from "./search";

/** Groups the lines by a field, or measures it if it has numbers. The rest of an open question stays. */
export function analyse({ name, unit }: Field): void {
  const before = place.value.tab === "chart" ? place.value.question : COUNT;
  const change: Partial<Question> = unit ? { measure: "p95", of: name, unit } : { by: [name], show: null };
  adjust({ tab: "chart", question: { ...before, ...change } });
}
