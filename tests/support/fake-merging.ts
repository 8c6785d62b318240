/**
 * Leaderless buckets for fake nodes. All nodes share one memory, so replicas never diverge. A causal context is the
 * number of the last write that was seen, and a write replaces the entries up to it.
 */
import type { BucketId } from '../../src/base/index.js';
import {
  decodeMergeRequest,
  encodeMergeFacts,
  type MapBucket,
  type MergeKind,
  mergeKinds,
  type Operation,
  OperationKind,
  type OperationResult,
} from '../../src/protocol/wire/index.js';
import { type FakeCluster, result } from './fake-cluster.js';
import { aBucket } from './maps.js';

type EntryKind = 'value' | 'count' | 'member' | 'on';
type Entry = { readonly kind: EntryKind; readonly field: string; readonly value: string; readonly number: number };

const firstId = 10;

/** One bucket for each merge kind, named after the kind. */
export const mergingBuckets: readonly MapBucket[] = mergeKinds.map((kind, at) =>
  aBucket({
    id: (firstId + at) as BucketId,
    name: kind,
    mode: 'leaderless',
    merging: { kind, writeQuorum: 2, readQuorum: 2, isStrict: false },
  }),
);

const kindOf = (bucketId: BucketId): MergeKind | undefined => mergeKinds[bucketId - firstId];

const written: Partial<Record<OperationKind, EntryKind>> = {
  [OperationKind.Put]: 'value',
  [OperationKind.Increment]: 'count',
  [OperationKind.Add]: 'member',
  [OperationKind.Enable]: 'on',
};

export class FakeMerging {
  private readonly keys = new Map<string, readonly Entry[]>();
  private last = 0;

  constructor(private readonly cluster: FakeCluster) {
    const { map, script } = cluster;
    cluster.map = { ...map, epoch: map.epoch + 1, buckets: [...map.buckets, ...mergingBuckets] };
    cluster.script = (operation, node) =>
      kindOf(operation.bucketId) === undefined ? script(operation, node) : this.answer(operation);
  }

  answer(operation: Operation): OperationResult {
    const { requestId, kind, bucketId, key, value, merging } = operation;
    const request = decodeMergeRequest(merging);
    const field = request.field.toString();
    const place = `${bucketId}/${key.toString('latin1')}`;
    const before = this.keys.get(place) ?? [];
    const entryKind = written[kind];
    const isRead = [OperationKind.Get, OperationKind.Exists, OperationKind.Contains].some((each) => each === kind);
    const seen = request.context === undefined ? this.last : Number(request.context.toString());
    const isReplaced = (entry: Entry): boolean => {
      if (entry.field !== field || entry.number > seen || kind === OperationKind.Increment) return false;
      if (kind === OperationKind.Touch) return false;
      const isOfMember = kind === OperationKind.Add || kind === OperationKind.Remove;
      return !isOfMember || entry.value === value.toString('latin1');
    };
    const left = isRead ? before : before.filter((entry) => !isReplaced(entry));
    if (!isRead) this.last++;
    const entry = { kind: entryKind ?? 'value', field, value: value.toString('latin1'), number: this.last };
    const after = entryKind === undefined ? left : [...left, entry];
    this.keys.set(place, after);
    const bucketKind = kindOf(bucketId) as MergeKind;
    const shown = field === '' ? this.shown(bucketKind, after) : this.shownField(after, field);
    const values = shown.map((one) => Buffer.from(one, 'latin1'));
    if (bucketKind === 'siblings' && !isRead) this.tellScans(place, key, values);
    const isSet =
      (field === '' ? bucketKind === 'set' : after.some((one) => one.field === field && one.kind === 'member')) &&
      isRead;
    const isContained = after.some((one) => one.kind === 'member' && one.value === value.toString('latin1'));
    return result(requestId, {
      value: isSet ? Buffer.from(JSON.stringify(shown)) : (values[0] ?? Buffer.alloc(0)),
      found: kind === OperationKind.Contains ? isContained : (isRead ? after : before).length > 0,
      number: kind === OperationKind.Increment ? Number(shown[0]) : 0,
      servedLevel: request.quorum === 1 ? 4 : 3,
      merged: encodeMergeFacts({
        context: Buffer.from(String(this.last)),
        values: isSet || values.length > 1 ? values : [],
        copies: request.quorum || 2,
        isQuorumMissed: false,
        isOverlapping: isRead && request.isStrict === true,
      }),
    });
  }

  private tellScans(place: string, key: Buffer, [value, ...others]: readonly Buffer[]): void {
    const { data } = this.cluster;
    if (value === undefined) data.delete(place);
    else {
      const beside = others.length === 0 ? null : { values: others };
      data.set(place, { key: Buffer.from(key), value, revision: 0, expiresAtMs: 0, beside });
    }
  }

  private shown(kind: MergeKind, entries: readonly Entry[]): readonly string[] {
    if (kind === 'newest') return entries.slice(-1).map(({ value }) => value);
    if (kind !== 'map') return this.shownField(entries, '', kind);
    const fields = [...new Set(entries.map(({ field }) => field))].sort();
    const whole = Object.fromEntries(fields.map((field) => [field, this.shownField(entries, field)[0]]));
    return fields.length === 0 ? [] : [JSON.stringify(whole)];
  }

  private shownField(entries: readonly Entry[], field: string, kind?: MergeKind): readonly string[] {
    const own = entries.filter((entry) => entry.field === field);
    const values = own.map(({ value }) => value);
    if (kind === 'counter' || own[0]?.kind === 'count') {
      return [String(values.reduce((sum, value) => sum + Number(value), 0))];
    }
    if (kind === 'flag' || own[0]?.kind === 'on') return [String(own.length > 0)];
    return own[0]?.kind === 'member' ? [...new Set(values)].sort() : values;
  }
}
