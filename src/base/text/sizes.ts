/** Parses and formats human-readable sizes. A unit with `i` is a power of 1024, and any other a power of 1000. */
import { RingraftError } from '../index.js';

const unitPrefixes = 'kMGTP';

/** A number, a prefix, `i` for a binary unit, and `B`. All but the number are optional. */
const sizePattern = /^(\d*\.?\d+)\s*(?:([kmgtp])(i)?)?(b|bytes?)?$/i;

function invalidSizeError(text: string, hint: string): RingraftError {
  return new RingraftError('BAD_REQUEST', `invalid size: ${text} (${hint})`);
}

/** `64MiB`, `512Mi`, `100MB`, `1G`, `1.5 TiB`; a bare number is bytes. The result is rounded to whole bytes. */
export function parseSize(text: string): number {
  const [, amount, prefix, binaryMarker, suffix] = sizePattern.exec(text.trim()) ?? [];
  if (amount === undefined) {
    const hasComma = /\d,\d/.test(text);
    throw invalidSizeError(
      text,
      hasComma ? 'a comma is ambiguous: write 1.5G or 1500M' : 'try 512KiB, 64Mi, 100MB, 1G',
    );
  }
  // Kubernetes reads `m` as a thousandth, Docker as 1024², Redis as 1000², and a duration as minutes.
  if (prefix === 'm' && binaryMarker === undefined && suffix === undefined) {
    throw invalidSizeError(text, `m is ambiguous: write ${amount}MB or ${amount}MiB`);
  }
  const power = prefix === undefined ? 0 : unitPrefixes.toLowerCase().indexOf(prefix.toLowerCase()) + 1;
  const bytes = Math.round(Number(amount) * (binaryMarker === undefined ? 1000 : 1024) ** power);
  if (!Number.isSafeInteger(bytes)) throw invalidSizeError(text, 'it must be less than 8PiB');
  return bytes;
}

/** Parses a rate in bytes per second: a size, with or without `/s`. */
export const parseByteRate = (text: string): number => parseSize(text.replace(/\/s\s*$/i, ''));

/** From the largest to the smallest. */
const units = [...unitPrefixes]
  .flatMap((prefix, unitIndex) => [
    { name: `${prefix}B`, bytes: 1000 ** (unitIndex + 1) },
    { name: `${prefix.toUpperCase()}iB`, bytes: 1024 ** (unitIndex + 1) },
  ])
  .reverse();

/** Formats exactly, in the largest unit that divides the size. `parseSize` is the inverse. */
export function formatExactSize(bytes: number): string {
  const unit = units.find((candidate) => bytes > 0 && bytes % candidate.bytes === 0);
  return unit === undefined ? `${bytes}B` : `${bytes / unit.bytes}${unit.name}`;
}

/** Formats a rounded size, such as `12.3 MB`. */
export function formatBytes(bytes: number): string {
  const unitNames = ['B', 'kB', 'MB', 'GB', 'TB'];
  let unitIndex = 0;
  let value = bytes;
  for (; value >= 1000 && unitIndex < unitNames.length - 1; unitIndex++) value /= 1000;
  return `${unitIndex === 0 ? value : value.toFixed(1)} ${unitNames[unitIndex]}`;
}
