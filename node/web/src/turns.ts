// Lets requests take turns, because browsers open only six connections to a node.

/** Returns a function that runs at most `most` tasks at once, in the order of their arrival. */
export function inTurns(most: number): <T>(task: () => Promise<T>) => Promise<T> {
  const waiting: (() => void)[] = [];
  let running = 0;
  return async task => {
    if (++running > most) await new Promise<void>(start => waiting.push(start));
    return task().finally(() => {
      running--;
      waiting.shift()?.();
    });
  };
}
