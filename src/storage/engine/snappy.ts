/**
 * A decoder for Google's Snappy format (format_description.txt of that project), with which the engines compress their
 * blocks.
 */

const literalTag = 0;
/** A longer literal stores its length after the tag: the tag values 60 to 63 mean a length field of 1 to 4 bytes. */
const maxShortLiteral = 60;

type Copy = { readonly length: number; readonly distance: number; readonly next: number };

/** Decodes the copy element at `at`. */
function copyAt(bytes: Buffer, at: number): Copy {
  const tag = bytes[at] as number;
  const byte = (offset: number): number => bytes[at + offset] ?? 0;
  switch (tag & 3) {
    case 1:
      return { length: 4 + ((tag >> 2) & 7), distance: ((tag >> 5) << 8) | byte(1), next: at + 2 };
    case 2:
      return { length: 1 + (tag >> 2), distance: byte(1) | (byte(2) << 8), next: at + 3 };
    default:
      return {
        length: 1 + (tag >> 2),
        distance: (byte(1) | (byte(2) << 8) | (byte(3) << 16) | (byte(4) << 24)) >>> 0,
        next: at + 5,
      };
  }
}

/** Locates the bytes of the literal element at `at`. */
function literalAt(bytes: Buffer, at: number): { readonly from: number; readonly length: number } {
  const short = (bytes[at] as number) >> 2;
  if (short < maxShortLiteral) return { from: at + 1, length: short + 1 };
  const width = short - maxShortLiteral + 1;
  const from = at + 1 + width;
  return { from, length: from > bytes.length ? 0 : bytes.readUIntLE(at + 1, width) + 1 };
}

/**
 * Decompresses a block. With `maxBytes`, returns at most that many bytes, and accepts truncated input, of which it decodes
 * what it can. Returns undefined if the input is not valid Snappy.
 */
export function decompress(bytes: Buffer, maxBytes?: number): Buffer | undefined {
  let total = 0;
  let at = 0;
  for (let shift = 1; ; shift *= 128) {
    const byte = bytes[at++];
    if (byte === undefined || at > 5) return undefined;
    total += (byte & 0x7f) * shift;
    if (byte < 0x80) break;
  }
  // No element expands by more than this factor. The check keeps a damaged length from exhausting memory.
  if (maxBytes === undefined && total > 64 * bytes.length) return undefined;
  const found = Buffer.allocUnsafe(Math.min(total, maxBytes ?? total));
  let filled = 0;
  while (filled < found.length) {
    if (at >= bytes.length) return maxBytes === undefined ? undefined : found.subarray(0, filled);
    if (((bytes[at] as number) & 3) === literalTag) {
      const { from, length } = literalAt(bytes, at);
      filled += bytes.copy(found, filled, Math.min(from, bytes.length), from + length);
      at = from + length;
      continue;
    }
    const { length, distance, next } = copyAt(bytes, at);
    at = next;
    if (at > bytes.length) continue;
    if (distance === 0 || distance > filled) return undefined;
    // Copies byte by byte, because source and destination may overlap.
    const end = Math.min(filled + length, found.length);
    for (; filled < end; filled++) found[filled] = found[filled - distance] as number;
  }
  return found;
}
