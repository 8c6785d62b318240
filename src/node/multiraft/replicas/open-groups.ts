/**
 * Recovers this node's replicas at start by joining the log with the applied state, or creates new groups. A replica
 * found in the log is opened regardless of the map, because the map may be old.
 *
 * The cases for each shard:
 * 1. Neither log nor state, but the map places a replica here. At the first start of a bootstrap node, a replica is
 *    created with the map's initial configuration. Otherwise it was removed or never created, and is rebuilt from its
 *    leader.
 * 2. Both exist, and the state is at or after the log's start. The replica continues from the applied index. If the
 *    state is beyond the log's end (the machine stopped after installing a snapshot but before logging it), the log
 *    restarts after the state. Nothing is lost, because applied entries are committed.
 * 3. The state is behind the log's start, or the log is damaged. Acknowledged entries or votes may be missing, so the
 *    replica never votes or acknowledges under its id again. It is replaced (`replica-repair.ts`).
 * 4. The shard is a child shard whose keys another local replica still has. It stays dormant (`split-replicas.ts`).
 * 5. Data is left of a removed replica or of an interrupted preload. It is deleted once the node serves
 *    (`DeferredCleanups`).
 */
import { type NodeId, noReplica, type ReplicaId, type Runtime, replicaId, type ShardId } from '../../../base/index.js';
import { allShards, type ClusterMap, type MapShard } from '../../../protocol/wire/index.js';
import { type Configuration, type HardState, Raft } from '../../../raft/index.js';
import {
  isUnreadable,
  type NodeMetadata,
  type ShardPosition,
  type StateMachine,
} from '../../../storage/state-machine/index.js';
import type { RecoveredGroup, Wal } from '../../../storage/wal/index.js';
import { RaftGroup } from '../groups/group.js';
import type { HostOptions } from '../groups/options.js';
import { FailoverStamper } from '../groups/span-opener.js';
import type { LocalMap } from '../map/local-map.js';
import { applyForcedRecovery, type ReplicaLog, startLogFromChosenState, withEmptyReplicas } from './forced-replicas.js';
import type { RangeClaims } from './range-claims.js';

export type OpenGroupsDeps = Runtime & {
  readonly wal: Wal;
  readonly store: StateMachine;
  readonly nodeMetadata: Pick<NodeMetadata, 'firstStartStage' | 'saveFirstStartStage'>;
  readonly localMap: LocalMap;
  /** See `HostDeps`. */
  readonly lostStateReason?: (shardId: ShardId) => string | undefined;
};

/** A replica that must no longer participate, or that has yet to be created. */
export type DamagedReplica = {
  readonly shardId: ShardId;
  /** `noReplica` if there was none or its id is unreadable. */
  readonly replicaId: ReplicaId;
  /** Why the previous replica is unusable. Undefined if there was none, or it was empty. */
  readonly reason: string | undefined;
};

const replicasPerElectionTimeout = 128;
const maxExtraElectionTimeouts = 10;

const emptyConfiguration: Configuration = { voters: [], outgoing: [], learners: [], learnersNext: [] };
const initialHardState: HardState = { currentTerm: 0, votedFor: noReplica, commitIndex: 0 };

/** The result of recovering a shard: a log to continue with, or the need for a new replica. */
type RestoreResult = ReplicaLog | { readonly damage: string | undefined };

type OpenedGroups = {
  readonly openedGroups: readonly RaftGroup[];
  readonly damagedReplicas: readonly DamagedReplica[];
  readonly dormantGroups: readonly RecoveredGroup[];
};

/**
 * Takes the deletions that the start does not wait for. Each shard must claim its range from that call on
 * (`range-claims.ts`).
 */
export type DeferredCleanups = {
  removeLater(shardId: ShardId): void;
  openLater(group: RecoveredGroup): void;
};

export async function openGroups(
  deps: OpenGroupsDeps & {
    readonly claims: Pick<RangeClaims, 'isCoveredByAncestor' | 'isCoveredByOpenState'>;
    readonly cleanups: DeferredCleanups;
  },
  options: HostOptions,
): Promise<OpenedGroups> {
  const { wal, store, nodeMetadata, claims, cleanups } = deps;
  const canBootstrap = await beginFirstStart(deps, options);
  const logs = await withEmptyReplicas(deps, options.nodeId);
  const openedGroups: RaftGroup[] = [];
  const damagedReplicas: DamagedReplica[] = [];
  const dormantGroups: RecoveredGroup[] = [];
  for (const shard of await shardsInOpenOrder(deps)) {
    const { id: shardId } = shard;
    const isPlaced = shard.replicas.some(({ nodeId }) => nodeId === options.nodeId);
    const recovered = logs.get(shardId);
    if (shard.isLost === true && recovered === undefined) continue;
    if (!isPlaced && recovered === undefined) {
      if (claims.isCoveredByOpenState(shardId)) continue;
      if ((await store.hasStateOf(shardId)) || (await store.hasUnfinishedReplacement(shardId)))
        cleanups.removeLater(shardId);
      continue;
    }
    if (claims.isCoveredByAncestor(shardId)) {
      if (recovered !== undefined) dormantGroups.push(recovered);
      continue;
    }
    const isForcedHere = shard.forced?.nodeId === options.nodeId;
    if (recovered !== undefined && !isForcedHere && (await store.stateReplacer.hasUnfinishedPreload(shardId))) {
      cleanups.openLater(recovered);
      continue;
    }
    const position = await store.openShard(shardId);
    const log = startLogFromChosenState(deps, options.nodeId, shard, recovered, position) ?? recovered;
    const resumeResult = resumeGroup(deps, options, shard, log, position, canBootstrap && shard.split === undefined);
    if ('raft' in resumeResult) openedGroups.push(resumeResult);
    else damagedReplicas.push(resumeResult);
  }
  await commitLog(wal);
  if ((await nodeMetadata.firstStartStage()) !== 'done') await nodeMetadata.saveFirstStartStage('done');
  return { openedGroups, damagedReplicas, dormantGroups };
}

/**
 * Child shards that have a state are opened before their parent shards, and those without one after them
 * (`range-claims.ts`). The keys of an interrupted preload count as a state, so that no parent claims them.
 */
async function shardsInOpenOrder({ localMap, store }: OpenGroupsDeps): Promise<readonly MapShard[]> {
  const childShardsWithState: MapShard[] = [];
  const otherShards: MapShard[] = [];
  const trueIfUnreadable = (error: unknown): boolean => {
    if (isUnreadable(error)) return true;
    throw error;
  };
  const hasKeys = async (id: ShardId): Promise<boolean> =>
    (await store.hasStateOf(id)) || store.stateReplacer.hasUnfinishedPreload(id);
  for (const shard of allShards(localMap.current)) {
    const opensFirst = shard.split !== undefined && (await hasKeys(shard.id).catch(trueIfUnreadable));
    (opensFirst ? childShardsWithState : otherShards).push(shard);
  }
  return [...childShardsWithState.reverse(), ...otherShards];
}

/** Returns the replica of an open shard, or why it must be rebuilt. The caller commits the log. */
export function resumeGroup(
  deps: OpenGroupsDeps,
  options: HostOptions,
  shard: MapShard,
  recovered: RecoveredGroup | undefined,
  position: ShardPosition,
  canBootstrap = false,
): RaftGroup | DamagedReplica {
  const { wal, store, localMap } = deps;
  const log = restoreLog(deps, shard, recovered, position, canBootstrap);
  const restoredLog =
    'damage' in log || recovered === undefined
      ? log
      : applyForcedRecovery(deps, options.nodeId, shard, recovered.replicaId, log);
  if ('damage' in restoredLog)
    return { shardId: shard.id, replicaId: recovered?.replicaId ?? noReplica, reason: restoredLog.damage };
  const replicaId = recovered?.replicaId ?? foundingReplicaId(localMap.current, options.nodeId);
  if (position.appliedIndex === 0) store.createShard(shard.id, restoredLog.snapshot.configuration);
  if (recovered === undefined) wal.appendGroup(shard.id, replicaId, restoredLog.snapshot);
  const group = buildGroup(
    deps,
    options,
    shard,
    replicaId,
    restoredLog,
    position.appliedIndex,
    recovered === undefined ? extraElectionTimeoutsOf(localMap.current) : 0,
  );
  // The node stopped after a split but before it released the log.
  if (position.storedArc !== undefined && restoredLog.snapshot.index === 0) releaseLogUpTo(wal, group, position);
  return group;
}

/**
 * Releases the on-disk log of a split shard up to this durable position, so that it no longer starts at its first
 * entry. Memory keeps the entries that followers may lack, but an empty replica gets a snapshot.
 */
export function releaseLogUpTo(
  wal: Wal,
  group: RaftGroup,
  { appliedIndex, appliedTerm, configuration }: ShardPosition,
): void {
  wal.release(group.shardId, { index: appliedIndex, term: appliedTerm, configuration });
  group.releasedIndex = Math.max(group.releasedIndex, appliedIndex);
  if (group.raft.firstIndex === 1) group.raft.compact(1);
}

/** The log of a new, empty replica. */
export const emptyGroupLog = (shardId: ShardId, replicaId: ReplicaId): RecoveredGroup => ({
  shardId,
  replicaId,
  hardState: initialHardState,
  snapshot: { index: 0, term: 0, configuration: emptyConfiguration },
  entries: [],
  damage: undefined,
});

/**
 * Whether replicas may be created with the map's initial configuration. A bootstrap node's first start may be
 * interrupted at any point, and a durable marker lets it resume. Without that marker, an existing log belongs to an
 * earlier incarnation whose state was removed.
 */
async function beginFirstStart({ nodeMetadata, wal }: OpenGroupsDeps, { canBootstrap }: HostOptions): Promise<boolean> {
  const firstStartStage = await nodeMetadata.firstStartStage();
  if (firstStartStage !== 'none') return firstStartStage === 'begun';
  if (!canBootstrap || wal.recoveredGroups.size > 0 || wal.damage !== undefined) return false;
  await nodeMetadata.saveFirstStartStage('begun');
  return true;
}

/**
 * Creates an empty replica under an id that was never used, after removing any local data of the shard. It then waits
 * for its leader.
 */
export async function createReplica(
  deps: OpenGroupsDeps,
  options: HostOptions,
  shard: MapShard,
  replicaId: ReplicaId,
): Promise<RaftGroup> {
  const { wal, store } = deps;
  await store.clearShard(shard.id);
  const emptyLog = emptyGroupLog(shard.id, replicaId);
  store.createShard(shard.id, emptyConfiguration);
  wal.appendGroup(shard.id, replicaId, emptyLog.snapshot);
  await commitLog(wal);
  return buildGroup(deps, options, shard, replicaId, emptyLog, 0);
}

/**
 * How many election timeouts the first elections of a new cluster may take in addition. A node elects the leaders of all its replicas
 * at once, with code that V8 has not compiled yet.
 */
function extraElectionTimeoutsOf({ shards, nodes, replication }: ClusterMap): number {
  const replicasPerNode = shards.length * Math.min(1, replication / nodes.length);
  return Math.min(Math.floor(replicasPerNode / replicasPerElectionTimeout), maxExtraElectionTimeouts);
}

function buildGroup(
  { clock, random }: OpenGroupsDeps,
  options: HostOptions,
  shard: MapShard,
  replicaId: ReplicaId,
  restoredLog: ReplicaLog,
  appliedIndex: number,
  extraElectionTimeouts = 0,
): RaftGroup {
  const preferredNode = shard.replicas[0]?.nodeId ?? options.nodeId;
  // Replicas other than the preferred leader delay their first election, so that it wins unopposed when all nodes start
  // together. The delay is longer in a new group, where no client is waiting yet.
  const { electionTimeoutMs } = options.raft;
  const nonPreferredDelayMs =
    electionTimeoutMs * (restoredLog.hardState.currentTerm === 0 ? 1 + extraElectionTimeouts : 1 / 2);
  const campaignDelayMs = preferredNode === options.nodeId ? 0 : nonPreferredDelayMs;
  const initialState = {
    ...restoredLog,
    appliedIndex,
    campaignDelayMs,
    firstRetryMs: electionTimeoutMs * Math.min(1, extraElectionTimeouts / 4),
  };
  const raft = new Raft({ ...options.raft, replicaId }, random, initialState, clock.nowMs());
  return new RaftGroup(
    shard.id,
    replicaId,
    preferredNode,
    raft,
    options.raft.maxAppendBytes,
    new FailoverStamper({ clock, random }),
  );
}

function restoreLog(
  { wal, logger, localMap, lostStateReason, store: { damagedShards } }: OpenGroupsDeps,
  shard: MapShard,
  recovered: RecoveredGroup | undefined,
  position: ShardPosition,
  canBootstrap: boolean,
): RestoreResult {
  if (recovered === undefined) {
    if (wal.damage !== undefined) return { damage: wal.damage };
    if (position.appliedIndex > 0) return { damage: 'the replica has stored data, but its log is missing' };
    // A replica that was removed and not yet rebuilt must never restart with the initial configuration
    // (tests/unit/pitfalls.md 22).
    return canBootstrap ? bootstrapLog(localMap.current, shard) : { damage: undefined };
  }
  if (recovered.damage !== undefined) return { damage: recovered.damage };
  if (position.needsSnapshot) {
    return {
      damage:
        damagedShards.reasonOf(shard.id) ?? 'a Raft snapshot was being installed, and its temporary data is missing',
    };
  }
  const { snapshot, entries } = recovered;
  if (position.appliedIndex < snapshot.index) {
    const gapMessage = `log entries are missing: the log begins after ${snapshot.index}, but the state ends at ${position.appliedIndex}`;
    return { damage: lostStateReason?.(shard.id) ?? gapMessage };
  }
  const lastIndex = entries[entries.length - 1]?.index ?? snapshot.index;
  const appliedTerm = termAt(recovered, position.appliedIndex);
  if (appliedTerm === position.appliedTerm && position.appliedIndex <= lastIndex) {
    return { hardState: withMinCommitIndex(recovered.hardState, position.appliedIndex), snapshot, entries };
  }
  // An empty log behind the state is normal for a child shard, and needs no warning.
  if (shard.split === undefined || lastIndex > 0) {
    const fields = { shardId: shard.id, appliedIndex: position.appliedIndex, lastIndex };
    logger.warn(
      fields,
      'the state is ahead of the log: restarting the log after the applied index; no action is needed',
    );
  }
  const resetSnapshot = {
    index: position.appliedIndex,
    term: position.appliedTerm,
    configuration: position.configuration,
  };
  wal.appendSnapshot(shard.id, resetSnapshot);
  const hardState = withMinCommitIndex(withMinTerm(recovered.hardState, resetSnapshot.term), resetSnapshot.index);
  wal.appendHardState(shard.id, hardState);
  return { hardState, snapshot: resetSnapshot, entries: [] };
}

/** The id of a node's initial replicas: its 1-based position among the bootstrap nodes. */
const foundingReplicaId = (map: ClusterMap, node: NodeId): ReplicaId =>
  replicaId(map.nodes.findIndex(({ id }) => id === node) + 1);

function bootstrapLog(map: ClusterMap, shard: MapShard): ReplicaLog {
  const members = shard.replicas.map(({ nodeId }) => [foundingReplicaId(map, nodeId), nodeId] as const);
  const configuration: Configuration = {
    ...emptyConfiguration,
    voters: members.map(([id]) => id),
    nodes: Object.fromEntries(members),
  };
  return { hardState: initialHardState, snapshot: { index: 0, term: 0, configuration }, entries: [] };
}

function termAt({ snapshot, entries }: RecoveredGroup, index: number): number | undefined {
  if (index === snapshot.index) return snapshot.term;
  return entries[index - snapshot.index - 1]?.term;
}

/** Applied entries are committed, even if the hard state on disk is older. */
const withMinCommitIndex = (hardState: HardState, appliedIndex: number): HardState =>
  hardState.commitIndex >= appliedIndex ? hardState : { ...hardState, commitIndex: appliedIndex };

const withMinTerm = (hardState: HardState, term: number): HardState =>
  hardState.currentTerm >= term ? hardState : { ...hardState, currentTerm: term, votedFor: noReplica };

/** Resolves once everything appended so far is durable. */
export const commitLog = (wal: Wal): Promise<void> =>
  new Promise((resolve, reject) => wal.commit((error) => (error === undefined ? resolve() : reject(error))));
