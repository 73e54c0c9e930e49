// Sends a request to the node that serves this page, and turns failures into errors.

import type { Diagnosis } from "./node";

/** The directory of the page. A proxy may serve the node under a prefix. */
export const HOME = new URL(".", location.href);

/** A request that the node refused or did not answer. */
export class NodeError extends Error {
  /** Where the query is wrong, if that is the reason. */
  diagnosis?: Diagnosis;

  constructor(
    message: string,
    /** The HTTP status; 0 if there was no answer. */
    readonly status: number,
  ) {
    super(message);
  }
}

export const hasStatus = (error: unknown, ...statuses: number[]): error is NodeError =>
  error instanceof NodeError && statuses.includes(error.status);

export async function send(address: string | URL, options: RequestInit = {}, token?: string): Promise<Response> {
  const headers = new Headers(options.headers);
  if (token) headers.set("Authorization", `Bearer ${token}`);
  let response: Response;
  try {
    response = await fetch(new URL(address, HOME), { ...options, headers });
  } catch (error) {
    if (options.signal?.aborted) throw error;
    throw new NodeError("This node does not answer", 0);
  }
  if (!response.ok) throw new NodeError((await response.text()).trim() || response.statusText, response.status);
  return response;
}
