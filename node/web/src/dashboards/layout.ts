// The places of panels on the grid. Panels never overlap, and each rises as far as it can.

/** A place and a size, in cells. */
export type Box = Record<"x" | "y" | "w" | "h", number>;

export const COLUMNS = 24;
/** The node's limit for the rows of a panel. */
const HEIGHT_MAX = 100;
/** Fewest columns and rows to which a panel can be resized. */
const SIDE_MIN = 3;

/** Returns the size with which a kind of panel begins. */
export function sizeOf(kind: string): Pick<Box, "w" | "h"> {
  const [w, h] = { number: [6, 4], lines: [COLUMNS, 10], quality: [COLUMNS, 14], heading: [COLUMNS, 1] }[kind] ?? [12, 8];
  return { w, h };
}

const clamp = (n: number, least: number, most: number): number => Math.max(least, Math.min(most, n));

/** Stacks the boxes in the order of `rank`. Each keeps its columns and its index. */
function stack<T extends Box>(boxes: T[], rank: (box: T, at: number) => number): T[] {
  const filled = new Array<number>(COLUMNS).fill(0);
  const stacked = [...boxes];
  for (const [at, box] of [...boxes.entries()].sort(([i, a], [j, b]) => rank(a, i) - rank(b, j) || a.x - b.x)) {
    const y = Math.max(0, ...filled.slice(box.x, box.x + box.w));
    filled.fill(y + box.h, box.x, box.x + box.w);
    stacked[at] = { ...box, y };
  }
  return stacked;
}

export const compacted = <T extends Box>(boxes: T[]): T[] => stack(boxes, ({ y }) => y);

/** Adds a box below all others in its columns, as high as possible. It begins at a multiple of its width. */
export function appended<T extends Box>(boxes: T[], box: Omit<T, "x" | "y">): T[] {
  const all = compacted(boxes);
  const bottomAt = (x: number) =>
    Math.max(0, ...all.filter(other => other.x < x + box.w && x < other.x + other.w).map(({ y, h }) => y + h));
  const bottoms = Array.from({ length: Math.floor(COLUMNS / box.w) }, (_, at) => bottomAt(at * box.w));
  const y = Math.min(...bottoms);
  return [...all, { ...box, x: bottoms.indexOf(y) * box.w, y } as T];
}

/** Moves a box by a number of cells. It passes another one when its top passes the middle of that. */
export function moved<T extends Box>(boxes: T[], at: number, right: number, down: number): T[] {
  const box = boxes[at];
  const all = compacted(boxes.filter(other => other !== box));
  all.splice(at, 0, { ...box, x: clamp(box.x + right, 0, COLUMNS - box.w) });
  return stack(all, ({ y, h }, index) => (index === at ? y + down : y + h / 2 + 0.25));
}

export function resized<T extends Box>(boxes: T[], at: number, wider: number, higher: number): T[] {
  const box = boxes[at];
  const w = clamp(box.w + wider, Math.min(SIDE_MIN, box.w), COLUMNS - box.x);
  const h = clamp(box.h + higher, Math.min(SIDE_MIN, box.h), HEIGHT_MAX);
  return compacted(boxes.with(at, { ...box, w, h }));
}

/** Moves a box as an arrow key does: past its neighbour, or by one column where it has none. */
export function stepped<T extends Box>(boxes: T[], at: number, right: number, down: number): T[] {
  const box = boxes[at];
  if (down) {
    const rows = Math.max(...boxes.map(({ y, h }) => y + h));
    for (let n = 1; n <= rows; n++) {
      const next = moved(boxes, at, 0, n * down);
      if (Math.sign(next[at].y - box.y) === down) return next;
    }
    return boxes;
  }
  const beside = boxes.findIndex(({ x, y, w }) => y === box.y && (right > 0 ? x === box.x + box.w : x + w === box.x));
  const other = boxes[beside];
  const next = boxes.with(at, { ...box, x: clamp(box.x + right * (other?.w ?? 1), 0, COLUMNS - box.w) });
  return compacted(other ? next.with(beside, { ...other, x: other.x - right * box.w }) : next);
}
