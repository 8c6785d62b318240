/**
 * Brings the replicas of this node back from disk: puts what the log remembers and what the state machine has applied
 * together, or begins a new group. What the log remembers takes part, whatever the map says: the map may be old.
 *
 * What can be found, per shard:
 * 1. Neither, where the map places a replica here: on the first start of a founding node a new one, with the map's first
 *    configuration. Otherwise it was given up, or never begun, and is begun anew from its leader.
 * 2. Both, the state at or after the log's beginning: go on from the state's applied index. A state ahead of the log's
 *    end (a snapshot was installed, then the machine stopped before the log said so) makes the log begin after it;
 *    what was applied was committed, so nothing is lost by that.
 * 3. A state behind the log's beginning, or damage in the log: acknowledged entries or votes may be missing here. The
 *    replica never votes nor acknowledges again under its id: it is replaced (`replica-repair.ts`).
 * 4. A half whose keys another replica here still has: it waits (`halves.ts`).
 */
import {
  type Clock,
  type Logger,
  type NodeId,
  noReplica,
  type Random,
  type ReplicaId,
  replicaId,
  type ShardId,
} from '../../../base/index.js';
import type { ClusterMap, MapShard } from '../../../protocol/wire/index.js';
import { type Configuration, type HardState, Raft } from '../../../raft/index.js';
import {
  isUnreadable,
  type NodeMetadata,
  type ShardPosition,
  type StateMachine,
} from '../../../storage/state-machine/index.js';
import type { RecoveredGroup, Wal } from '../../../storage/wal/index.js';
import { Group } from '../groups/group.js';
import type { HostOptions } from '../groups/options.js';
import { SpanOpener } from '../groups/span-opener.js';
import { allShards, type LocalMap } from '../map/local-map.js';
import type { Claims } from './claims.js';
import { afterRecovery, logOfChosenState, type ReplicaLog, withEmptyReplicas } from './forced-replicas.js';

export type OpenGroupsParts = {
  readonly clock: Clock;
  readonly random: Random;
  readonly logger: Logger;
  readonly wal: Wal;
  readonly store: StateMachine;
  readonly notebook: Pick<NodeMetadata, 'firstStart' | 'noteFirstStart'>;
  readonly maps: LocalMap;
  /** See `HostParts`. */
  readonly lostState?: (shardId: ShardId) => string | undefined;
};

/** A replica that must not take part any more, or that is only to be begun. */
export type DamagedReplica = {
  readonly shardId: ShardId;
  /** `noReplica`: not even that can be read. */
  readonly replicaId: ReplicaId;
  /** What is wrong with the one that was here; undefined: nothing, there was none. */
  readonly reason: string | undefined;
};

const noMembers: Configuration = { voters: [], outgoing: [], learners: [], learnersNext: [] };
const newHardState: HardState = { currentTerm: 0, votedFor: noReplica, commitIndex: 0 };

/** What was found of a shard: a replica to go on with, or the need for another one. */
type Found = ReplicaLog | { readonly damage: string | undefined };

type OpenedGroups = {
  readonly opened: readonly Group[];
  readonly damaged: readonly DamagedReplica[];
  readonly dormant: readonly RecoveredGroup[];
};

export async function openGroups(
  parts: OpenGroupsParts & { readonly claims: Pick<Claims, 'isCovered'> },
  options: HostOptions,
): Promise<OpenedGroups> {
  const { wal, store, notebook, claims } = parts;
  const mayFound = await beginFirstStart(parts, options);
  const logs = await withEmptyReplicas(parts, options.nodeId);
  const opened: Group[] = [];
  const damaged: DamagedReplica[] = [];
  const dormant: RecoveredGroup[] = [];
  for (const shard of await inOrderOfOpening(parts)) {
    const { id: shardId } = shard;
    const isPlaced = shard.replicas.some(({ nodeId }) => nodeId === options.nodeId);
    const recovered = logs.get(shardId);
    if (claims.isCovered(shardId)) {
      if (recovered !== undefined) dormant.push(recovered);
      continue;
    }
    if (shard.isLost === true && recovered === undefined) continue;
    if (!isPlaced && recovered === undefined) {
      // A replica was moved away, and the node ended before it had removed everything.
      if ((await store.hasStateOf(shardId)) || (await store.isInterrupted(shardId))) await store.removeShard(shardId);
      continue;
    }
    const position = await store.openShard(shardId);
    const log = logOfChosenState(parts, options.nodeId, shard, recovered, position) ?? recovered;
    const found = resumeGroup(parts, options, shard, log, position, mayFound && shard.split === undefined);
    if ('raft' in found) opened.push(found);
    else damaged.push(found);
  }
  await commit(wal);
  if ((await notebook.firstStart()) !== 'done') await notebook.noteFirstStart('done');
  return { opened, damaged, dormant };
}

/** Halves that have a state come before the shards that they were cut off, and those that have none behind them (`claims.ts`). */
async function inOrderOfOpening({ maps, store }: OpenGroupsParts): Promise<readonly MapShard[]> {
  const first: MapShard[] = [];
  const others: MapShard[] = [];
  const orDamaged = (error: unknown): boolean => {
    if (isUnreadable(error)) return true;
    throw error;
  };
  for (const shard of allShards(maps.current)) {
    const isFirst = shard.split !== undefined && (await store.hasStateOf(shard.id).catch(orDamaged));
    (isFirst ? first : others).push(shard);
  }
  return [...first.reverse(), ...others];
}

/** The replica of an open shard, or why it has to be begun anew. The caller commits the log. */
export function resumeGroup(
  parts: OpenGroupsParts,
  options: HostOptions,
  shard: MapShard,
  recovered: RecoveredGroup | undefined,
  position: ShardPosition,
  mayFound = false,
): Group | DamagedReplica {
  const { wal, store, maps } = parts;
  const log = restore(parts, shard, recovered, position, mayFound);
  const found =
    'damage' in log || recovered === undefined
      ? log
      : afterRecovery(parts, options.nodeId, shard, recovered.replicaId, log);
  if ('damage' in found)
    return { shardId: shard.id, replicaId: recovered?.replicaId ?? noReplica, reason: found.damage };
  const replicaId = recovered?.replicaId ?? foundingReplicaId(maps.current, options.nodeId);
  if (position.appliedIndex === 0) store.createShard(shard.id, found.snapshot.configuration);
  if (recovered === undefined) wal.appendGroup(shard.id, replicaId, found.snapshot);
  const group = buildGroup(parts, options, shard, replicaId, found, position.appliedIndex);
  // The node ended between a split and what follows it.
  if (position.keptArc !== undefined && found.snapshot.index === 0) releaseUpTo(wal, group, position);
  return group;
}

/**
 * The log of a shard that was split does not begin with its first entry any more: on the disk it begins after this durable position.
 * Memory keeps what followers may lack, but an empty replica gets a snapshot.
 */
export function releaseUpTo(wal: Wal, group: Group, { appliedIndex, appliedTerm, configuration }: ShardPosition): void {
  wal.release(group.shardId, { index: appliedIndex, term: appliedTerm, configuration });
  group.releasedIndex = Math.max(group.releasedIndex, appliedIndex);
  if (group.raft.firstIndex === 1) group.raft.compact(1);
}

/** What the log has of a replica that has never done anything. */
export const emptyGroup = (shardId: ShardId, replicaId: ReplicaId): RecoveredGroup => ({
  ...{ shardId, replicaId, hardState: newHardState },
  ...{ snapshot: { index: 0, term: 0, configuration: noMembers }, entries: [], damage: undefined },
});

/**
 * Whether replicas may begin here with the map's first configuration. The first start of a founding node may be broken
 * off anywhere and is then gone on with, which the mark says; without it a log is that of an earlier life whose state was
 * taken away.
 */
async function beginFirstStart({ notebook, wal }: OpenGroupsParts, { mayFound }: HostOptions): Promise<boolean> {
  const reached = await notebook.firstStart();
  if (reached !== 'none') return reached === 'begun';
  if (!mayFound || wal.recovered.size > 0 || wal.damage !== undefined) return false;
  await notebook.noteFirstStart('begun');
  return true;
}

/**
 * Begins a replica that knows nothing, under an id that was never used: whatever was there of the shard is removed
 * first. It waits for its leader.
 */
export async function createReplica(
  parts: OpenGroupsParts,
  options: HostOptions,
  shard: MapShard,
  replicaId: ReplicaId,
): Promise<Group> {
  const { wal, store } = parts;
  await store.clearShard(shard.id);
  const empty = emptyGroup(shard.id, replicaId);
  store.createShard(shard.id, noMembers);
  wal.appendGroup(shard.id, replicaId, empty.snapshot);
  await commit(wal);
  return buildGroup(parts, options, shard, replicaId, empty, 0);
}

function buildGroup(
  { clock, random }: OpenGroupsParts,
  options: HostOptions,
  shard: MapShard,
  replicaId: ReplicaId,
  restored: ReplicaLog,
  appliedIndex: number,
): Group {
  const preferred = shard.replicas[0]?.nodeId ?? options.nodeId;
  // Where all nodes start at once, whoever should lead is elected at once: nobody stands against it. In a new group nobody
  // waits yet.
  const yieldedMs =
    restored.hardState.currentTerm === 0 ? options.raft.electionTimeoutMs : options.raft.electionTimeoutMs / 2;
  const yieldMs = preferred === options.nodeId ? 0 : yieldedMs;
  const initial = { ...restored, appliedIndex, yieldMs };
  const raft = new Raft({ ...options.raft, replicaId }, random, initial, clock.nowMs());
  return new Group(
    shard.id,
    replicaId,
    preferred,
    raft,
    options.raft.maxAppendBytes,
    new SpanOpener({ clock, random }),
  );
}

function restore(
  { wal, logger, maps, lostState, store: { damage } }: OpenGroupsParts,
  shard: MapShard,
  recovered: RecoveredGroup | undefined,
  position: ShardPosition,
  mayFound: boolean,
): Found {
  if (recovered === undefined) {
    if (wal.damage !== undefined) return { damage: wal.damage };
    if (position.appliedIndex > 0) return { damage: 'there is state and no log' };
    // Given up and not yet begun anew; never with the first configuration again (docs/pitfalls.md 22).
    return mayFound ? firstState(maps.current, shard) : { damage: undefined };
  }
  if (recovered.damage !== undefined) return { damage: recovered.damage };
  if (position.needsSnapshot) {
    return { damage: damage.reasonOf(shard.id) ?? 'a snapshot was being installed and its staged bytes are gone' };
  }
  const { snapshot, entries } = recovered;
  if (position.appliedIndex < snapshot.index) {
    const gap = `the log begins after ${snapshot.index}, the state ends at ${position.appliedIndex}`;
    return { damage: lostState?.(shard.id) ?? gap };
  }
  const lastIndex = entries[entries.length - 1]?.index ?? snapshot.index;
  const appliedTerm = termAt(recovered, position.appliedIndex);
  if (appliedTerm === position.appliedTerm && position.appliedIndex <= lastIndex) {
    return { hardState: withCommit(recovered.hardState, position.appliedIndex), snapshot, entries };
  }
  // The log of a half begins so.
  if (shard.split === undefined || lastIndex > 0) {
    const fields = { shardId: shard.id, appliedIndex: position.appliedIndex, lastIndex };
    logger.warn(fields, 'the state is ahead of the log: the log begins after it');
  }
  const reset = { index: position.appliedIndex, term: position.appliedTerm, configuration: position.configuration };
  wal.appendSnapshot(shard.id, reset);
  const hardState = withCommit(atLeastTerm(recovered.hardState, reset.term), reset.index);
  wal.appendHardState(shard.id, hardState);
  return { hardState, snapshot: reset, entries: [] };
}

/** The id of a node's first replicas: its place among the founding nodes. */
const foundingReplicaId = (map: ClusterMap, node: NodeId): ReplicaId =>
  replicaId(map.nodes.findIndex(({ id }) => id === node) + 1);

function firstState(map: ClusterMap, shard: MapShard): ReplicaLog {
  const members = shard.replicas.map(({ nodeId }) => [foundingReplicaId(map, nodeId), nodeId] as const);
  const configuration: Configuration = {
    ...noMembers,
    voters: members.map(([id]) => id),
    nodes: Object.fromEntries(members),
  };
  return { hardState: newHardState, snapshot: { index: 0, term: 0, configuration }, entries: [] };
}

function termAt({ snapshot, entries }: RecoveredGroup, index: number): number | undefined {
  if (index === snapshot.index) return snapshot.term;
  return entries[index - snapshot.index - 1]?.term;
}

/** What is applied was committed, even when the hard state on disk is older than that. */
const withCommit = (hardState: HardState, appliedIndex: number): HardState =>
  hardState.commitIndex >= appliedIndex ? hardState : { ...hardState, commitIndex: appliedIndex };

const atLeastTerm = (hardState: HardState, term: number): HardState =>
  hardState.currentTerm >= term ? hardState : { ...hardState, currentTerm: term, votedFor: noReplica };

/** Everything appended so far is durable. */
export const commit = (wal: Wal): Promise<void> =>
  new Promise((resolve, reject) => wal.commit((error) => (error === undefined ? resolve() : reject(error))));
