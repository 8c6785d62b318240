/**
 * Leaderless buckets for fake nodes. All nodes share one memory, so replicas never diverge. A causal context is the
 * number of the last write that was seen, and a write replaces the entries up to it.
 */
import type { BucketId } from '../../../src/base/index.js';
import {
  decodeMergeRequest,
  encodeMergeMetadata,
  type MapBucket,
  type MergeKind,
  mergeKinds,
  type Operation,
  OperationKind,
  type OperationResult,
} from '../../../src/protocol/wire/index.js';
import { aBucket } from '../builders/maps.js';
import { type FakeCluster, result } from './fake-cluster.js';

type EntryKind = 'value' | 'count' | 'member' | 'on';
type LeaderlessEntry = {
  readonly kind: EntryKind;
  readonly field: string;
  readonly value: string;
  readonly writeNumber: number;
};

const firstId = 10;

/** One bucket for each merge kind, named after the kind. */
const leaderlessBuckets: readonly MapBucket[] = mergeKinds.map((kind, at) =>
  aBucket({
    id: (firstId + at) as BucketId,
    name: kind,
    mode: 'leaderless',
    merging: { kind, writeQuorum: 2, readQuorum: 2, isStrict: false },
  }),
);

const kindOf = (bucketId: BucketId): MergeKind | undefined => mergeKinds[bucketId - firstId];

const entryKindByOperation: Partial<Record<OperationKind, EntryKind>> = {
  [OperationKind.Put]: 'value',
  [OperationKind.Increment]: 'count',
  [OperationKind.Add]: 'member',
  [OperationKind.Enable]: 'on',
};

export class FakeLeaderless {
  private readonly keys = new Map<string, readonly LeaderlessEntry[]>();
  private lastWriteNumber = 0;

  constructor(private readonly cluster: FakeCluster) {
    const { map, script } = cluster;
    cluster.map = { ...map, epoch: map.epoch + 1, buckets: [...map.buckets, ...leaderlessBuckets] };
    cluster.script = (operation, node) =>
      kindOf(operation.bucketId) === undefined ? script(operation, node) : this.respond(operation);
  }

  respond(operation: Operation): OperationResult {
    const { requestId, kind, bucketId, key, value, merging } = operation;
    const request = decodeMergeRequest(merging);
    const field = request.field.toString();
    const storageKey = `${bucketId}/${key.toString('latin1')}`;
    const oldEntries = this.keys.get(storageKey) ?? [];
    const entryKind = entryKindByOperation[kind];
    const isRead = [OperationKind.Get, OperationKind.Exists, OperationKind.Contains].some(
      (readKind) => readKind === kind,
    );
    const seenNumber = request.context === undefined ? this.lastWriteNumber : Number(request.context.toString());
    const isReplaced = (entry: LeaderlessEntry): boolean => {
      if (entry.field !== field || entry.writeNumber > seenNumber || kind === OperationKind.Increment) return false;
      if (kind === OperationKind.Touch) return false;
      const isMemberWrite = kind === OperationKind.Add || kind === OperationKind.Remove;
      return !isMemberWrite || entry.value === value.toString('latin1');
    };
    const remainingEntries = isRead ? oldEntries : oldEntries.filter((entry) => !isReplaced(entry));
    if (!isRead) this.lastWriteNumber++;
    const entry = {
      kind: entryKind ?? 'value',
      field,
      value: value.toString('latin1'),
      writeNumber: this.lastWriteNumber,
    };
    const newEntries = entryKind === undefined ? remainingEntries : [...remainingEntries, entry];
    this.keys.set(storageKey, newEntries);
    const bucketKind = kindOf(bucketId) as MergeKind;
    const visibleTexts =
      field === '' ? this.visibleValues(bucketKind, newEntries) : this.visibleFieldValues(newEntries, field);
    const values = visibleTexts.map((item) => Buffer.from(item, 'latin1'));
    if (bucketKind === 'siblings' && !isRead) this.updateScanData(storageKey, key, values);
    const isSet =
      (field === ''
        ? bucketKind === 'set'
        : newEntries.some((item) => item.field === field && item.kind === 'member')) && isRead;
    const isContained = newEntries.some((item) => item.kind === 'member' && item.value === value.toString('latin1'));
    return result(requestId, {
      value: isSet ? Buffer.from(JSON.stringify(visibleTexts)) : (values[0] ?? Buffer.alloc(0)),
      found: kind === OperationKind.Contains ? isContained : (isRead ? newEntries : oldEntries).length > 0,
      number: kind === OperationKind.Increment ? Number(visibleTexts[0]) : 0,
      servedLevel: request.quorum === 1 ? 4 : 3,
      merged: encodeMergeMetadata({
        context: Buffer.from(String(this.lastWriteNumber)),
        values: isSet || values.length > 1 ? values : [],
        copies: request.quorum || 2,
        isQuorumMissed: false,
        isOverlapping: isRead && request.isStrict === true,
      }),
    });
  }

  private updateScanData(storageKey: string, key: Buffer, [value, ...otherValues]: readonly Buffer[]): void {
    const { data } = this.cluster;
    if (value === undefined) data.delete(storageKey);
    else {
      const beside = otherValues.length === 0 ? null : { values: otherValues };
      data.set(storageKey, { key: Buffer.from(key), value, revision: 0, expiresAtMs: 0, beside });
    }
  }

  private visibleValues(kind: MergeKind, entries: readonly LeaderlessEntry[]): readonly string[] {
    if (kind === 'newest') return entries.slice(-1).map(({ value }) => value);
    if (kind !== 'map') return this.visibleFieldValues(entries, '', kind);
    const fields = [...new Set(entries.map(({ field }) => field))].sort();
    const mapValue = Object.fromEntries(fields.map((field) => [field, this.visibleFieldValues(entries, field)[0]]));
    return fields.length === 0 ? [] : [JSON.stringify(mapValue)];
  }

  private visibleFieldValues(entries: readonly LeaderlessEntry[], field: string, kind?: MergeKind): readonly string[] {
    const fieldEntries = entries.filter((entry) => entry.field === field);
    const values = fieldEntries.map(({ value }) => value);
    if (kind === 'counter' || fieldEntries[0]?.kind === 'count') {
      return [String(values.reduce((sum, value) => sum + Number(value), 0))];
    }
    if (kind === 'flag' || fieldEntries[0]?.kind === 'on') return [String(fieldEntries.length > 0)];
    return fieldEntries[0]?.kind === 'member' ? [...new Set(values)].sort() : values;
  }
}
