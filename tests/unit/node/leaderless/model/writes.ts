/** The operations of the model's clients, and which of the writer's visible entries each one must replace. */
import { type BucketId, emptyBytes, type Random, randomBetween } from '../../../../../src/base/index.js';
import { type CrdtEntry, EntryKind } from '../../../../../src/node/leaderless/crdt/entry.js';
import type { ObjectKey } from '../../../../../src/node/leaderless/replicas/object-key.js';
import { type MergeKind, mergeKinds, OperationKind } from '../../../../../src/protocol/wire/index.js';

export type ModelKey = {
  readonly at: number;
  readonly name: string;
  readonly merge: MergeKind;
  readonly key: ObjectKey;
};

export const modelKey = (at: number, merge: MergeKind): ModelKey => {
  const bucketId = (mergeKinds.indexOf(merge) + 1) as BucketId;
  return { at, name: `${merge} ${at}`, merge, key: { bucketId, key: Buffer.from(String(at)) } };
};

export type ModelOperation = {
  readonly kind: OperationKind;
  readonly field: string;
  readonly value: Buffer;
  readonly hasTimeToLive: boolean;
};

const { Put, Delete, Touch, Increment, Add, Remove, Enable, Disable } = OperationKind;

/** Frequent operations are listed several times. */
const operations = {
  siblings: [Put, Put, Put, Put, Delete, Touch],
  newest: [Put, Put, Put, Put, Delete, Delete, Touch],
  counter: [Increment, Increment, Increment, Delete],
  set: [Add, Add, Add, Remove, Remove, Delete],
  flag: [Enable, Enable, Enable, Disable, Disable, Delete],
  map: [Put, Put, Increment, Increment, Add, Add, Remove, Enable, Disable, Delete, Delete, Touch],
} as const;

const withTimeToLive: ReadonlySet<OperationKind> = new Set([Put, Touch, Add, Enable]);

export function drawOperation(random: Random, merge: MergeKind, value: () => string): ModelOperation {
  const pick = <T>(list: readonly T[]): T => list[randomBetween(random, 0, list.length - 1)] as T;
  const kind = pick<OperationKind>(operations[merge]);
  const isWhole = merge !== 'map' || (kind === Delete && pick([true, false, false]));
  const isOfMember = kind === Add || kind === Remove;
  return {
    kind,
    field: isWhole ? '' : pick(['f', 'g']),
    value: isOfMember ? Buffer.from(pick(['p', 'q'])) : kind === Delete ? emptyBytes : Buffer.from(value()),
    hasTimeToLive: withTimeToLive.has(kind) && pick([true, false, false, false]),
  };
}

/** Whether the operation replaces an entry that its writer sees. */
export function isMeant({ kind, field, value }: ModelOperation, merge: MergeKind, entry: CrdtEntry): boolean {
  const isInField = entry.field === field;
  switch (kind) {
    case Put:
      return isInField;
    case Delete:
      return isInField || (merge === 'map' && field === '');
    case Touch:
      return isInField && (entry.kind === EntryKind.Value || entry.kind === EntryKind.Register);
    case Add:
    case Remove:
      return isInField && entry.kind === EntryKind.Member && entry.member === value.toString();
    case Enable:
    case Disable:
      return isInField && entry.kind === EntryKind.On;
    default:
      return false;
  }
}
