/** Parses and formats human-readable durations. */

/** Milliseconds per unit. */
export const durationUnits: Readonly<Record<string, number>> = {
  ms: 1,
  s: 1000,
  m: 60_000,
  h: 3_600_000,
  d: 86_400_000,
  w: 604_800_000,
};

/** The accepted spellings of each unit. */
const unitNames: readonly (readonly [unit: string, names: RegExp])[] = [
  ['ms', /^(ms|msecs?|millis|milliseconds?)$/],
  ['s', /^(s|secs?|seconds?)$/],
  ['m', /^(m|mins?|minutes?)$/],
  ['h', /^(h|hrs?|hours?)$/],
  ['d', /^(d|days?)$/],
  ['w', /^(w|weeks?)$/],
];

const part = /(\d+(?:\.\d+)?) *([a-z]+) */iy;

/**
 * Parses `90s`, `1h30m` or `2 weeks` to unrounded milliseconds. Returns undefined if the text is invalid or lacks a
 * unit.
 */
export function durationOf(text: string): number | undefined {
  let sum = 0;
  part.lastIndex = 0;
  while (part.lastIndex < text.length) {
    const [, number, name = ''] = part.exec(text) ?? [];
    // A single letter is case-sensitive, because M could mean months.
    const written = name.length === 1 ? name : name.toLowerCase();
    const unit = unitNames.find(([, names]) => names.test(written))?.[0];
    if (unit === undefined) return undefined;
    sum += Number(number) * (durationUnits[unit] as number);
  }
  return text === '' ? undefined : sum;
}

const goUnitsMs: Readonly<Record<string, number>> = {
  ns: 1e-6,
  us: 1e-3,
  µs: 1e-3,
  μs: 1e-3,
  ms: 1,
  s: 1000,
  m: 60_000,
  h: 3_600_000,
};
const goPart = /(\d+(?:\.\d*)?|\.\d+)(ns|[uµμm]s|[smh])/gy;

/**
 * Parses the TTL of a JetStream message, which is a Go duration or whole seconds. It also takes what `durationOf` does.
 * Returns undefined for any other text.
 */
export function messageTtlOf(text: string): number | undefined {
  if (/^\d+$/.test(text)) return Number(text) * 1000;
  const unsigned = text.replace(/^\+/, '');
  const parts = [...unsigned.matchAll(goPart)];
  if (parts.length === 0 || parts.map(([whole]) => whole).join('') !== unsigned) return durationOf(text);
  const ms = parts.reduce((sum, [, number, unit]) => sum + Number(number) * (goUnitsMs[unit as string] as number), 0);
  return Math.round(ms * 1e6) / 1e6;
}

/** Formats exactly, in the largest unit that divides the duration: `1m`, `90s`, `1500ms`. */
export function formatDuration(ms: number): string {
  const unit = ['d', 'h', 'm', 's'].find((name) => ms > 0 && ms % (durationUnits[name] as number) === 0) ?? 'ms';
  return `${ms / (durationUnits[unit] as number)}${unit}`;
}
