/** Parses and formats human-readable durations and counts. */
import { msPerDurationUnit, RingraftError, tryParseDuration } from '../index.js';

/**
 * Parses `500ms`, `90s`, `1h30m`, `30d` or `1w` to milliseconds. A bare number is seconds. Refuses less than `minMs`.
 */
export function parseDuration(text: string, minMs = 1): number {
  const trimmedText = text.trim();
  const ms = tryParseDuration(/^\d+(\.\d+)?$/.test(trimmedText) ? `${trimmedText}s` : trimmedText);
  if (ms === undefined)
    throw new RingraftError('BAD_REQUEST', `invalid duration: ${text} (try 500ms, 90s, 1h30m, 30d)`);
  if (Math.round(ms) < minMs) throw new RingraftError('BAD_REQUEST', `${text} is too short: the minimum is ${minMs}ms`);
  return Math.round(ms);
}

/** `1,234,567`, as `formatCount` prints it. */
const groupedDigitsPattern = /^[1-9]\d{0,2}(,\d{3})+$/;

/** A whole number of at least `min`, with or without commas between its thousands. */
export function parseCount(text: string, label: string, min = 0): number {
  return parseInteger(groupedDigitsPattern.test(text) ? text.replaceAll(',', '') : text, text, label, min);
}

/** A number that names something, such as a shard or a port. It takes no commas: `1,100` may be meant as a list. */
export const parseNumericId = (text: string, label: string, min = 0): number => parseInteger(text, text, label, min);

function parseInteger(digits: string, text: string, label: string, min: number): number {
  const value = Number(digits);
  if (!/^\d+$/.test(digits) || !Number.isSafeInteger(value) || value < min) {
    throw new RingraftError('BAD_REQUEST', `${label} must be a whole number of at least ${min}, not ${text}`);
  }
  return value;
}

const ageUnits = ['d', 'h', 'm', 's'].map((unit) => [unit, msPerDurationUnit[unit] as number] as const);

/** Formats a measured time, rounded to two units: `80 ms`, `3.2 s`, `12 m 30 s`, `5 h`, `2 d 23 h`. */
export function formatAge(ms: number): string {
  if (ms < 1000) return `${Math.max(0, Math.round(ms))} ms`;
  const stepMs = ageUnits[ageUnits.findIndex(([, unitMs]) => ms >= unitMs) + 1]?.[1];
  if (stepMs === undefined) return `${(ms / 1000).toFixed(1)} s`;
  const roundedMs = Math.round(ms / stepMs) * stepMs;
  return ageUnits
    .map(([unit, unitMs], index) => [Math.floor((roundedMs % (ageUnits[index - 1]?.[1] ?? Infinity)) / unitMs), unit])
    .filter(([amount]) => amount !== 0)
    .flat()
    .join(' ');
}

export const formatCount = (value: number): string => Math.round(value).toLocaleString('en-US');

/** `1 replica`, `3 replicas`. */
export const pluralize = (count: number, singularNoun: string): string =>
  `${formatCount(count)} ${singularNoun}${count === 1 ? '' : 's'}`;

/** Formats 0.125 as `12.5 %`. */
export const formatPercent = (fraction: number): string => `${(100 * fraction).toFixed(1)} %`;
