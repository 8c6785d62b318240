/** Snappy, with which the engines compress their blocks, and value files their values. The only file that imports `snappy`. */
import { compressSync, uncompressSync } from 'snappy';

/** No Snappy element expands by more than this factor. The limit keeps a damaged length from exhausting memory. */
const maxExpansionFactor = 64;
/** Without this option, V8 does not account for the memory of a result. */
const options = { copyOutputData: true };

/** The uncompressed length that a Snappy block declares. */
export function declaredLength(bytes: Buffer): number {
  let total = 0;
  for (const [i, byte] of bytes.subarray(0, 5).entries()) {
    total += (byte & 0x7f) * 128 ** i;
    if (byte < 0x80) break;
  }
  return total;
}

export const compress = (bytes: Buffer): Buffer => compressSync(bytes, options);

/** Returns undefined if the bytes are not valid Snappy. */
export function decompress(bytes: Buffer): Buffer | undefined {
  if (declaredLength(bytes) > maxExpansionFactor * bytes.length) return undefined;
  try {
    return uncompressSync(bytes, options) as Buffer;
  } catch {
    return undefined;
  }
}
