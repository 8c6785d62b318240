/**
 * Builds the pages of a subscription to a sharded bucket, from the change ring.
 *
 * Invariants:
 * 1. For each shard, a page holds every change applied after the subscriber's revision, up to the revision in the page.
 *    Otherwise it reports that some changes are no longer in memory.
 * 2. A page fits into one message. The shards that do not fit are omitted, and come first in the next page.
 */
import { type BucketId, emptyBytes, type ShardId } from '../../../base/index.js';
import {
  type ChangeFeedResponse,
  type ChangesQuery,
  KeyChange,
  type ShardChange,
  type ShardChanges,
} from '../../../protocol/wire/index.js';
import type { ChangeRingEntry, StateMachine } from '../../../storage/state-machine/index.js';
import type { LedShards } from './led-shards.js';
import type { PageBuilder, Subscriptions } from './subscriptions.js';

/** The maximum number of changes per shard in one page. */
export const maxChangesPerResponse = 4096;
/** A longer value is left out of the page, and the subscriber reads it separately. */
const maxValueBytes = 64 * 1024;
/** The encoded size of a change without its key and value. */
const changeOverheadBytes = 40;
/** The encoded size of a shard in a page, without its changes and its failover log. */
const shardOverheadBytes = 24;
/** The limit of the leaders' names in one page. They are only hints, so further ones are left empty. */
const maxLeaderHintBytes = 4 * 1024;

/** The subscriber's position in one shard. */
type ShardPosition = {
  readonly shardId: ShardId;
  /** The subscriber has every change up to this revision. A negative one asks only for the newest revision. */
  revision: number;
  /** The number that the subscriber's failover log has for `revision`. Undefined if it wants no log. */
  readonly failoverNumber: number | undefined;
  /** The bucket may have unsent changes after this revision. Undefined if it has none up to the scanned revision. */
  changedAfter: number | undefined;
};

export type ChangePagesDeps = {
  readonly store: StateMachine;
  readonly ledShards: LedShards;
  readonly subscriptions: Pick<Subscriptions, 'scannedRevisionOf'>;
};

export class ChangePages implements PageBuilder {
  readonly bucketId: BucketId;
  readonly shardIds: readonly ShardId[];
  private readonly positions = new Map<ShardId, ShardPosition>();
  /** The shards that the next page looks at, in this order. */
  private readonly pendingPositions: Set<ShardPosition>;

  /**
   * `capacityBytes` is the space for changes in one message. `confirmedShards` are the only shards that count as led, if
   * the request is for a linearizable page.
   */
  constructor(
    private readonly deps: ChangePagesDeps,
    private readonly query: ChangesQuery,
    private readonly capacityBytes: number,
    private readonly confirmedShards?: ReadonlySet<ShardId>,
  ) {
    const { shards, since, failoverNumbers } = query;
    const firstIndex = firstShardIndexOf(query);
    for (let step = 0; step < shards.length; step++) {
      const index = (firstIndex + step) % shards.length;
      const shardId = shards[index] as ShardId;
      const revision = (since[index] ?? 0) - 1;
      const failoverNumber = failoverNumbers?.[index];
      this.positions.set(shardId, { shardId, revision, failoverNumber, changedAfter: revision });
    }
    this.bucketId = query.bucketId;
    this.shardIds = [...this.positions.keys()];
    this.pendingPositions = new Set(this.positions.values());
  }

  examine(shardId: ShardId, changedAfter?: number): void {
    const position = this.positions.get(shardId);
    if (position === undefined) return;
    position.changedAfter ??= changedAfter;
    this.pendingPositions.add(position);
  }

  /** A shard that is still at the subscriber's revision is omitted, unless the page is linearizable. */
  build(isDue: boolean): ChangeFeedResponse | undefined {
    const page: ChangeFeedResponse = { shards: [], notLed: [], leaders: [] };
    let bytesLeft = Math.min(this.capacityBytes, this.query.maxBytes || Number.POSITIVE_INFINITY);
    let hintBytes = 0;
    let hasNews = false;
    let isFull = false;
    for (const position of this.pendingPositions) {
      const { shardId, revision } = position;
      if (!this.isLed(shardId)) {
        const leader = this.deps.ledShards.leaderHintFor(shardId);
        hintBytes += leader.length;
        page.notLed.push(shardId);
        page.leaders.push(hintBytes <= maxLeaderHintBytes ? leader : '');
        continue;
      }
      if (isFull) continue;
      const failoverLog = this.failoverLogFor(position);
      const headerBytes = shardOverheadBytes + (failoverLog?.length ?? 0);
      const shardChanges = this.changesOf(position, bytesLeft - headerBytes);
      if (shardChanges.changes.length > 0 || shardChanges.isForgotten || revision < 0) hasNews = true;
      else position.changedAfter = undefined;
      if (!this.query.isFresh && shardChanges.revision === revision && failoverLog === undefined) {
        this.pendingPositions.delete(position);
        continue;
      }
      bytesLeft -= headerBytes;
      for (const change of shardChanges.changes) bytesLeft -= bytesOf(change);
      isFull = bytesLeft < 0;
      if (isFull && page.shards.length > 0) continue;
      page.shards.push(failoverLog === undefined ? shardChanges : { ...shardChanges, failoverLog });
    }
    return isDue || hasNews || isFull || page.notLed.length > 0 ? page : undefined;
  }

  /** The subscriber has to act on another leader, another history, and a leader that is behind it. */
  advance({ shards, notLed }: ChangeFeedResponse): boolean {
    if (notLed.length > 0) return false;
    for (const { shard, revision, failoverLog, hasMore } of shards) {
      const position = this.positions.get(shard as ShardId) as ShardPosition;
      if (failoverLog !== undefined || revision < position.revision) return false;
      position.revision = revision;
      position.changedAfter = undefined;
      this.pendingPositions.delete(position);
      if (hasMore === true) this.examine(position.shardId, revision);
    }
    return true;
  }

  private isLed(shardId: ShardId): boolean {
    const { ledShards } = this.deps;
    const isLeader = this.confirmedShards?.has(shardId) ?? ledShards.groupOf(shardId) !== undefined;
    return isLeader && ledShards.hasRange(shardId, this.query.shardCount);
  }

  /** Returns undefined if the subscriber wants no failover log, or already has its entry for the newest revision. */
  private failoverLogFor({ shardId, failoverNumber }: ShardPosition): Buffer | undefined {
    if (failoverNumber === undefined) return undefined;
    const { store } = this.deps;
    const log = store.failoverLogOf(shardId);
    return log.failoverNumberAt(store.revisionOf(shardId)) === failoverNumber ? undefined : log.bytes;
  }

  private changesOf({ shardId, revision, changedAfter }: ShardPosition, bytesLeft: number): ShardChanges {
    const { store, ledShards, subscriptions } = this.deps;
    const { prefix = emptyBytes, isExact = false } = this.query;
    const newestRevision = store.revisionOf(shardId);
    const afterRevision = Math.max(revision, changedAfter ?? subscriptions.scannedRevisionOf(shardId));
    const changes =
      afterRevision < 0 ? [] : store.changesSince(shardId, afterRevision, this.bucketId, { prefix, isExact });
    if (changes === undefined) return { shard: shardId, revision: newestRevision, isForgotten: true, changes: [] };
    return takeChangesThatFit(
      { shard: shardId, revision: newestRevision, isForgotten: false },
      changes,
      (change) => (ledShards.ownsKey(shardId, change.key) ? this.toShardChange(change) : undefined),
      bytesLeft,
      maxChangesPerResponse,
    );
  }

  /** Leaves out a value that no message could carry. */
  private toShardChange(change: ChangeRingEntry): ShardChange {
    const value = change.value ?? this.cachedValueOf(change);
    const fits = value !== undefined && value.length <= Math.max(0, this.capacityBytes - change.key.length);
    return shardChangeOf(change, fits ? value : undefined);
  }

  /**
   * A value that the change ring did not keep is taken from the value cache, unless the key has changed again. In that
   * case the later change is reported too.
   */
  private cachedValueOf({ kind, bucketId, key, revision }: ChangeRingEntry): Buffer | undefined {
    if (kind !== KeyChange.Put) return undefined;
    const cachedEntry = this.deps.store.getCached(bucketId, key, 0);
    if (typeof cachedEntry !== 'object' || cachedEntry.value?.revision !== revision) return undefined;
    const { value } = cachedEntry.value;
    return value.length > maxValueBytes ? undefined : Buffer.from(value);
  }
}

/**
 * The index of the shard that comes first in the first page. It is a hash of the subscriber's revisions, so it varies with
 * every request, and a shard that fills each message cannot starve those after it.
 */
function firstShardIndexOf({ shards, since }: ChangesQuery): number {
  const hash = since.reduce((sum, revision) => Math.imul((sum ^ (sum >>> 15)) + revision, 0x9e3779b1), 0);
  return Math.floor(((hash >>> 0) / 2 ** 32) * shards.length);
}

const bytesOf = ({ key, value }: ShardChange): number => changeOverheadBytes + key.length + value.length;

/**
 * Takes as many changes as fit into `bytesLeft` bytes, and at least one. The values of the remaining changes are not read.
 * `convert` returns undefined to skip a change.
 */
export function takeChangesThatFit<SourceChange>(
  { shard, revision, isForgotten }: Pick<ShardChanges, 'shard' | 'revision' | 'isForgotten'>,
  sourceChanges: Iterable<SourceChange>,
  convert: (change: SourceChange) => ShardChange | undefined,
  bytesLeft: number,
  maxCount = Number.POSITIVE_INFINITY,
): ShardChanges {
  const changes: ShardChange[] = [];
  let bytes = 0;
  for (const sourceChange of sourceChanges) {
    const change = convert(sourceChange);
    if (change === undefined) continue;
    const lastChange = changes.at(-1);
    bytes += bytesOf(change);
    if (lastChange !== undefined && (bytes > bytesLeft || changes.length === maxCount))
      return { shard, revision: lastChange.revision, isForgotten, changes, hasMore: true };
    changes.push(change);
  }
  return { shard, revision, isForgotten, changes };
}

export function shardChangeOf(
  { revision, kind, bucketId, key, expiresAtMs, isLeased }: Omit<ChangeRingEntry, 'value'>,
  value: Buffer | undefined,
): ShardChange {
  const lacksValue = value === undefined && kind === KeyChange.Put;
  const change = { revision, kind, bucketId, key, value: value ?? emptyBytes, lacksValue, expiresAtMs };
  return isLeased ? { ...change, isLeased } : change;
}
