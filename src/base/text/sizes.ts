/** Parses and formats human-readable sizes. A unit with `i` is a power of 1024, and any other a power of 1000. */
import { RingraftError } from '../index.js';

const prefixes = 'kMGTP';

/** A number, a prefix, `i` for a binary unit, and `B`. All but the number are optional. */
const size = /^(\d*\.?\d+)\s*(?:([kmgtp])(i)?)?(b|bytes?)?$/i;

function notASize(text: string, hint: string): RingraftError {
  return new RingraftError('BAD_REQUEST', `invalid size: ${text} (${hint})`);
}

/** `64MiB`, `512Mi`, `100MB`, `1G`, `1.5 TiB`; a bare number is bytes. The result is rounded to whole bytes. */
export function parseSize(text: string): number {
  const [, number, prefix, binary, suffix] = size.exec(text.trim()) ?? [];
  if (number === undefined) {
    const isComma = /\d,\d/.test(text);
    throw notASize(text, isComma ? 'a comma is ambiguous: write 1.5G or 1500M' : 'try 512KiB, 64Mi, 100MB, 1G');
  }
  // Kubernetes reads `m` as a thousandth, Docker as 1024², Redis as 1000², and a duration as minutes.
  if (prefix === 'm' && binary === undefined && suffix === undefined) {
    throw notASize(text, `m is ambiguous: write ${number}MB or ${number}MiB`);
  }
  const power = prefix === undefined ? 0 : prefixes.toLowerCase().indexOf(prefix.toLowerCase()) + 1;
  const bytes = Math.round(Number(number) * (binary === undefined ? 1000 : 1024) ** power);
  if (!Number.isSafeInteger(bytes)) throw notASize(text, 'it must be less than 8PiB');
  return bytes;
}

/** Parses a rate in bytes per second: a size, with or without `/s`. */
export const parseByteRate = (text: string): number => parseSize(text.replace(/\/s\s*$/i, ''));

/** From the largest to the smallest. */
const units = [...prefixes]
  .flatMap((prefix, at) => [
    { name: `${prefix}B`, bytes: 1000 ** (at + 1) },
    { name: `${prefix.toUpperCase()}iB`, bytes: 1024 ** (at + 1) },
  ])
  .reverse();

/** Formats exactly, in the largest unit that divides the size. `parseSize` is the inverse. */
export function formatSize(bytes: number): string {
  const unit = units.find((one) => bytes > 0 && bytes % one.bytes === 0);
  return unit === undefined ? `${bytes}B` : `${bytes / unit.bytes}${unit.name}`;
}

/** Formats a rounded size, such as `12.3 MB`. */
export function formatBytes(bytes: number): string {
  const names = ['B', 'kB', 'MB', 'GB', 'TB'];
  let at = 0;
  let value = bytes;
  for (; value >= 1000 && at < names.length - 1; at++) value /= 1000;
  return `${at === 0 ? value : value.toFixed(1)} ${names[at]}`;
}
