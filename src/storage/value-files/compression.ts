/** Snappy for single values, as the engines have it for their blocks. The only file that imports `snappy`. */
import { decompress } from '../engine/index.js';

export type Compression = {
  /** undefined: nothing is compressed here. */
  readonly compress: ((value: Buffer) => Buffer) | undefined;
  /** undefined: these bytes are not Snappy. */
  readonly decompress: (bytes: Buffer) => Buffer | undefined;
};

/** Where the library has no build for the machine. */
export const readingAlone: Compression = { compress: undefined, decompress: (bytes) => decompress(bytes) };

/** No element of Snappy makes more of a byte: a damaged length must not fill the memory. */
const maxGrowth = 64;

/** What a Snappy block says that it holds. */
export function claimedBytes(bytes: Buffer): number {
  let total = 0;
  for (const [at, byte] of bytes.subarray(0, 5).entries()) {
    total += (byte & 0x7f) * 128 ** at;
    if (byte < 0x80) break;
  }
  return total;
}

export async function loadCompression(): Promise<Compression> {
  const snappy = await import('snappy').catch(() => undefined);
  if (snappy === undefined) return readingAlone;
  // Otherwise V8 knows nothing of the memory that a result holds.
  const options = { copyOutputData: true };
  return {
    compress: (value) => snappy.compressSync(value, options),
    decompress(bytes) {
      if (claimedBytes(bytes) > maxGrowth * bytes.length) return undefined;
      try {
        return snappy.uncompressSync(bytes, options) as Buffer;
      } catch {
        return undefined;
      }
    },
  };
}

const probedStretches = 4;
const stretchBytes = 32;
/** Of the 128 bytes that are probed some 100 differ in noise, and fewer than 60 in text. */
const minDistinctInNoise = 80;
const seen = new Uint8Array(256);

/** Whether an attempt to compress it would be in vain, by a look at a few of its bytes: it is encrypted, or compressed already. */
export function looksLikeNoise(value: Buffer): boolean {
  seen.fill(0);
  let distinct = 0;
  for (let stretch = 0; stretch < probedStretches; stretch++) {
    const start = Math.floor(((stretch + 0.5) * value.length) / probedStretches);
    const end = Math.min(value.length, start + stretchBytes);
    for (let at = start; at < end; at++) {
      const byte = value[at] as number;
      distinct += 1 - (seen[byte] as number);
      seen[byte] = 1;
    }
  }
  return distinct >= minDistinctInNoise;
}
