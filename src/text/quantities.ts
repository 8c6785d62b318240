/** Durations, sizes, counts and times as people write and read them. */
import { durationOf, RingraftError } from '../base/index.js';

/** `500ms`, `90s`, `1h30m`, `30d`, `1w`; a bare number is seconds. Milliseconds, at least `minMs`. */
export function parseDuration(text: string, minMs = 1): number {
  const given = text.trim();
  const ms = durationOf(/^\d+(\.\d+)?$/.test(given) ? `${given}s` : given);
  if (ms === undefined) throw new RingraftError('BAD_REQUEST', `not a duration: ${text} (try 500ms, 90s, 1h30m, 30d)`);
  if (Math.round(ms) < minMs) throw new RingraftError('BAD_REQUEST', `${text} is too short: at least ${minMs}ms`);
  return Math.round(ms);
}

const sizes: Readonly<Record<string, number>> = {
  GiB: 2 ** 30,
  MiB: 2 ** 20,
  KiB: 2 ** 10,
  GB: 1e9,
  MB: 1e6,
  kB: 1e3,
  B: 1,
};

/** `64MiB`, `100MB`, `1.5GiB`; a bare number is bytes. Whole bytes. */
export function parseSize(text: string): number {
  const match = /^(\d+(?:\.\d+)?) ?([a-z]+)?$/i.exec(text.trim());
  const wanted = (match?.[2] ?? 'B').toLowerCase();
  const unit = Object.keys(sizes).find((name) => name.toLowerCase() === wanted);
  if (match === null || unit === undefined) {
    throw new RingraftError('BAD_REQUEST', `not a size: ${text} (try 512KiB, 64MiB, 100MB)`);
  }
  return Math.round(Number(match[1]) * (sizes[unit] as number));
}

/** As people type it, exact; `parseSize` gives the same back. */
export function formatSize(bytes: number): string {
  const unit = Object.keys(sizes).find((name) => bytes > 0 && bytes % (sizes[name] as number) === 0) ?? 'B';
  return `${bytes / (sizes[unit] as number)}${unit}`;
}

/** A whole number of at least `min`. */
export function parseCount(text: string, what: string, min = 0): number {
  const value = Number(text);
  if (!/^\d+$/.test(text) || !Number.isSafeInteger(value) || value < min) {
    throw new RingraftError('BAD_REQUEST', `${what} is a whole number of at least ${min}, not ${text}`);
  }
  return value;
}

/** `12.3 MB`. */
export function formatBytes(bytes: number): string {
  const names = ['B', 'kB', 'MB', 'GB', 'TB'];
  let at = 0;
  let value = bytes;
  for (; value >= 1000 && at < names.length - 1; at++) value /= 1000;
  return `${at === 0 ? value : value.toFixed(1)} ${names[at]}`;
}

/** `80 ms`, `3.2 s`, `12 m`, `5 h`, `3 d`: how long something is ago. */
export function formatAge(ms: number): string {
  if (ms < 1000) return `${Math.max(0, Math.round(ms))} ms`;
  if (ms < 60_000) return `${(ms / 1000).toFixed(1)} s`;
  const [unit, size] = ms < 3_600_000 ? ['m', 60_000] : ms < 2 * 86_400_000 ? ['h', 3_600_000] : ['d', 86_400_000];
  return `${Math.floor(ms / Number(size))} ${unit}`;
}

export const formatCount = (value: number): string => Math.round(value).toLocaleString('en-US');

/** 2026-07-31 14:02:11, here. */
export function formatTime(wallMs: number): string {
  const at = new Date(wallMs);
  const two = (value: number): string => String(value).padStart(2, '0');
  const day = `${at.getFullYear()}-${two(at.getMonth() + 1)}-${two(at.getDate())}`;
  return `${day} ${two(at.getHours())}:${two(at.getMinutes())}:${two(at.getSeconds())}`;
}

/** `1 replica`, `3 replicas`. */
export const counted = (count: number, one: string): string => `${formatCount(count)} ${one}${count === 1 ? '' : 's'}`;

/** `12.5 %` of 0.125. */
export const percent = (part: number): string => `${(100 * part).toFixed(1)} %`;

/** A moment, with the zone it is of: without one it would depend on where the command runs. */
export function parseTime(text: string, what: string): number {
  const atMs = /^\d{4}-\d\d-\d\dT\d\d:\d\d(:\d\d(\.\d+)?)?(Z|[+-]\d\d:\d\d)$/.test(text)
    ? Date.parse(text)
    : Number.NaN;
  if (!Number.isNaN(atMs)) return atMs;
  throw new RingraftError('BAD_REQUEST', `${what} is a time such as 2026-12-18T10:15:00Z, not ${text}`);
}
