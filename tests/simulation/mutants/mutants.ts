/**
 * Mutation testing: known bugs of real systems, enabled by name, to show that the simulation finds them. They exist
 * only in the tests: each replaces a method of the product in this process.
 *
 * A mutant reaches private members by brackets, so that the compiler checks them; see `patching.ts`.
 * A mutant stays enabled until the process ends, unless `with-mutant.ts` enables it.
 */

import { noReplica, type ShardId } from '../../../src/base/index.js';
import { DiskSpaceMonitor } from '../../../src/node/multiraft/disks/disk-space-monitor.js';
import { ReadBarrier } from '../../../src/node/multiraft/operations/reads/read-barrier.js';
import { ReadIndexes } from '../../../src/node/multiraft/operations/reads/read-indexes.js';
import { LocalReplicaReads } from '../../../src/node/multiraft/operations/reads/replica-reads.js';
import { ReplicaRepair } from '../../../src/node/multiraft/replicas/replica-repair.js';
import {
  decodeReadIndexRequest,
  encodeReadIndexResponse,
  type ReadIndexResponse,
} from '../../../src/protocol/wire/index.js';
import { encodeConfiguration, enterConfiguration } from '../../../src/raft/configuration.js';
import { ElectionTimer } from '../../../src/raft/election/election-timer.js';
import { Raft } from '../../../src/raft/index.js';
import { RaftLog } from '../../../src/raft/log.js';
import { highestReachedByQuorum } from '../../../src/raft/quorum.js';
import { LeaderLease } from '../../../src/raft/reads/lease.js';
import { Proposals } from '../../../src/raft/replication/proposals.js';
import type { Replication } from '../../../src/raft/replication/replication.js';
import { EntryType, type RaftEntry, type RaftMessage } from '../../../src/raft/types.js';
import type { Engine, EngineBatch } from '../../../src/storage/engine/index.js';
import { Prefetch } from '../../../src/storage/state-machine/commands/prefetch.js';
import { allSecondaryIndexKeys } from '../../../src/storage/state-machine/indexes/field-keys.js';
import { SystemKind } from '../../../src/storage/state-machine/records/keys.js';
import { PairVerifier } from '../../../src/storage/state-machine/records/pair-verifier.js';
import { Session } from '../../../src/storage/state-machine/sessions/sessions.js';
import { ShardState } from '../../../src/storage/state-machine/shards/shard-state.js';
import { SnapshotParser } from '../../../src/storage/state-machine/snapshots/snapshot-parser.js';
import type { RecoveredGroup, Wal } from '../../../src/storage/wal/index.js';
import { setGetter, setReadonly } from '../../support/patching.js';
import { lifetimeMutants } from '../calls/lifetime-mutants.js';
import { orderMutants } from '../calls/order-mutants.js';
import { storeMutants } from '../store/mutants.js';
import { clusterMutants } from './cluster-mutants.js';
import { followerMutants } from './follower-mutants.js';
import { leaderlessMutants } from './leaderless-mutants.js';
import { scriptedLeaderlessSplitMutants } from './leaderless-split-mutants.js';
import { quorumMutants } from './quorum-mutants.js';
import { splitMutants } from './split-mutants.js';
import { transactionMutants } from './transaction-mutants.js';
import { uniqueMutants } from './unique-mutants.js';
import { watchMutants } from './watch-mutants.js';

/** The hooks by which a mutant wraps the host's log and engine. */
export const mutationHooks: { wal: (wal: Wal) => Wal; engine: (engine: Engine) => Engine } = {
  wal: (wal) => wal,
  engine: (engine) => engine,
};

/** Disables the assertion that would stop the node, so that a checker of the simulation has to find the mutant. */
function trustCommitIndex(): void {
  Proposals.prototype.assertCommittedInTerm = () => {};
}

/** Like `trustCommitIndex`, for the assertion that only durable entries are acknowledged. */
function trustAcknowledgements(): void {
  Raft.prototype.assertMayBeSent = () => {};
}

/**
 * Commits entries of any term by counting replicas, which Raft §5.4.2 allows only for the current term. It also omits
 * the no-op entry at the start of a term, which would nearly always hide the bug. The paper's Figure 8 has none either.
 */
function commitOldTerms(): void {
  trustCommitIndex();
  const { beginTerm } = Proposals.prototype;
  Proposals.prototype.beginTerm = function (this: Proposals) {
    beginTerm.call(this);
    const { log } = this['replica'];
    log.truncateFrom(log.lastIndex);
    // Treat committed entries as being of this term. Otherwise no read could be served before the next write.
    this['termStartIndex'] = log.committed;
  };
  Proposals.prototype.maybeCommit = function (this: Proposals) {
    const { configuration, followers, log } = this['replica'];
    const index = highestReachedByQuorum(configuration, followers.matchIndexOf);
    if (index > log.committed) this['commitTo'](index);
  };
}

const voteNotPersisted = (): void => {
  mutationHooks.wal = (wal) => {
    const append = wal.appendHardState.bind(wal);
    wal.appendHardState = (shardId, hardState) => {
      if (hardState.votedFor === noReplica) append(shardId, hardState);
    };
    return wal;
  };
};

function voteWhileHearingLeader(): void {
  setGetter(ElectionTimer.prototype, 'withholdsVotes', () => false);
}

function acknowledgeBeforeSync(): void {
  trustAcknowledgements();
  const ready = Raft.prototype.ready;
  Raft.prototype.ready = function (this: Raft) {
    const batch = ready.call(this);
    return { ...batch, messages: [...batch.messages, ...batch.messagesAfterPersist], messagesAfterPersist: [] };
  };
}

function suffixNotTruncated(): void {
  RaftLog.prototype.mergeEntries = function (this: RaftLog, entries: readonly RaftEntry[]) {
    for (const entry of entries) if (entry.index === this.lastIndex + 1) this.append(entry);
  };
}

function truncatedWithoutConflict(): void {
  trustAcknowledgements();
  RaftLog.prototype.mergeEntries = function (this: RaftLog, entries: readonly RaftEntry[]) {
    const uncommitted = entries.filter(({ index }) => index > this.committed);
    const firstEntry = uncommitted[0];
    if (firstEntry === undefined) return;
    if (firstEntry.index <= this.lastIndex) this.truncateFrom(firstEntry.index);
    for (const entry of uncommitted) this.append(entry);
  };
}

function leaseKeptOverTransfer(): void {
  LeaderLease.prototype.forbidForTerm = () => {};
  const { revoke } = LeaderLease.prototype;
  LeaderLease.prototype.revoke = function (this: LeaderLease) {
    // An assertion would find a lease that outlasts quiescence, which is another bug.
    if (this['replica'].quiescence.isQuiescent) revoke.call(this);
  };
  LeaderLease.prototype.isValid = function (this: LeaderLease, nowMs: number) {
    return this['replica'].proposals.hasCommittedInTerm && this['covers'](nowMs);
  };
}

function earlyElectionOutrunsLease(): void {
  ElectionTimer.prototype['earliestCampaignMs'] = function (spreadMs) {
    const { clock, random } = this['replica'];
    return clock.nowMs + (random.nextU32() % (spreadMs + 1));
  };
  setGetter(ElectionTimer.prototype, 'withholdsVotes', function (this: ElectionTimer) {
    const { clock, roleState } = this['replica'];
    const isHoldingVotes = clock.nowMs < this['voteHoldUntilMs'];
    return roleState.role === 'leader' || (!this['usesShortTimeout'] && isHoldingVotes);
  });
}

function readIndexBeforeNoOp(): void {
  trustCommitIndex();
  setGetter(Proposals.prototype, 'hasCommittedInTerm', function (this: Proposals) {
    return this['replica'].roleState.role === 'leader';
  });
}

/** A snapshot is installed on arrival, regardless of its sender and of the local state. */
function snapshotOverNewerState(): void {
  const step = Raft.prototype.step;
  Raft.prototype.step = function (this: Raft, message: RaftMessage, nowMs: number) {
    if (message.type !== 'SnapshotRequest' || message.snapshot.index >= this.commitIndex) {
      step.call(this, message, nowMs);
      return;
    }
    const log = this['replica'].log as RaftLog;
    const replication = this['replica'].replication as Replication;
    const indexBefore = message.snapshot.index - 1;
    log.committed = indexBefore;
    log.applied = Math.min(log.applied, indexBefore);
    log.persisted = Math.min(log.persisted, indexBefore);
    log.restore(message.snapshot);
    replication.pendingSnapshot = message.snapshot;
  };
}

/** Skips joint consensus and the wait for the previous change, which allows two disjoint majorities. */
function twoChangesInFlight(): void {
  Raft.prototype.proposeConfiguration = function (this: Raft, target) {
    const { configuration, proposals, roleState } = this['replica'];
    if (roleState.role !== 'leader') return 'notLeader';
    const next = enterConfiguration({ ...configuration, outgoing: [] }, target);
    if (next === undefined) return 'invalid';
    const directConfiguration = {
      ...next,
      outgoing: [],
      learners: [...next.learners, ...next.learnersNext],
      learnersNext: [],
    };
    return (proposals as Proposals)['append'](EntryType.Configuration, encodeConfiguration(directConfiguration));
  };
}

function replicaIdReused(): void {
  const add = ReplicaRepair.prototype.add;
  ReplicaRepair.prototype.add = function (this: ReplicaRepair, replica) {
    add.call(this, replica);
    const repairs = this['repairs'];
    const repair = repairs.get(replica.shardId);
    if (repair !== undefined && replica.replicaId !== noReplica) {
      repairs.set(replica.shardId, { ...repair, newId: replica.replicaId });
    }
  };
}

function duplicateAppliedTwice(): void {
  Session.prototype.recall = () => undefined;
}

/** The outcome of a write is looked up only in memory, never on disk. */
function idForgotten(): void {
  const { fetch } = Prefetch.prototype;
  Prefetch.prototype.fetch = function (this: Prefetch, engine, reader, done) {
    this['recordsToRead'].clear();
    fetch.call(this, engine, reader, done);
  };
}

/** Values that an iterator reads are sent and installed without verification. */
function iteratorUnverified(): void {
  PairVerifier.prototype.verify = async () => {};
  SnapshotParser.prototype['checkPair'] = () => {};
}

/** Sessions age by the leaders' timestamps, however wrong their clocks are. */
function sessionsAgeByStamps(): void {
  const { advanceTime } = ShardState.prototype;
  ShardState.prototype.advanceTime = function (this: ShardState, stampMs: number) {
    advanceTime.call(this, stampMs);
    this.sessionTimeMs = Math.max(this.sessionTimeMs, stampMs);
  };
}

const isPosition = (key: Buffer): boolean => key[0] === 0x73 && key[3] === SystemKind.Position;

/** The applied index is written in a separate batch, before the applied data. */
function appliedIndexNotAtomic(): void {
  mutationHooks.engine = (engine) => ({
    ...engine,
    batch: (): EngineBatch => {
      const dataBatch = engine.batch();
      const positionBatch = engine.batch();
      return {
        put: (key, value) => (isPosition(key) ? positionBatch : dataBatch).put(key, value),
        delete: (key) => dataBatch.delete(key),
        get size() {
          return dataBatch.size + positionBatch.size;
        },
        write: (sync, callback) => {
          positionBatch.write(false, (error) => {
            if (error !== undefined) callback(error);
            else dataBatch.write(sync, callback);
          });
        },
      };
    },
  });
}

function damageTakenForTornTail(): void {
  mutationHooks.wal = (wal) => {
    const recovered = new Map<ShardId, RecoveredGroup>();
    for (const [shardId, group] of wal.recoveredGroups) recovered.set(shardId, { ...group, damage: undefined });
    setReadonly(wal, 'recoveredGroups', recovered);
    setReadonly(wal, 'damage', undefined);
    return wal;
  };
}

/** A quorum read does not check whether a replica's log holds an unapplied write of the key. */
function touchingEntriesIgnored(): void {
  LocalReplicaReads.prototype.newestIndexTouching = () => 0;
}

/** A replica serves a scan as soon as it has the read index, without waiting to apply up to it. */
function scanNotWaitedFor(): void {
  const awaitApplied = ReadBarrier.prototype['awaitApplied'];
  ReadBarrier.prototype['awaitApplied'] = function (this: ReadBarrier, batch, index) {
    awaitApplied.call(this, batch, batch.policy.role === 'any' ? 0 : index);
  };
}

/** A leader returns its read index without confirming its leadership with a quorum. */
function readIndexNotAskedFor(): void {
  ReadIndexes.prototype['onRequest'] = function ({ payload, replyTo }) {
    if (replyTo === undefined) return;
    const { bus, groups } = this['deps'];
    const response: ReadIndexResponse = { shards: [], indexes: [] };
    for (const shard of decodeReadIndexRequest(payload).shards) {
      const { raft } = groups.get(shard as ShardId) ?? {};
      if (raft?.isLeader !== true) continue;
      response.shards.push(shard);
      response.indexes.push(raft.commitIndex);
    }
    bus.publish('client', replyTo, encodeReadIndexResponse(response));
  };
}

/** The disk reserve is ignored: writes are accepted, and the engine writes, until the disk is full. */
function reserveIgnored(): void {
  setGetter(DiskSpaceMonitor.prototype, 'isFull', () => false);
  setGetter(DiskSpaceMonitor.prototype, 'hasEngineHeadroom', () => true);
}

/** Writes the entries of secondary indexes in a batch of their own, after the data. */
const withDelayedIndexEntries = (engine: Engine): Engine => ({
  ...engine,
  batch: (): EngineBatch => {
    const dataBatch = engine.batch();
    const indexBatch = engine.batch();
    const batchOf = (key: Buffer): EngineBatch => (key[0] === allSecondaryIndexKeys.gte[0] ? indexBatch : dataBatch);
    return {
      put: (key, value) => batchOf(key).put(key, value),
      delete: (key) => batchOf(key).delete(key),
      get size() {
        return dataBatch.size + indexBatch.size;
      },
      write: (sync, callback) =>
        dataBatch.write(false, (error) => {
          if (error === undefined) indexBatch.write(sync, callback);
          else callback(error);
        }),
    };
  },
});

/** Secondary index entries are written in a separate batch, after their data. */
const indexAfterData = (): void => {
  mutationHooks.engine = withDelayedIndexEntries;
};

const mutants = {
  'commit-old-terms-by-counting': commitOldTerms,
  'vote-not-persisted': voteNotPersisted,
  'vote-while-hearing-a-leader': voteWhileHearingLeader,
  'acknowledged-before-sync': acknowledgeBeforeSync,
  'suffix-not-truncated': suffixNotTruncated,
  'truncated-without-conflict': truncatedWithoutConflict,
  'lease-kept-over-transfer': leaseKeptOverTransfer,
  'early-election-outruns-lease': earlyElectionOutrunsLease,
  'read-index-before-no-op': readIndexBeforeNoOp,
  'snapshot-over-newer-state': snapshotOverNewerState,
  'two-membership-changes-in-flight': twoChangesInFlight,
  'replica-id-reused': replicaIdReused,
  'duplicate-applied-twice': duplicateAppliedTwice,
  'applied-index-not-atomic': appliedIndexNotAtomic,
  'damage-taken-for-a-torn-tail': damageTakenForTornTail,
  'quorum-read-ignores-the-log': touchingEntriesIgnored,
  'scan-not-waited-for': scanNotWaitedFor,
  'read-index-not-asked-for': readIndexNotAskedFor,
  'sessions-age-by-stamps': sessionsAgeByStamps,
  'id-forgotten': idForgotten,
  'iterator-unverified': iteratorUnverified,
  'reserve-ignored': reserveIgnored,
  'index-after-data': indexAfterData,
  ...quorumMutants,
  ...followerMutants,
  ...clusterMutants,
  ...splitMutants,
  ...leaderlessMutants,
  ...scriptedLeaderlessSplitMutants,
  ...watchMutants,
  ...transactionMutants,
  ...uniqueMutants,
  ...storeMutants,
  ...orderMutants,
  ...lifetimeMutants,
} as const;

export type MutantName = keyof typeof mutants;
export const mutantNames = Object.keys(mutants) as readonly MutantName[];

/** Seeds find these rarely or never. A scenario confirms each one, and `coverage.test.ts` fails if it has none. */
const scriptedMutants = [
  'sessions-age-by-stamps',
  'strict-delete-reads-nothing',
  'difference-not-announced',
  'follower-commits-other-entry',
  'follower-ignores-locks',
  'any-term-confirms',
  'earlier-rule-trusted',
  'clock-counts-outside-its-arc',
  'former-holders-forgotten',
  'half-gets-dots-only',
  'quorums-not-joint',
  'fenced-write-counted',
  'fence-lost-in-split',
  'ancestor-not-read',
  'outcome-page-lost',
  'barrier-needs-majority',
  'begins-beside-other-cluster',
  'requests-name-no-cluster',
  'overload-taken-for-burst',
  'close-skips-clean-up',
  'silent-batch-sent-again',
  'lost-write-blocks-key',
] as const satisfies readonly MutantName[];

export type SeededMutantName = Exclude<MutantName, (typeof scriptedMutants)[number]>;
export const seededMutantNames = mutantNames.filter(
  (name): name is SeededMutantName => !scriptedMutants.some((scripted) => scripted === name),
);

/** Enables the mutant in this process. */
export const applyMutant = (name: MutantName): void => void mutants[name]();
