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

/**
 * Parses the TTL of a JetStream message, which is a Go duration or whole seconds. Returns undefined if it is neither.
 */
export const messageTtlOf = (text: string): number | undefined => durationOf(/^\d+$/.test(text) ? `${text}s` : text);

/** Formats exactly, in the largest unit that divides the duration: `1m`, `90s`, `1500ms`. */
export function formatDuration(ms: number): string {
  const unit = ['d', 'h', 'm', 's'].find((name) => ms > 0 && ms % (durationUnits[name] as number) === 0) ?? 'ms';
  return `${ms / (durationUnits[unit] as number)}${unit}`;
}
