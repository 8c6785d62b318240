/**
 * Reads at levels `one` and `quorum`, which any replica answers from its applied state, whether or not it leads.
 *
 * Invariants:
 * 1. A response shows only committed entries, and a state between its `appliedIndex` and its `shownIndex`. With a
 *    single index for both bounds, a quorum read would prove too much or a session could go back in time. A key locked
 *    by a transaction that may have committed can be older than what a session has seen.
 * 2. At level `quorum`, `touchedIndex` covers every unapplied entry in this replica's log, committed or not. From a
 *    majority of responses, a client can therefore tell whether it has seen the newest acknowledged write
 *    (docs/internals/consistency.md, "Reads"; src/router/reads/quorum-proof.ts).
 * 3. A replica serves no reads while its state is being replaced, or while it is damaged and other replicas can serve
 *    them.
 */
import { bytesToMapKey } from '../../../../base/index.js';
import {
  CommandKind,
  ConsistencyLevel,
  decodeCommandBatch,
  decodeTransactionStep,
  type KeyName,
  keysOfPage,
  keysOfStep,
  type LogCommand,
  type Operation,
  type OperationResult,
} from '../../../../protocol/wire/index.js';
import { EntryType, type RaftEntry } from '../../../../raft/index.js';
import type { PointReadResult } from '../../../../storage/state-machine/index.js';
import type { RaftGroup } from '../../groups/group.js';
import type { PendingNodeOperation } from '../../groups/pending.js';
import type { BucketQuotas } from '../../quotas/bucket-quotas.js';
import { mayHideWrite } from '../../transactions/lock-resolver.js';
import type { OperationResponder } from '../operation-responder.js';
import { errorResult, keyMovedResult, readResult, sendQueueFullResult, stateReplacedResult } from '../results.js';
import { type PointRead, PointReader, type PointReaderDeps } from './point-reader.js';

export type LocalReplicaReadsDeps = PointReaderDeps & {
  readonly responder: Pick<OperationResponder, 'respond'>;
  readonly quotas?: Pick<BucketQuotas, 'recordRead'>;
};

/** `admit` sets the mutable fields, which describe the replica just before the value is read. */
type ReplicaRead = PointRead & { appliedIndex: number; metadata: Partial<OperationResult> | undefined };

/** The `touchedIndex` of a locked key. The transaction's outcome will appear in a future entry. */
const lockedKeyTouchedIndex = 2 ** 48 - 1;

/** Combines a bucket and a key into one string. */
const qualifiedKeyOf = (bucketId: number, key: Buffer): string => `${bucketId} ${bytesToMapKey(key)}`;

export class LocalReplicaReads {
  /** Caches the keys that each entry touches. */
  private readonly keysByEntry = new WeakMap<RaftEntry, ReadonlySet<string>>();
  private readonly reader: PointReader<ReplicaRead>;

  constructor(private readonly deps: LocalReplicaReadsDeps) {
    this.reader = new PointReader(deps, {
      expiryTimeMs: () => deps.clock.wallMs(),
      recheck: (read) => {
        const refusal = this.admit(read);
        return refusal === 'needs confirmation' ? sendQueueFullResult(read.pendingOp.operation.requestId) : refusal;
      },
      valueResult: (read, value, wasLookedUp) => this.valueResult(read, value, wasLookedUp),
      damageResult: ({ pendingOp, group }, message) =>
        errorResult(pendingOp.operation.requestId, group.hasHealthyReplacement ? 'BUSY' : 'CORRUPT', message),
      respond: ({ pendingOp }, result, shouldSendNow) => deps.responder.respond(pendingOp, result, shouldSendNow),
    });
  }

  /** Returns true if the operation was or will be answered, and false if it needs confirmation by the leader. */
  serve(group: RaftGroup, pendingOp: PendingNodeOperation): boolean {
    const read = { pendingOp, group, installCount: group.installCount, appliedIndex: 0, metadata: undefined };
    const refusal = this.admit(read);
    if (refusal === 'needs confirmation') return false;
    if (refusal === undefined) {
      this.reader.read(read, this.deps.clock.wallMs());
      this.reader.lookUpMisses();
    } else this.deps.responder.respond(pendingOp, refusal);
    return true;
  }

  /** Returns undefined if this replica may serve the read now. */
  private admit(read: ReplicaRead): OperationResult | 'needs confirmation' | undefined {
    const { clock, store } = this.deps;
    const { group } = read;
    const { operation } = read.pendingOp;
    const { requestId, level } = operation;
    if (!group.isReadable) {
      const stateText = group.defersToReplacement ? 'is damaged' : 'is still catching up';
      return errorResult(
        requestId,
        'BUSY',
        `this replica ${stateText}; retry, so that another replica can serve the read`,
      );
    }
    if (store.hasMovedKey(group.shardId, operation.key)) return keyMovedResult(requestId);
    const isHiddenByLock = mayHideWrite(store.transactionsIn(group.shardId).lockOf(operation));
    const ageMs = group.raft.maxStalenessMs(clock.nowMs());
    read.appliedIndex = group.raft.appliedIndex;
    read.metadata = this.replicaMetadataOf(group, operation, ageMs, isHiddenByLock);
    return level === ConsistencyLevel.One ? this.checkFreshness(group, operation, ageMs, isHiddenByLock) : undefined;
  }

  private valueResult(read: ReplicaRead, value: PointReadResult, wasLookedUp: boolean): OperationResult {
    const { group, appliedIndex, metadata } = read;
    const { operation } = read.pendingOp;
    if (!group.isReadable) return stateReplacedResult(operation.requestId);
    this.deps.quotas?.recordRead(group, operation, value);
    const result = Object.assign(readResult(operation, value, operation.level, appliedIndex), metadata);
    if (wasLookedUp) result.shownIndex = group.raft.appliedIndex;
    return result;
  }

  /** Checks a read at consistency `one` against the client's bounds. Returns undefined if this replica meets them. */
  private checkFreshness(
    { raft, shardId }: RaftGroup,
    { requestId, atLeastIndex, maxStalenessMs }: Operation,
    ageMs: number | undefined,
    isHiddenByLock: boolean,
  ): OperationResult | 'needs confirmation' | undefined {
    // A locked key is not served to a session that has used this shard, because that session may already have seen the
    // transaction's outcome.
    if (raft.appliedIndex < atLeastIndex || (isHiddenByLock && atLeastIndex > 0)) {
      // The session's `atLeastIndex` may come from the other child of a split, and this shard may never reach it. The
      // leader has all the data anyway.
      if (raft.isLeader && this.deps.store.positionOf(shardId).storedArc !== undefined) return 'needs confirmation';
      // `atLeastIndex` may also come from a history that was rolled back. The leader confirms its leadership and
      // answers.
      if (raft.isLeader && atLeastIndex > raft.lastIndex) return 'needs confirmation';
      return errorResult(requestId, 'BUSY', 'this replica is behind what the client has already seen; retry shortly');
    }
    if (maxStalenessMs > 0 && (ageMs === undefined || ageMs > maxStalenessMs)) {
      // A leader can confirm that its data is current.
      if (raft.isLeader) return 'needs confirmation';
      const ageText = ageMs === undefined ? 'of unknown age' : `up to ${Math.ceil(ageMs)} ms old`;
      return errorResult(
        requestId,
        'TOO_STALE',
        `the data of this replica is ${ageText}; raise the maximum staleness, or retry when the shard has a leader`,
      );
    }
    return undefined;
  }

  private replicaMetadataOf(
    group: RaftGroup,
    { level, bucketId, key }: Operation,
    ageMs: number | undefined,
    isHiddenByLock: boolean,
  ): Partial<OperationResult> {
    // On the wire, 0 means that the age is unknown.
    const wireAgeMs = ageMs === undefined ? 0 : Math.max(1, Math.ceil(ageMs));
    if (level === ConsistencyLevel.One) return { ageMs: wireAgeMs, maybeStale: true };
    const { configuration } = group.raft;
    return {
      ageMs: wireAgeMs,
      maybeStale: true,
      replica: {
        replicaId: group.replicaId,
        touchedIndex: isHiddenByLock
          ? lockedKeyTouchedIndex
          : this.newestIndexTouching(group, qualifiedKeyOf(bucketId, key)),
        voters: configuration.voters,
        outgoing: configuration.outgoing,
      },
    };
  }

  /** The index of the newest unapplied entry that touches the key, or 0 if there is none. */
  newestIndexTouching(group: RaftGroup, qualifiedKey: string): number {
    const entries = group.raft.unappliedEntries;
    for (let position = entries.length - 1; position >= 0; position--) {
      const entry = entries[position] as RaftEntry;
      const keys = this.keysOf(entry);
      if (keys === allKeysSentinel || keys.has(qualifiedKey)) return entry.index;
    }
    return 0;
  }

  private keysOf(entry: RaftEntry): ReadonlySet<string> {
    if (entry.type !== EntryType.Normal) return noKeys;
    let keys = this.keysByEntry.get(entry);
    if (keys === undefined) {
      const { commands } = decodeCommandBatch(entry.data);
      const qualifiedKeys = Array.from(keysIn(commands), ({ bucketId, key }) => qualifiedKeyOf(bucketId, key));
      keys = commands[0]?.kind === CommandKind.Split ? allKeysSentinel : new Set(qualifiedKeys);
      this.keysByEntry.set(entry, keys);
    }
    return keys;
  }
}

const noKeys: ReadonlySet<string> = new Set();

/** A split entry counts as touching every key, because the other half may have written any of them since. */
const allKeysSentinel: ReadonlySet<string> = new Set();

function* keysIn(commands: readonly LogCommand[]): Generator<KeyName> {
  for (const command of commands) {
    const { kind, bucketId, value } = command;
    if (kind === CommandKind.Transaction) yield* keysOfStep(decodeTransactionStep(value));
    else if (kind === CommandKind.PutPage || kind === CommandKind.RestorePage)
      for (const key of keysOfPage(value, kind === CommandKind.RestorePage)) yield { bucketId, key };
    else yield command;
  }
}
