/**
 * The value of an `Edit` operation: many changes to one set or map, which a node applies as one write
 * (docs/internals/data-format.md). Each count precedes its items, so that a node can refuse an oversized edit before it
 * allocates memory for it.
 */
import { emptyBytes, isRingraftError, RingraftError } from '../../../base/index.js';
import { OperationKind } from '../operations.js';
import { maxTtlMs } from './bucket-settings.js';

export type EditPart = {
  readonly kind: OperationKind;
  /** Empty: the field that the operation names, if any. */
  readonly field: Buffer;
  /** The members of an `Add` or `Remove`, the value of a `Put`, the amount of an `Increment` as decimal text. Otherwise empty. */
  readonly values: readonly Buffer[];
  /** 0 or absent: the TTL of the operation. */
  readonly ttlMs?: number;
};

/** Each member counts as one item, and so does each other change. */
export const maxEditItems = 65_536;

const { Put, Delete, Increment, Add, Remove, Enable, Disable } = OperationKind;

/** How many values a part of each kind has; undefined: any number. */
const valueCounts: ReadonlyMap<number, number | undefined> = new Map([
  [Put, 1],
  [Increment, 1],
  [Delete, 0],
  [Enable, 0],
  [Disable, 0],
  [Add, undefined],
  [Remove, undefined],
]);

const hasIncrementsFlag = 1;
/** Set in the kind byte of a part if a TTL follows. */
const ttlFlag = 0x80;
const lengthBytes = 4;
const ttlBytes = 6;

const maxRepeatableEditBytes = 4096;

/**
 * Whether a client may retry the encoded edit on another node when it gets no response. An increment would count twice.
 * A member that two nodes added takes its space twice, so a large edit could overfill its key.
 */
export const isEditRepeatable = (encodedEdit: Buffer): boolean =>
  encodedEdit[0] !== hasIncrementsFlag && encodedEdit.length <= maxRepeatableEditBytes;

/** Throws TOO_LARGE. */
export function checkEditItems(itemCount: number): void {
  if (itemCount <= maxEditItems) return;
  throw new RingraftError('TOO_LARGE', `an edit can have at most ${maxEditItems} members and other changes; split it`);
}

function checkedTtl(ttlMs: number): number {
  if (ttlMs <= maxTtlMs) return ttlMs;
  throw new RingraftError('BAD_REQUEST', 'a TTL must be at most ten years');
}

/** Throws BAD_REQUEST or TOO_LARGE. */
export function encodeEdit(parts: readonly EditPart[]): Buffer {
  let [size, itemCount] = [1 + lengthBytes, 0];
  for (const { field, values, ttlMs } of parts) {
    size += 1 + (ttlMs ? ttlBytes : 0) + 2 * lengthBytes + field.length;
    for (const value of values) size += lengthBytes + value.length;
    itemCount += Math.max(1, values.length);
  }
  checkEditItems(itemCount);
  const bytes = Buffer.allocUnsafe(size);
  let offset = bytes.writeUInt8(parts.some(({ kind }) => kind === Increment) ? hasIncrementsFlag : 0);
  const writeLengthPrefixed = (data: Buffer): void => {
    offset = bytes.writeUInt32BE(data.length, offset);
    offset += data.copy(bytes, offset);
  };
  offset = bytes.writeUInt32BE(parts.length, offset);
  for (const { kind, field, values, ttlMs } of parts) {
    offset = bytes.writeUInt8(ttlMs ? kind | ttlFlag : kind, offset);
    if (ttlMs) offset = bytes.writeUIntBE(checkedTtl(ttlMs), offset, ttlBytes);
    writeLengthPrefixed(field);
    offset = bytes.writeUInt32BE(values.length, offset);
    for (const value of values) writeLengthPrefixed(value);
  }
  return bytes;
}

const malformedEditError = (): RingraftError =>
  new RingraftError('BAD_REQUEST', 'the changes of the edit are malformed');

/** Fields and values are views of the input. Throws BAD_REQUEST or TOO_LARGE. */
export function decodeEdit(bytes: Buffer): readonly EditPart[] {
  let offset = 1;
  const advance = (length: number): number => {
    if (offset + length > bytes.length) throw malformedEditError();
    offset += length;
    return offset - length;
  };
  const readLength = (): number => bytes.readUInt32BE(advance(lengthBytes));
  const readLengthPrefixed = (): Buffer => bytes.subarray(advance(readLength()), offset);
  const parts: EditPart[] = [];
  let itemCount = 0;
  for (let remainingParts = readLength(); remainingParts > 0; remainingParts--) {
    const kindByte = bytes.readUInt8(advance(1));
    const kind = (kindByte & ~ttlFlag) as OperationKind;
    const ttlMs = kindByte === kind ? 0 : checkedTtl(bytes.readUIntBE(advance(ttlBytes), ttlBytes));
    const field = readLengthPrefixed();
    const count = readLength();
    if (!valueCounts.has(kind) || (valueCounts.get(kind) ?? count) !== count) throw malformedEditError();
    itemCount += Math.max(1, count);
    checkEditItems(itemCount);
    parts.push({ kind, field, values: Array.from({ length: count }, readLengthPrefixed), ttlMs });
  }
  if (offset < bytes.length) throw malformedEditError();
  return parts;
}

/** The longest member or value of an encoded edit. Empty for one that `decodeEdit` refuses. */
export function longestValueInEdit(bytes: Buffer): Buffer {
  let longestValue = emptyBytes;
  try {
    for (const { values } of decodeEdit(bytes)) {
      for (const value of values) if (value.length > longestValue.length) longestValue = value;
    }
  } catch (error) {
    if (!isRingraftError(error)) throw error;
  }
  return longestValue;
}
