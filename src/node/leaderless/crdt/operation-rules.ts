/** Validation: which operations are allowed for each merge kind, and for the current type of a map field. */
import { isUtf8 } from 'node:buffer';
import type { ErrorCode } from '../../../base/index.js';
import { type MergeKind, maxFieldBytes, OperationKind } from '../../../protocol/wire/index.js';
import { type CrdtEntry, EntryKind } from './entry.js';
import { isVisible } from './expiry.js';

export type CrdtRefusal = { readonly code: ErrorCode; readonly message: string };

const { Value, Register, Count, Member, On } = EntryKind;

/**
 * The kinds of entry that a field may hold. If concurrent writes gave a field several kinds, reads show the first in
 * this list.
 */
const fieldKindsByPrecedence: readonly EntryKind[] = [Register, Count, Member, On];

const kindNames: Readonly<Record<EntryKind, string>> = {
  [Value]: 'a value',
  [Register]: 'a value',
  [Count]: 'a counter',
  [Member]: 'a set',
  [On]: 'a flag',
};

const entryKindByMergeKind: Readonly<Record<Exclude<MergeKind, 'map'>, EntryKind>> = {
  siblings: Value,
  newest: Register,
  counter: Count,
  set: Member,
  flag: On,
};

/** The kinds of entry that each operation acts on. An operation that is not listed acts on any kind. */
const targetKindsByOperation: Readonly<Partial<Record<OperationKind, readonly EntryKind[]>>> = {
  [OperationKind.Put]: [Value, Register],
  [OperationKind.Touch]: [Value, Register],
  [OperationKind.Increment]: [Count],
  [OperationKind.Add]: [Member],
  [OperationKind.Remove]: [Member],
  [OperationKind.Contains]: [Member],
  [OperationKind.Enable]: [On],
  [OperationKind.Disable]: [On],
};

const supportedWrites: Readonly<Record<MergeKind, string>> = {
  siblings: 'put, touch and del',
  newest: 'put, touch and del',
  counter: 'incr and del',
  set: 'add, remove and del',
  flag: 'enable, disable and del',
  map: 'put, touch, incr, add, remove, enable and disable, each with a field, and del',
};

const badRequest = (message: string): CrdtRefusal => ({ code: 'BAD_REQUEST', message });

/** The refusal of an operation that the merge kind does not support. */
export const unsupportedWriteRefusal = (mergeKind: MergeKind): CrdtRefusal =>
  badRequest(
    `a leaderless bucket with the merge setting ${mergeKind} supports only these writes: ${supportedWrites[mergeKind]}`,
  );

/** Returns a refusal if the operation or field is invalid for this merge kind. */
export function validateOperation(mergeKind: MergeKind, kind: OperationKind, field: string): CrdtRefusal | undefined {
  const targetKinds = targetKindsByOperation[kind];
  if (mergeKind !== 'map') {
    if (field !== '')
      return badRequest(`a field requires a bucket of maps, but the merge setting of this bucket is ${mergeKind}`);
    return targetKinds === undefined || targetKinds.includes(entryKindByMergeKind[mergeKind])
      ? undefined
      : unsupportedWriteRefusal(mergeKind);
  }
  if (field === '') return targetKinds === undefined ? undefined : unsupportedWriteRefusal(mergeKind);
  if (field.length > maxFieldBytes) return badRequest(`a field name can have at most ${maxFieldBytes} bytes`);
  return isUtf8(Buffer.from(field, 'latin1')) ? undefined : badRequest('a field name must be valid UTF-8');
}

/** Returns a refusal if the operation does not match the field's current type. A put may replace any type. */
export function validateFieldType(
  entries: readonly CrdtEntry[],
  kind: OperationKind,
  field: string,
  nowMs: number,
): CrdtRefusal | undefined {
  const targetKinds = targetKindsByOperation[kind];
  if (targetKinds === undefined || kind === OperationKind.Put) return undefined;
  const currentKind = kindOfField(entries, field, nowMs);
  if (currentKind === undefined || targetKinds.includes(currentKind)) return undefined;
  const name = Buffer.from(field, 'latin1').toString();
  return badRequest(
    `field ${name} holds ${kindNames[currentKind]}, not ${kindNames[targetKinds.at(-1) as EntryKind]}: delete it first`,
  );
}

/** Returns undefined if the field has no visible entry. */
export function kindOfField(entries: readonly CrdtEntry[], field: string, nowMs: number): EntryKind | undefined {
  return fieldKindsByPrecedence.find((kind) =>
    entries.some((entry) => entry.field === field && entry.kind === kind && isVisible(entry, nowMs)),
  );
}
