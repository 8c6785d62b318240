/**
 * A decoder for Google's Snappy format (format_description.txt of that project), with which the engines compress their
 * blocks.
 */

const literalTag = 0;
/** A longer literal stores its length after the tag: the tag values 60 to 63 mean a length field of 1 to 4 bytes. */
const maxShortLiteralBytes = 60;

type CopyElement = { readonly length: number; readonly distance: number; readonly nextOffset: number };

/** Decodes the copy element at `offset`. */
function decodeCopyElement(bytes: Buffer, offset: number): CopyElement {
  const tag = bytes[offset] as number;
  const byte = (delta: number): number => bytes[offset + delta] ?? 0;
  switch (tag & 3) {
    case 1:
      return { length: 4 + ((tag >> 2) & 7), distance: ((tag >> 5) << 8) | byte(1), nextOffset: offset + 2 };
    case 2:
      return { length: 1 + (tag >> 2), distance: byte(1) | (byte(2) << 8), nextOffset: offset + 3 };
    default:
      return {
        length: 1 + (tag >> 2),
        distance: (byte(1) | (byte(2) << 8) | (byte(3) << 16) | (byte(4) << 24)) >>> 0,
        nextOffset: offset + 5,
      };
  }
}

/** Locates the bytes of the literal element at `offset`. */
function literalAt(bytes: Buffer, offset: number): { readonly start: number; readonly length: number } {
  const shortLength = (bytes[offset] as number) >> 2;
  if (shortLength < maxShortLiteralBytes) return { start: offset + 1, length: shortLength + 1 };
  const lengthFieldBytes = shortLength - maxShortLiteralBytes + 1;
  const start = offset + 1 + lengthFieldBytes;
  return { start, length: start > bytes.length ? 0 : bytes.readUIntLE(offset + 1, lengthFieldBytes) + 1 };
}

/**
 * Decompresses a block. With `maxBytes`, returns at most that many bytes, and accepts truncated input, of which it decodes
 * what it can. Returns undefined if the input is not valid Snappy.
 */
export function decompress(bytes: Buffer, maxBytes?: number): Buffer | undefined {
  let uncompressedBytes = 0;
  let offset = 0;
  for (let shift = 1; ; shift *= 128) {
    const byte = bytes[offset++];
    if (byte === undefined || offset > 5) return undefined;
    uncompressedBytes += (byte & 0x7f) * shift;
    if (byte < 0x80) break;
  }
  // No element expands by more than this factor. The check keeps a damaged length from exhausting memory.
  if (maxBytes === undefined && uncompressedBytes > 64 * bytes.length) return undefined;
  const output = Buffer.allocUnsafe(Math.min(uncompressedBytes, maxBytes ?? uncompressedBytes));
  let outputLength = 0;
  while (outputLength < output.length) {
    if (offset >= bytes.length) return maxBytes === undefined ? undefined : output.subarray(0, outputLength);
    if (((bytes[offset] as number) & 3) === literalTag) {
      const { start, length } = literalAt(bytes, offset);
      outputLength += bytes.copy(output, outputLength, Math.min(start, bytes.length), start + length);
      offset = start + length;
      continue;
    }
    const { length, distance, nextOffset } = decodeCopyElement(bytes, offset);
    offset = nextOffset;
    if (offset > bytes.length) continue;
    if (distance === 0 || distance > outputLength) return undefined;
    // Copies byte by byte, because source and destination may overlap.
    const end = Math.min(outputLength + length, output.length);
    for (; outputLength < end; outputLength++) output[outputLength] = output[outputLength - distance] as number;
  }
  return output;
}
