/** A cheap guess that spares the attempt to compress a value. */

const probedRanges = 4;
const probeBytes = 32;
/** The 128 probed bytes have about 100 distinct values in random data, and fewer than 60 in text. */
const minDistinctBytesIfRandom = 80;
const seenBytes = new Uint8Array(256);

/**
 * Guesses from a few bytes whether a value is incompressible, for example because it is encrypted or already
 * compressed.
 */
export function looksIncompressible(value: Buffer): boolean {
  seenBytes.fill(0);
  let distinctCount = 0;
  for (let range = 0; range < probedRanges; range++) {
    const start = Math.floor(((range + 0.5) * value.length) / probedRanges);
    const end = Math.min(value.length, start + probeBytes);
    for (let i = start; i < end; i++) {
      const byte = value[i] as number;
      distinctCount += 1 - (seenBytes[byte] as number);
      seenBytes[byte] = 1;
    }
  }
  return distinctCount >= minDistinctBytesIfRandom;
}
