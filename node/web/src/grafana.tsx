// Copies a query in the form that Grafana's editor accepts. The node rewrites it.

import type { VNode } from "preact";
import { hasAdditions } from "./logql";
import { askOwn, bounds } from "./node";
import { answer, place, translation } from "./search";
import { copy, say } from "./toast";
import { translateLasting, type Translation } from "./words";

/** A button, unless Grafana accepts the query as it is. */
export function CopyForGrafana({ query }: { query: string }): VNode | null {
  return hasAdditions(query) ? (
    <button type="button" class="btn" onClick={() => copyForGrafana(query)}>
      Copy for Grafana
    </button>
  ) : null;
}

async function copyForGrafana(query: string): Promise<void> {
  try {
    const range = answer.value?.range;
    // Grafana keeps the query, so the translation of words in it must hold for other times, too.
    const shown = place.value.words && translation.value?.query;
    const lasting = shown && range && (await translateLasting(place.value, range)).query;
    const kept = lasting ? query.replace(shown, () => lasting) : query;
    const { data } = await askOwn<Translation>("grafana", { query: kept, ...(range && bounds(range)) });
    await copy(data.query, "LogQL for Grafana");
    if (data.notes.length) say(`Copied, but ${data.notes[0]}`, SENTENCE_MS);
  } catch (error) {
    say(`Not copied: ${error instanceof Error ? error.message : "the node has not answered"}`, SENTENCE_MS);
  }
}

/** The time for reading a sentence. */
const SENTENCE_MS = 8000;
