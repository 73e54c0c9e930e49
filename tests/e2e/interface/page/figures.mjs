// The parts that the benchmarks of the page share: their logs, and the report of their figures.

import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { promisify } from "node:util";
import { eventually, nodes } from "./browser.mjs";

/** The goals apply to the default. Fewer lines only show that a benchmark runs. */
export const LINES = +(process.env.LOGMESH_BENCH_LINES ?? 10e6);
/** A little more than the average size of a generated line. */
const LINE_BYTES = 224;
export const RUNS = 9;
/** The names of the figures that have missed their goals. */
export const missed = [];

/** Prints the median of the values, and notes whether it is good. */
export function report(name, values, unit, isGood = () => true) {
  const sorted = values.map(Math.round).sort((a, b) => a - b);
  const median = sorted[sorted.length >> 1];
  console.log(`${name}: ${median} ${unit}${values.length > 1 ? ` (${sorted[0]} to ${sorted.at(-1)})` : ""}`);
  if (!isGood(median)) missed.push(name);
}

/** Sends the logs of different hosts to each node. */
export function generate(...options) {
  const to = (url, at) => ["generate", "--to", url, "--seed", `${at + 1}`, ...options];
  return Promise.all(nodes.map((url, at) => promisify(execFile)(process.env.LOGMESH, to(url, at))));
}

/** Stores the lines with times in the last 45 minutes, and waits until they are sealed. */
export async function fill() {
  await generate("--since", "45m", "--size", `${Math.ceil((LINES * LINE_BYTES) / nodes.length / 1e6)}MB`);
  for (const url of nodes)
    await eventually(async () => {
      const { segments } = await (await fetch(`${url}/logmesh/v1/status`)).json();
      assert.equal(segments.sealed_batches, segments.batches);
    }, 600e3);
}
