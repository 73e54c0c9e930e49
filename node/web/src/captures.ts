// Writes regular expressions that find, in other lines, the word that corresponds to one word of a line. They use only
// syntax that JavaScript and LogQL share, and contain the text of the line only with escapes.

export interface Word {
  at: number;
  text: string;
}

/** A way to find a word in other lines. */
export interface Capture {
  /** The expression before the value, of the value, and after it. */
  parts: [string, string, string];
  /** The text around the word that it relies on. None if it counts the words from the start of the line. */
  around: [before: string, after: string] | null;
  /** The values in the sample, and their numbers of lines. */
  values: Map<string, number>;
}

/** Most characters of a line whose words can be chosen. */
export const TEXT_MAX = 2000;
/** Most neighbours of a word, on each side, that are part of an expression. */
const NEIGHBOURS_MAX = 8;
/** The numbers of constant words before and after the value that are tried. */
const REACHES = [
  [1, 1],
  [0, 1],
  [1, 0],
  [2, 1],
  [2, 0],
  [3, 0],
];

const COLOUR = String.raw`\x1b\[[\d;]*m`;
/** Times, and addresses of IPv6 and Ethernet. Elsewhere a colon ends a word. */
const WITH_COLONS = String.raw`[\da-f]{1,4}(?::[\da-f]{0,4}){2,7}(?![\p{L}\p{N}])`;
const PLAIN = String.raw`\/?[\p{L}\p{N}_](?:[\p{L}\p{M}\p{N}_.@/+%$-]*[\p{L}\p{M}\p{N}_])?`;
const MINUS = String.raw`(?<![\p{L}\p{N}])-(?=\d)`;
const WORD = new RegExp(String.raw`${COLOUR}|\\[nrt]|(${WITH_COLONS}|(?:${MINUS})?${PLAIN})`, "giu");
const LAST_SIGN = new RegExp(String.raw`(?:${COLOUR}|\\[nrt]|\S)$`, "u");
const SPECIAL = new RegExp(String.raw`(${COLOUR})|([ \t\r\n]+)|(\p{Cc})|[\\^$.*+?()[\]{}|]`, "gu");

export const wordsOf = (text: string): Word[] =>
  [...text.slice(0, TEXT_MAX).matchAll(WORD)].flatMap(({ 1: text, index: at }) => (text ? [{ at, text }] : []));

/** Returns the expression for the stage `regexp`. */
export const expressionOf = ({ parts: [before, value, after] }: Capture, name: string): string =>
  `${before}(?P<${name}>${value})${after}`;

/** Returns the ways to find this word of `text` that give different results in the sample, the likeliest first. */
export function capturesOf(text: string, word: Word, sample: readonly string[]): Capture[] {
  const words = wordsOf(text);
  const ways = REACHES.map(([left, right]): Omit<Capture, "values"> => {
    const before = neighbours(words.filter(({ at }) => at < word.at).reverse(), left).reverse();
    const after = neighbours(words.filter(({ at }) => at > word.at), right);
    return between(text, before, word, after);
  });
  const found = new Map<string, Capture>();
  for (const way of [...ways, byPosition(text, word)]) {
    const [before, value, after] = way.parts;
    const expression = new RegExp(`${before}(${value})${after}`, "d");
    if (`${expression.exec(text.slice(0, 2 * TEXT_MAX))?.indices?.[1]}` !== `${[word.at, endOf(word)]}`) continue;
    const all = sample.map(line => expression.exec(line.slice(0, 2 * TEXT_MAX))?.[1]);
    const values = new Map<string, number>();
    for (const value of all) if (value) values.set(value, (values.get(value) ?? 0) + 1);
    if (!found.has(all.join("\n"))) found.set(all.join("\n"), { ...way, values });
  }
  return [...found.values()].sort((a, b) => merit(b, sample.length) - merit(a, sample.length));
}

/** If the text around the word is in nearly all lines, they are of one kind, and the most values miss the fewest. */
function merit(capture: Capture, lines: number): number {
  const { around, values } = capture;
  return around && linesOf(capture) >= 0.95 * lines ? values.size : Math.min(2, values.size);
}

/** Returns the number of lines of the sample in which a value is found. */
export const linesOf = ({ values }: Capture): number => [...values.values()].reduce((sum, n) => sum + n, 0);

/** Words before a value that do not name it. */
const NO_NAME = /^(a|an|and|are|as|at|by|for|from|in|into|is|not|of|on|or|the|to|was|with|info|warn|error|debug)$/;

/** Proposes a name for the field of a word. */
export function nameFor(text: string, word: Word): string {
  const before = wordsOf(text).findLast(({ at }) => at < word.at);
  const name = before?.text.toLowerCase() ?? "";
  if (/^[a-z][a-z_]{1,23}$/.test(name) && !NO_NAME.test(name)) return name;
  return /^\d+(\.\d+){3}$/.test(word.text) ? "address" : word.text[0] === "/" ? "path" : "value";
}

const endOf = ({ at, text }: Word): number => at + text.length;

/** Words with digits, and paths, are likely to differ from line to line. */
const isConstant = ({ text }: Word): boolean => !/[\d/]/.test(text);

/** Returns the first of these words, until `count` of them are constant. */
function neighbours(words: Word[], count: number): Word[] {
  const near = words.slice(0, NEIGHBOURS_MAX);
  const last = near.filter(isConstant).slice(0, count).at(-1);
  return last ? near.slice(0, near.indexOf(last) + 1) : [];
}

function between(text: string, before: Word[], word: Word, after: Word[]): Omit<Capture, "values"> {
  const written = (one: Word) => (isConstant(one) ? literal(one.text) : shapeOf(text, one));
  const gap = (left: Word, right: Word) => literal(text.slice(endOf(left), right.at));
  // A colour code ends with a letter, so no word begins after it.
  const edge = (inside: number, outside: number) => (/^\w\W?$/.test(text[inside] + (text[outside] ?? "")) ? "\\b" : "");
  const [first, last] = [before[0], after.at(-1)];
  const sign = signBefore(text, word);
  const start = first
    ? edge(first.at, first.at - 1) + before.map((one, at) => written(one) + gap(one, before[at + 1] ?? word)).join("")
    : literal(sign) || "(?:^|\\s)";
  const end = last
    ? after.map((one, at) => gap(after[at - 1] ?? word, one) + written(one)).join("") +
      edge(endOf(last) - 1, endOf(last))
    : endingOf(text, word);
  return {
    parts: [start, shapeOf(text, word), end],
    around: [
      first ? text.slice(first.at, word.at) : sign,
      last ? text.slice(endOf(word), endOf(last)) : signAfter(text, word).replace(/\p{Cc}/u, ""),
    ],
  };
}

function byPosition(text: string, word: Word): Omit<Capture, "values"> {
  const columns = text.slice(0, word.at).trimStart().split(/\s+/);
  const skipped = columns.length > 1 ? `(?:\\S+\\s+){${columns.length - 1}}` : "";
  const sign = signBefore(text, word);
  const signs = sign && columns.at(-1)!.split(sign).length - 1;
  const start = `^\\s*${skipped}${signs ? `(?:\\S*?${literal(sign)}){${signs}}` : ""}`;
  return { parts: [start, shapeOf(text, word), endingOf(text, word)], around: null };
}

/** Returns the expression for words like this one: a number, or all up to the sign that follows it. */
function shapeOf(text: string, word: Word): string {
  if (/^-?\d+(\.\d+)?$/.test(word.text)) return "-?\\d+(?:\\.\\d+)?";
  const next = signAfter(text, word);
  if (next === '"' && text[word.at - 1] === next) return '[^"]*';
  return next && !word.text.includes(next) ? `[^\\s${next === "-" ? "\\-" : literal(next)}]+` : "\\S+";
}

/** Returns the expression for what ends a word, so that a number does not match the start of an address. */
const endingOf = (text: string, word: Word): string =>
  literal(signAfter(text, word)) || (shapeOf(text, word) === "\\S+" ? "" : "(?:\\s|$)");

/** Returns the colour code, the escape or the character before a word, unless it is blank. */
const signBefore = (text: string, word: Word): string => LAST_SIGN.exec(text.slice(0, word.at))?.[0] ?? "";

/** Returns the character after a word, unless it is blank. */
const signAfter = (text: string, word: Word): string => /^\S?/u.exec(text.slice(endOf(word)))![0];

/** Returns the expression for a text, with any colours and any blanks in place of its own. */
const literal = (text: string): string =>
  text.replace(SPECIAL, (sign, colour, blanks, control) => {
    if (colour || blanks) return colour ? COLOUR : "\\s+";
    return control ? `\\x${sign.charCodeAt(0).toString(16).padStart(2, "0")}` : `\\${sign}`;
  });
