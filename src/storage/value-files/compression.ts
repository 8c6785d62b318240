/** Snappy compression of single values, as the engines use it for their blocks. The only file that imports `snappy`. */
import { decompress } from '../engine/index.js';

export type Compression = {
  /** Undefined if this machine cannot compress. */
  readonly compress: ((value: Buffer) => Buffer) | undefined;
  /** Returns undefined if the bytes are not valid Snappy. */
  readonly decompress: (bytes: Buffer) => Buffer | undefined;
};

/** The decompress-only fallback for machines on which the native library does not load. */
export const decompressOnly: Compression = { compress: undefined, decompress: (bytes) => decompress(bytes) };

/** No Snappy element expands by more than this factor. The limit keeps a damaged length from exhausting memory. */
const maxExpansionFactor = 64;

/** The uncompressed length that a Snappy block declares. */
export function declaredLength(bytes: Buffer): number {
  let total = 0;
  for (const [i, byte] of bytes.subarray(0, 5).entries()) {
    total += (byte & 0x7f) * 128 ** i;
    if (byte < 0x80) break;
  }
  return total;
}

export async function loadCompression(): Promise<Compression> {
  const snappy = await import('snappy').catch(() => undefined);
  if (snappy === undefined) return decompressOnly;
  // Without this option, V8 does not account for the memory of a result.
  const options = { copyOutputData: true };
  return {
    compress: (value) => snappy.compressSync(value, options),
    decompress(bytes) {
      if (declaredLength(bytes) > maxExpansionFactor * bytes.length) return undefined;
      try {
        return snappy.uncompressSync(bytes, options) as Buffer;
      } catch {
        return undefined;
      }
    },
  };
}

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
