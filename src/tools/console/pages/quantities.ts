/** Formats sizes, counts and times for display. */
const unitFormat = (unit: string, maximumFractionDigits: number): Intl.NumberFormat =>
  new Intl.NumberFormat('en', { style: 'unit', unit, unitDisplay: 'short', maximumFractionDigits });

const byteUnits = ['kilobyte', 'megabyte', 'gigabyte', 'terabyte'];

export function bytesText(bytes: number): string {
  if (bytes < 1000) return countWithNoun(bytes, 'byte');
  const power = Math.min(byteUnits.length, Math.floor(Math.log10(bytes) / 3));
  const value = bytes / 1000 ** power;
  return unitFormat(byteUnits[power - 1] as string, value < 10 ? 1 : 0).format(value);
}

/** Formats the progress of a copy whose total is an estimate: `93 MB of about 372 MB`. */
export const copyProgressText = (bytes: number, totalBytes: number | null): string =>
  totalBytes === null ? bytesText(bytes) : `${bytesText(bytes)} of about ${bytesText(totalBytes)}`;

export const countText = (count: number): string => count.toLocaleString('en');

/** Formats a count with its noun: `1 replica`, `3 replicas`. */
export const countWithNoun = (count: number, singular: string): string =>
  `${countText(count)} ${singular}${count === 1 ? '' : 's'}`;

/** Formats a rate per second. One that is above zero never reads as 0. */
export const rateText = (rate: number): string =>
  countText(rate > 0 && rate < 1 ? Math.max(0.1, Math.round(10 * rate) / 10) : Math.round(rate));

export const msText = (ms: number): string => `${ms > 0 && ms < 10 ? ms.toFixed(1) : Math.round(ms)} ms`;

const durationUnits = [
  ['day', 2 * 86_400_000, 86_400_000],
  ['hour', 2 * 3_600_000, 3_600_000],
  ['minute', 120_000, 60_000],
  ['second', 0, 1000],
] as const;

/** Formats a duration, such as `5 hr`. */
export function durationText(ms: number): string {
  const [unit, , unitMs] = durationUnits.find(([, minMs]) => ms >= minMs) ?? durationUnits[3];
  return unitFormat(unit, 0).format(Math.floor(Math.max(0, ms) / unitMs));
}

export const timeOfDayText = (atMs: number): string => new Date(atMs).toLocaleTimeString('en-GB');
