// Permanent addresses of lines. Nodes compute them, because a query can change the text and the labels of a line.

import { isSame, type Line } from "./lines";
import { quote, withStage } from "./logql";
import { askOwn } from "./node";
import type * as api from "./openapi";

/** A line as it is stored, with the selectors of ever more lines around it. */
export type Target = api.Answers["GET line/{address}"];

export const isLine = ({ time, stream, metadata, line: text }: api.Line, line: Line): boolean =>
  isSame({ ns: time, text, labels: stream, metadata }, line);

export const findTarget = async (address: string, signal?: AbortSignal): Promise<Target> =>
  (await askOwn<Target>(`line/${address}`, {}, signal)).data;

/** Returns the address of a line in the answer to `query`. */
export async function findAddress(line: Line, query: string): Promise<string> {
  // Many lines can have the same time.
  const narrow = withStage(query, `|= ${quote(/^.{0,200}/u.exec(line.text)![0])}`);
  const { data } = await askOwn<api.Answers["GET addresses"]>("addresses", { query: narrow, time: line.ns });
  const found = data.lines.find(other => isLine(other, line));
  if (!found) throw new Error("The nodes no longer have this line");
  return found.address;
}
