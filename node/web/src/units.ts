// The units of measured values, and the marks of an axis.

export interface Scale {
  /** The units in which values are shown, the smallest first: each with its size and its symbol. */
  units: readonly (readonly [size: number, symbol: string])[];
  /** The size of the value 1. */
  factor: number;
  suffix?: string;
}

const thousands = (symbols: string[]) => symbols.map((symbol, at) => [1000 ** at, symbol] as const);

export const NUMBER: Scale = { units: thousands(["", "k", "M", "G", "T"]), factor: 1 };
export const BYTES: Scale = { units: thousands([" B", " kB", " MB", " GB", " TB", " PB"]), factor: 1 };
const SECONDS: Scale = {
  units: [
    [1e-9, " ns"],
    [1e-6, " µs"],
    [1e-3, " ms"],
    [1, " s"],
    [60, " min"],
    [3600, " h"],
  ],
  factor: 1,
};

/** The scales by the names that panels and kept charts store. */
export const FORMATS: Record<string, Scale> = {
  number: NUMBER,
  bytes: BYTES,
  seconds: SECONDS,
  milliseconds: { ...SECONDS, factor: 1e-3 },
  microseconds: { ...SECONDS, factor: 1e-6 },
  nanoseconds: { ...SECONDS, factor: 1e-9 },
  percent: { ...NUMBER, suffix: "%" },
  ratio: { ...NUMBER, factor: 100, suffix: "%" },
};

/** The names of fields that tell the unit of plain numbers. The results of LogQL have no types, unlike those of questions. */
const NAMED: [RegExp, Scale][] = [
  [/per_|(^|_)(ts|timestamp|unix|epoch)(_|$)/i, NUMBER],
  [/(_ns|_nanos|[a-z]Ns|Nanos)$/, { ...SECONDS, factor: 1e-9 }],
  [/(_us|_micros|[a-z]Us|Micros)$/, { ...SECONDS, factor: 1e-6 }],
  [/(^ms|_ms|_millis|_milliseconds|[a-z]Ms|Millis)$/, { ...SECONDS, factor: 1e-3 }],
  [/(^seconds|_s|_secs?|_seconds|Seconds|^request_time|^upstream_(response_)?time)$/, SECONDS],
  [/(^|_)bytes(_sent|_received|_in|_out)?$|[a-z]Bytes$/, BYTES],
];

/** Returns the scale of a field's values after `unwrap`, which converts durations to seconds. */
export function scaleOf(name: string, unit: string): Scale {
  if (unit !== "number") return unit === "bytes" ? BYTES : SECONDS;
  return NAMED.find(([pattern]) => pattern.test(name))?.[1] ?? NUMBER;
}

const unitFor = (size: number, { units, factor }: Scale) =>
  units.findLast(([unit]) => (Math.abs(size) || factor) >= 0.9995 * unit) ?? units[0];

const digits = (n: number): string =>
  n.toLocaleString("en", Math.abs(n) >= 100 ? { maximumFractionDigits: 0 } : { maximumSignificantDigits: 3 });

/** Writes a value with its unit. Large plain numbers keep all their digits. */
export function write(n: number | undefined, scale: Scale): string {
  if (n === undefined || !Number.isFinite(n)) return n === undefined ? "–" : String(n);
  const [size, symbol] = scale.units === NUMBER.units ? [1, ""] : unitFor(n * scale.factor, scale);
  return digits((n * scale.factor) / size) + symbol + (scale.suffix ?? "");
}

/** Converts an amount that the node has read to this scale. None if its unit is another. */
export function inScale([n, unit]: [number, string], { units, factor, suffix }: Scale): number | null {
  const own = units === SECONDS.units ? "seconds" : units === BYTES.units ? "bytes" : suffix === "%" && "percent";
  return unit === "number" ? n : unit === own ? +(n / factor).toPrecision(12) : null;
}

/** Returns about five round marks that enclose these values. */
export function marksOf(low: number, high: number, scale: Scale, isWhole: boolean): { n: number; text: string }[] {
  // "500" reads better than "0.5k".
  const [size, symbol] = unitFor((Math.max(-low, high) * scale.factor) / (scale.units === NUMBER.units ? 5 : 1), scale);
  const unit = size / scale.factor;
  const least = Math.max((high - low || unit) / 5, +isWhole) / unit;
  const power = 10 ** Math.floor(Math.log10(least));
  const step = [1, 2, 5, 10].find(n => n * power >= least * 0.999)! * power;
  const first = Math.floor(low / unit / step);
  const last = Math.max(first + 1, Math.ceil(high / unit / step - 1e-9));
  return Array.from({ length: last - first + 1 }, (_, at) => {
    const n = +((first + at) * step).toPrecision(12);
    return { n: n * unit, text: n ? `${n}${symbol}${scale.suffix ?? ""}` : "0" };
  });
}
