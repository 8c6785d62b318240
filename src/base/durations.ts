/** Parses and formats human-readable durations. */

/** Milliseconds per unit. */
export const msPerDurationUnit: Readonly<Record<string, number>> = {
  ms: 1,
  s: 1000,
  m: 60_000,
  h: 3_600_000,
  d: 86_400_000,
  w: 604_800_000,
};

/** The accepted spellings of each unit. */
const unitSpellings: readonly (readonly [unit: string, names: RegExp])[] = [
  ['ms', /^(ms|msecs?|millis|milliseconds?)$/],
  ['s', /^(s|secs?|seconds?)$/],
  ['m', /^(m|mins?|minutes?)$/],
  ['h', /^(h|hrs?|hours?)$/],
  ['d', /^(d|days?)$/],
  ['w', /^(w|weeks?)$/],
];

const durationPartPattern = /(\d+(?:\.\d+)?) *([a-z]+) */iy;

/**
 * Parses `90s`, `1h30m` or `2 weeks` to unrounded milliseconds. Returns undefined if the text is invalid or lacks a
 * unit.
 */
export function tryParseDuration(text: string): number | undefined {
  let totalMs = 0;
  durationPartPattern.lastIndex = 0;
  while (durationPartPattern.lastIndex < text.length) {
    const [, amount, unitName = ''] = durationPartPattern.exec(text) ?? [];
    // A single letter is case-sensitive, because M could mean months.
    const normalizedUnit = unitName.length === 1 ? unitName : unitName.toLowerCase();
    const unit = unitSpellings.find(([, spellingPattern]) => spellingPattern.test(normalizedUnit))?.[0];
    if (unit === undefined) return undefined;
    totalMs += Number(amount) * (msPerDurationUnit[unit] as number);
  }
  return text === '' ? undefined : totalMs;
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
const goDurationPartPattern = /(\d+(?:\.\d*)?|\.\d+)(ns|[uµμm]s|[smh])/gy;

/**
 * Parses the TTL of a JetStream message, which is a Go duration or whole seconds. It also takes what `tryParseDuration` does.
 * Returns undefined for any other text.
 */
export function parseMessageTtl(text: string): number | undefined {
  if (/^\d+$/.test(text)) return Number(text) * 1000;
  const unsignedText = text.replace(/^\+/, '');
  const parts = [...unsignedText.matchAll(goDurationPartPattern)];
  if (parts.length === 0 || parts.map(([matchedText]) => matchedText).join('') !== unsignedText)
    return tryParseDuration(text);
  const ms = parts.reduce(
    (totalMs, [, amount, unit]) => totalMs + Number(amount) * (goUnitsMs[unit as string] as number),
    0,
  );
  return Math.round(ms * 1e6) / 1e6;
}

/** Formats exactly, in the largest unit that divides the duration: `1m`, `90s`, `1500ms`. */
export function formatDuration(ms: number): string {
  const unit =
    ['d', 'h', 'm', 's'].find((unitName) => ms > 0 && ms % (msPerDurationUnit[unitName] as number) === 0) ?? 'ms';
  return `${ms / (msPerDurationUnit[unit] as number)}${unit}`;
}
