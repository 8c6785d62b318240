/**
 * Applies a forced recovery's decision for a shard (`MapShard.forced`) each time a replica is opened. This includes a
 * replica that a split creates later, with a configuration from before the recovery.
 *
 * Invariants:
 * 1. The chosen replica keeps its whole log. Two entries are appended: a configuration with this replica as sole voter,
 *    and a jump of the revision counter.
 * 2. No other replica from before the recovery participates again, because two of them might form a majority of an old
 *    configuration.
 * 3. Each step can be repeated after a crash. The log's last term shows whether it was done.
 * 4. A replica is not forced once its shard has other replicas again, because it would become a second, independent
 *    leader.
 */

import {
  emptyBytes,
  type NodeId,
  noReplica,
  orderedPrefix,
  type Runtime,
  systemBucketId,
  systemShardId,
} from '../../../base/index.js';
import { ringHash } from '../../../protocol/ring/index.js';
import {
  allShards,
  type ClusterMap,
  CommandKind,
  encodeCommandBatch,
  type ForcedReplica,
  internalCommand,
  type MapRecovery,
  type MapShard,
  withFailoverNumber,
} from '../../../protocol/wire/index.js';
import {
  type Configuration,
  EntryType,
  encodeConfiguration,
  type HardState,
  type RaftEntry,
  type SnapshotMetadata,
} from '../../../raft/index.js';
import {
  type Arc,
  type ShardPosition,
  type StateMachine,
  splitRecordOf,
} from '../../../storage/state-machine/index.js';
import type { RecoveredGroup, Wal } from '../../../storage/wal/index.js';
import { arcOf, isPlacedOn, type LocalMap } from '../map/local-map.js';
import { uniqueRuleCommands } from '../map/unique-commands.js';

export type ReplicaLog = {
  readonly hardState: HardState;
  readonly snapshot: SnapshotMetadata;
  readonly entries: readonly RaftEntry[];
};

export type ForcedRecoveryDeps = Pick<Runtime, 'clock' | 'random'> & {
  readonly wal: Wal;
  readonly store: Pick<StateMachine, 'stateReplacer'>;
  readonly localMap: LocalMap;
};

const soleVoterConfiguration = ({ replicaId, nodeId }: ForcedReplica): Configuration => ({
  voters: [replicaId],
  outgoing: [],
  learners: [],
  learnersNext: [],
  nodes: { [replicaId]: nodeId },
});

export const isChosenByRecovery = ({ forced }: MapShard, nodeId: NodeId, replicaId: number): boolean =>
  forced?.nodeId === nodeId && forced.replicaId === replicaId;

/**
 * Whether a replica move has completed since the forced recovery. A move needs a leader, so the recovery's decision was
 * already applied to the chosen replica.
 */
const hasMovedSinceRecovery = (shard: MapShard, chosenNode: NodeId): boolean =>
  shard.isSplitting !== true && (shard.replicas.length - (shard.adding ?? 0) > 1 || !isPlacedOn(shard, chosenNode));

/**
 * Returns the groups in the log, plus the empty replicas that the forced recovery assigns to this node. The caller
 * commits the log.
 */
export async function withEmptyReplicas(
  { wal, store, localMap }: ForcedRecoveryDeps,
  nodeId: NodeId,
): Promise<Wal['recoveredGroups']> {
  const groups = new Map(wal.recoveredGroups);
  for (const shard of allShards(localMap.current)) {
    const { id: shardId, forced } = shard;
    if (forced?.isEmpty !== true || forced.nodeId !== nodeId) continue;
    if (groups.get(shardId)?.replicaId === forced.replicaId) continue;
    // The log starts after a snapshot. Replicas added later must therefore receive a snapshot, which tells them the
    // shard's range.
    const snapshot = { index: 1, term: 1, configuration: soleVoterConfiguration(forced) };
    const isSplit = shard.split !== undefined || localMap.childShardsOf(shardId).length > 0;
    await store.stateReplacer.createEmptyState({ shardId, arc: arcOf(shard) }, snapshot, isSplit);
    const hardState = { currentTerm: 1, votedFor: noReplica, commitIndex: 1 };
    wal.appendGroup(shardId, forced.replicaId, snapshot);
    groups.set(shardId, { shardId, replicaId: forced.replicaId, hardState, snapshot, entries: [], damage: undefined });
  }
  return groups;
}

export const hasUsableState = ({ appliedIndex, needsSnapshot }: ShardPosition): boolean =>
  appliedIndex > 0 && !needsSnapshot;

/**
 * Starts a new log after the applied state of a discarded replica, if the forced recovery chose that state and its
 * decision has not been applied yet. The caller commits the log.
 */
export function startLogFromChosenState(
  { wal }: ForcedRecoveryDeps,
  nodeId: NodeId,
  shard: MapShard,
  recovered: RecoveredGroup | undefined,
  position: ShardPosition,
): RecoveredGroup | undefined {
  const { id: shardId, forced } = shard;
  if (forced?.isFromState !== true || forced.nodeId !== nodeId || recovered?.replicaId === forced.replicaId) return;
  const { appliedIndex: index, appliedTerm: term, configuration } = position;
  if (!hasUsableState(position) || term >= forced.term || hasMovedSinceRecovery(shard, nodeId)) return;
  const snapshot = { index, term, configuration };
  const hardState = { currentTerm: term, votedFor: noReplica, commitIndex: index };
  wal.appendGroup(shardId, forced.replicaId, snapshot);
  return { shardId, replicaId: forced.replicaId, hardState, snapshot, entries: [], damage: undefined };
}

/** Returns the log to continue with, or why the replica must be replaced. The caller commits the log. */
export function applyForcedRecovery(
  deps: ForcedRecoveryDeps,
  nodeId: NodeId,
  shard: MapShard,
  replicaId: RecoveredGroup['replicaId'],
  log: ReplicaLog,
): ReplicaLog | { readonly damage: string } {
  const { forced } = shard;
  const { recovery } = deps.localMap.current;
  const lastEntry = log.entries.at(-1) ?? log.snapshot;
  if (forced === undefined || recovery === undefined || lastEntry.index === 0) return log;
  if (isChosenByRecovery(shard, nodeId, replicaId)) {
    if (lastEntry.term >= forced.term) return log;
    if (hasMovedSinceRecovery(shard, nodeId))
      return { damage: 'it is from a copy of the disk taken before a forced recovery' };
    return forceSoleVoter(deps, shard, forced, recovery, log);
  }
  if (log.hardState.currentTerm >= forced.term) return log;
  return { damage: `a forced recovery replaced it with the replica on ${forced.nodeId}` };
}

function forceSoleVoter(
  { clock, random, wal, localMap }: ForcedRecoveryDeps,
  shard: MapShard,
  forced: ForcedReplica,
  recovery: MapRecovery,
  { hardState, snapshot, entries }: ReplicaLog,
): ReplicaLog {
  const { term } = forced;
  const { index } = entries.at(-1) ?? snapshot;
  // A split that is in no surviving map was never applied on a survivor. Its shard id may be reused.
  const isLostSplit = (entry: RaftEntry): boolean => (splitRecordOf(entry)?.into ?? 0) > recovery.shardCount;
  const keptEntries = entries.map((entry) =>
    isLostSplit(entry) ? { ...entry, type: EntryType.NoOp, data: emptyBytes } : entry,
  );
  const revisionJump = internalCommand(CommandKind.Recover, systemBucketId, emptyBytes, {
    expectedRevision: recovery.revision,
  });
  // The log may lack the rules of unique indexes, and writes can arrive before the leader's periodic check adds them.
  const bucketCommands =
    shard.id === systemShardId
      ? []
      : [
          ...uniqueRuleCommands(localMap.current),
          ...orderedRevisionJumps(localMap.current, localMap.originalArcOf(shard.id), recovery.revision),
        ];
  const commands = [revisionJump, ...bucketCommands];
  const batch = { timeStampMs: clock.wallMs(), featureLevel: localMap.featureLevel, sessions: [], commands };
  const configuration = encodeConfiguration({ ...soleVoterConfiguration(forced), epoch: shard.epoch });
  const allEntries: readonly RaftEntry[] = [
    ...keptEntries,
    { term, index: index + 1, type: EntryType.Configuration, data: configuration },
    {
      term,
      index: index + 2,
      type: EntryType.Normal,
      data: withFailoverNumber(encodeCommandBatch(batch), random.nextU32() || 1),
    },
  ];
  const newHardState = {
    currentTerm: Math.max(term, hardState.currentTerm),
    votedFor: noReplica,
    commitIndex: hardState.commitIndex,
  };
  wal.appendHardState(shard.id, newHardState);
  wal.appendEntries(shard.id, allEntries.slice(allEntries.findIndex((entry, position) => entry !== entries[position])));
  return { hardState: newHardState, snapshot, entries: allEntries };
}

/**
 * Makes the shard's ordered buckets leap too, including those of which no write has survived. The arc is the one before
 * any split, because the log may lack splits that the map has. A command for a bucket that has left does nothing.
 */
const orderedRevisionJumps = ({ buckets }: ClusterMap, { start, end }: Arc, expectedRevision: number) =>
  buckets.flatMap(({ id, ringTag, isRemoved }) => {
    if (ringTag === undefined || isRemoved) return [];
    const key = orderedPrefix(ringTag);
    const isInArc = ringHash(key) >= start && ringHash(key) < end;
    return isInArc ? [internalCommand(CommandKind.Restore, id, key, { expectedRevision })] : [];
  });
