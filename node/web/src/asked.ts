// Requests of a component. Each answer belongs to the key that has asked for it.

import { useEffect, useState } from "preact/hooks";

/** The last answer to a request, and the error if the request after it has failed. */
export interface Asked<T> {
  data?: T;
  error?: string;
  /** Whether they belong to an earlier key. */
  isOld?: boolean;
}

type Read<T> = (signal: AbortSignal) => Promise<T>;

/** Sends a request after `delay`, and again after each `pause` while the page is visible. Restarts when `key` changes. */
export function usePolled<T>(read: Read<T>, pause: number | null, key: unknown, delay = 0): Asked<T> {
  const [asked, setAsked] = useState<Asked<T> & { key?: unknown }>({});
  useEffect(() => {
    const running = new AbortController();
    const { signal } = running;
    const look = async () => {
      const begun = performance.now();
      if (!signal.aborted && (!pause || !document.hidden))
        await read(signal).then(
          data => signal.aborted || setAsked({ key, data }),
          error => signal.aborted || setAsked(({ data }) => ({ key, data: pause ? data : undefined, error: error.message })),
        );
      // A slow answer means much work, so it is asked for less often.
      if (pause && !signal.aborted) setTimeout(look, pause + 4 * (performance.now() - begun));
    };
    if (delay) setTimeout(look, delay);
    else look();
    return () => running.abort();
  }, [key]);
  return { ...asked, isOld: asked.key !== key };
}

/** Sends a request once for each key. Returns nothing until the answer for this key is here. */
export function useAsked<T>(read: Read<T>, key: NonNullable<unknown>, delay = 0): Asked<T> {
  const asked = usePolled(read, null, key, delay);
  return asked.isOld ? {} : asked;
}
