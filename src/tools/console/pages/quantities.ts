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

const durationUnits = [
  ['days', 86_400_000],
  ['hours', 3_600_000],
  ['minutes', 60_000],
  ['seconds', 1000],
] as const;
const durationFormat = new Intl.DurationFormat('en', { style: 'short' });

/** Formats a duration: `3.2 ms`, `44 sec`, `2 days, 23 hr`. From a minute on, it is rounded to `unitCount` adjacent units. */
export function durationText(ms: number, unitCount = 2): string {
  const largest = durationUnits.findIndex(([, unitMs]) => ms >= unitMs);
  if (ms < 60_000) {
    const [unit, value] = largest < 0 ? ['millisecond', Math.max(0, ms)] : ['second', ms / 1000];
    return unitFormat(unit, value < 10 ? 1 : 0).format(value);
  }
  const stepMs = durationUnits[largest + unitCount - 1]?.[1] ?? 1000;
  const roundedMs = Math.round(ms / stepMs) * stepMs;
  const amounts = durationUnits.map(([unit, unitMs], index) => [
    unit,
    Math.floor((roundedMs % (durationUnits[index - 1]?.[1] ?? Infinity)) / unitMs),
  ]);
  return durationFormat.format(Object.fromEntries(amounts));
}

export const timeOfDayText = (atMs: number): string => new Date(atMs).toLocaleTimeString('en-GB');

const timeFormat = new Intl.DateTimeFormat('en-GB', { dateStyle: 'medium', timeStyle: 'medium' });

/** Formats a date and time in the browser's time zone: `9 Jan 2027, 14:03:07`. */
export const timeText = (atMs: number): string => timeFormat.format(atMs);
