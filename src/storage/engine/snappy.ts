/** Google's Snappy, as far as reading needs it (format_description.txt of that project): the engines compress blocks with it. */

const literalTag = 0;
/** Longer literals say their length in as many bytes as they are above this. */
const maxShortLiteral = 60;

type Copy = { readonly length: number; readonly distance: number; readonly next: number };

/** The element at `at`, which is no literal. */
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

/** Where the literal's bytes are that `at` begins. */
function literalAt(bytes: Buffer, at: number): { readonly from: number; readonly length: number } {
  const short = (bytes[at] as number) >> 2;
  if (short < maxShortLiteral) return { from: at + 1, length: short + 1 };
  const width = short - maxShortLiteral + 1;
  const from = at + 1 + width;
  return { from, length: from > bytes.length ? 0 : bytes.readUIntLE(at + 1, width) + 1 };
}

/**
 * What was compressed, or its first bytes: with `most` so many, or as many as `bytes` tell that are cut short. undefined: this is not
 * Snappy.
 */
export function decompress(bytes: Buffer, most?: number): Buffer | undefined {
  let total = 0;
  let at = 0;
  for (let shift = 1; ; shift *= 128) {
    const byte = bytes[at++];
    if (byte === undefined || at > 5) return undefined;
    total += (byte & 0x7f) * shift;
    if (byte < 0x80) break;
  }
  // No element makes more of a byte than this: a damaged length must not fill the memory.
  if (most === undefined && total > 64 * bytes.length) return undefined;
  const found = Buffer.allocUnsafe(Math.min(total, most ?? total));
  let filled = 0;
  while (filled < found.length) {
    if (at >= bytes.length) return most === undefined ? undefined : found.subarray(0, filled);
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
    // Byte by byte: what is copied may reach into itself.
    const end = Math.min(filled + length, found.length);
    for (; filled < end; filled++) found[filled] = found[filled - distance] as number;
  }
  return found;
}
