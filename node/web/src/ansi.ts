// Colour codes of terminals (ECMA-48, SGR). Each colour becomes the nearest of the theme, so that text stays legible.

/** A part of a text, and the CSS classes that it is drawn with. */
export interface Run {
  text: string;
  style: string;
}

interface Pen {
  colour?: string;
  ground?: string;
  bold?: boolean;
  faint?: boolean;
  underlined?: boolean;
}

// eslint-disable-next-line no-control-regex -- the codes begin with the escape character
const CODE = /\x1b\[([\d;:]*)([mK])/;
/** The eight colours of a terminal. Black and white are the colour of text, because one of them is the background. */
const BASIC = ["", "red", "green", "yellow", "blue", "magenta", "cyan", ""];
const HUES = ["red", "yellow", "green", "cyan", "blue", "magenta"];
/** Most runs of a text. The rest has no colours. */
const RUNS_MAX = 2000;

/** Splits a text at its colour codes, and removes them. */
export function colour({ text, style }: Run): Run[] {
  if (!text.includes("\x1b")) return [{ text, style }];
  const parts = text.split(CODE);
  const runs: Run[] = [{ text: parts[0], style }];
  let pen: Pen = {};
  for (let at = 1; at < parts.length; at += 3) {
    if (parts[at + 1] === "m") pen = runs.length < RUNS_MAX ? apply(pen, parts[at]) : {};
    const next = { text: parts[at + 2], style: styleOf(pen) || style };
    const last = runs[runs.length - 1];
    if (last.style === next.style) last.text += next.text;
    else if (next.text) runs.push(next);
  }
  return runs;
}

function styleOf({ colour, ground, bold, faint, underlined }: Pen): string {
  const shown = colour || ground || (faint && "grey");
  return [shown, bold && "bold", underlined && "underlined"].flatMap(name => (name ? `a-${name}` : [])).join(" ");
}

function apply(before: Pen, parameters: string): Pen {
  let pen = { ...before };
  const codes = parameters.replace(/:2::/g, ":2:").split(/[;:]/, 64).map(Number);
  while (codes.length) {
    const code = codes.shift()!;
    const [tens, ones] = [Math.floor(code / 10), code % 10];
    if (code === 0) pen = {};
    else if (code === 1) pen.bold = true;
    else if (code === 2) pen.faint = true;
    else if (code === 22) pen.bold = pen.faint = false;
    else if (code === 4 || code === 24) pen.underlined = code === 4;
    else if (code === 90) pen.colour = "grey";
    else if (tens === 3 || tens === 9) pen.colour = code === 38 ? extended(codes) : BASIC[ones];
    else if (tens === 4 || tens === 10) pen.ground = code === 48 ? extended(codes) : BASIC[ones];
  }
  return pen;
}

/** Takes one of 256 colours, or its red, green and blue, from the start of `codes`. */
function extended(codes: number[]): string {
  if (codes.shift() === 2) return nearest(codes.splice(0, 3));
  const n = codes.shift() ?? 0;
  if (n < 16) return n === 8 ? "grey" : BASIC[n % 8];
  return n > 231 ? "grey" : nearest([36, 6, 1].map(unit => (Math.floor((n - 16) / unit) % 6) * 51));
}

function nearest([red = 0, green = 0, blue = 0]: number[]): string {
  if (Math.max(red, green, blue) - Math.min(red, green, blue) < 40) return "grey";
  const angle = Math.atan2(Math.sqrt(3) * (green - blue), 2 * red - green - blue);
  return HUES[(Math.round((3 * angle) / Math.PI) + 6) % 6];
}
