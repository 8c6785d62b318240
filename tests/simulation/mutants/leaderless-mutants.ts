/** Mutants of leaderless buckets; see `mutants.ts`. */

import { ClockExchange } from '../../../src/node/leaderless/anti-entropy/clock-exchange.js';
import { ReplicaMaintenance } from '../../../src/node/leaderless/anti-entropy/maintenance.js';
import { QuorumRound } from '../../../src/node/leaderless/coordinator/quorum-round.js';
import { WriteCoordinator } from '../../../src/node/leaderless/coordinator/writes.js';
import { applyChangeTo } from '../../../src/node/leaderless/crdt/changes.js';
import type { CrdtObject } from '../../../src/node/leaderless/crdt/crdt-object.js';
import { EntryKind } from '../../../src/node/leaderless/crdt/entry.js';
import { bytesOf } from '../../../src/node/leaderless/crdt/tombstones.js';
import { emptyVector } from '../../../src/node/leaderless/crdt/version-vector.js';
import { LeaderlessService } from '../../../src/node/leaderless/index.js';
import { ClusterTime } from '../../../src/node/leaderless/nodes/cluster-time.js';
import { PreferenceList } from '../../../src/node/leaderless/nodes/preference-list.js';
import type { Journal } from '../../../src/node/leaderless/replicas/journal.js';
import { ReplicaSet } from '../../../src/node/leaderless/replicas/replica-set.js';
import { ReplicaState } from '../../../src/node/leaderless/replicas/replica-state.js';
import { LeaderlessPlacement, OperationKind } from '../../../src/protocol/wire/index.js';
import { setReadonly } from '../../support/patching.js';
import { observed } from '../checkers/leaderless-ledger.js';

/** More than the number of nodes, so that an actor modulo this number identifies its node. */
const maxNodes = 32;

/**
 * A restarted node reuses its previous actor from the last counter on its disk, although peers may have seen a higher
 * one.
 */
function actorKeptOverRestart(): void {
  const nodeNumbers = new WeakMap<object, number>();
  const { start } = LeaderlessService;
  LeaderlessService.start = (deps, options) => {
    nodeNumbers.set(deps.store, Number(options.nodeId.slice(1)));
    return start.call(LeaderlessService, deps, options);
  };
  const open = ReplicaSet.prototype['openReplica'];
  ReplicaSet.prototype['openReplica'] = async function (...args) {
    const replica = await open.apply(this, args);
    const { state } = replica;
    const { store } = this['deps'];
    const node = nodeNumbers.get(store) ?? 0;
    const earlierActors = [...state.clock.base.keys()].filter((actor) => actor % maxNodes === node);
    const actor = earlierActors.at(-1) ?? state.actor - (state.actor % maxNodes) + node;
    setReadonly(state, 'actor', actor);
    state.lastCounter = state.clock.base.get(actor) ?? 0;
    return replica;
  };
}

/** A replica advertises its node clock before the data is durable, so peers discard their copies. */
function clockBeforeDisk(): void {
  const { start } = ClockExchange.prototype;
  ClockExchange.prototype.start = function (this: ClockExchange) {
    const deps = this['deps'];
    const journal: Journal = Object.create(deps.journal);
    journal.afterDurable = (action) => action();
    setReadonly(this, 'deps', { ...deps, journal });
    start.call(this);
  };
}

/** A key's causal context is stripped before the node clock covers it. */
function contextStrippedTooEarly(): void {
  const keep = ReplicaState.prototype['put'];
  ReplicaState.prototype['put'] = function (key, { entries }) {
    return keep.call(this, key, { entries, context: emptyVector });
  };
}

/** With every parcel, a replica adopts its sender's node clock without having the sender's other objects. */
function clockWithoutObjects(): void {
  const { mergeUpdateBatch } = ReplicaState.prototype;
  ReplicaState.prototype.mergeUpdateBatch = function (this: ReplicaState, updateBatch) {
    const result = mergeUpdateBatch.call(this, updateBatch);
    for (const [actor, number] of updateBatch.seenDots)
      for (let counter = 1; counter <= number; counter++) this.clock.add(actor, counter);
    return result;
  };
}

/** A fallback replica deletes its data at the first response of a replica, whether or not the handoff is complete. */
function removedBeforeGiven(): void {
  const settle = ClockExchange.prototype['actOnPeerClocks'];
  ClockExchange.prototype['actOnPeerClocks'] = function (replica) {
    const { preferenceList, localReplicas } = this['deps'];
    const { shardId } = replica;
    const hasResponded = preferenceList
      .replicasOf(shardId)
      .some((node) => this.peerClockOf(node, shardId) !== undefined);
    if (!preferenceList.isReplica(shardId) && hasResponded) localReplicas.remove(shardId);
    else settle.call(this, replica);
  };
}

/** When two registers have the same timestamp, each side keeps its own. */
function tieKeptLocally(): void {
  const merge = ReplicaState.prototype['mergeItem'];
  ReplicaState.prototype['mergeItem'] = function (item, seen) {
    const { object } = item;
    if (object === undefined) return undefined;
    const localObject = this['objects'].find(item.key);
    const isTied = ({ kind, field, timeUs, actor }: CrdtObject['entries'][number]): boolean =>
      kind === EntryKind.Register &&
      localObject.entries.some(
        (localEntry) =>
          localEntry.kind === kind &&
          localEntry.field === field &&
          localEntry.timeUs === timeUs &&
          localEntry.actor !== actor,
      );
    const entries = object.entries.filter((entry) => !isTied(entry));
    return merge.call(this, { ...item, object: { ...object, entries } }, seen);
  };
}

/** A node stamps writes by its own wall clock, whatever its peers' clocks say. */
function ownClockTrusted(): void {
  ClusterTime.prototype.wallMs = function (this: ClusterTime) {
    return this.localClock.wallMs();
  };
}

/** A replica removes what has expired by its own wall clock. */
function expiryByOneClock(): void {
  ClusterTime.prototype.expiredUpToMs = function (this: ClusterTime) {
    return this.localClock.wallMs();
  };
  const { start } = ReplicaMaintenance.prototype;
  ReplicaMaintenance.prototype.start = function (this: ReplicaMaintenance) {
    const deps = this['deps'];
    setReadonly(this, 'deps', { ...deps, clock: deps.clusterTime.localClock });
    start.call(this);
  };
}

/** An increment ignores the TTL of its bucket. */
function counterNeverExpires(): void {
  const ttlOf = WriteCoordinator.prototype['ttlOf'];
  WriteCoordinator.prototype['ttlOf'] = function (request) {
    return request.operation.kind === OperationKind.Increment ? 0 : ttlOf.call(this, request);
  };
}

/** A write to a map is refused where it would have to evict tombstones. */
function tombstonesFillTheMap(): void {
  const { write } = observed;
  observed.write = function (this: ReplicaState, key, mergeKind, change, nowMs, timeUs, upToMs) {
    if (mergeKind === 'map' && change.kind !== OperationKind.Delete && change.kind !== OperationKind.Remove) {
      const dot = { actor: this.actor, counter: this['lastCounter'] + 1, timeUs };
      const unlimitedChange = { ...change, maxBytes: Infinity };
      const result = applyChangeTo(this['objects'].find(key), this.clock.liveBase, 'map', unlimitedChange, dot, nowMs);
      if ('object' in result && bytesOf(result.object.entries) > change.maxBytes)
        return { code: 'TOO_LARGE', message: 'the map is full' };
    }
    return write.call(this, key, mergeKind, change, nowMs, timeUs, upToMs);
  };
}

/** Coordinators and replicas ignore the former replicas of a moved shard. */
function quorumsNotJoint(): void {
  const { placementOf } = PreferenceList.prototype;
  PreferenceList.prototype.placementOf = function (this: PreferenceList, shardId) {
    const replicas = placementOf.call(this, shardId).replicas.map((nodeId) => ({ nodeId }));
    return new LeaderlessPlacement({ replicas }, []);
  };
}

/** A coordinator counts the acknowledgement of a node that has fenced it off. */
function fencedWriteCounted(): void {
  const { recordAck } = QuorumRound.prototype;
  QuorumRound.prototype.recordAck = function (this: QuorumRound, node) {
    recordAck.call(this, node, 0);
  };
}

export const leaderlessMutants = {
  'quorums-not-joint': quorumsNotJoint,
  'fenced-write-counted': fencedWriteCounted,
  'own-clock-trusted': ownClockTrusted,
  'expiry-by-one-clock': expiryByOneClock,
  'counter-never-expires': counterNeverExpires,
  'strict-delete-reads-nothing': (): void => {
    WriteCoordinator.prototype['readsQuorumFirst'] = () => false;
  },
  'tombstones-fill-the-map': tombstonesFillTheMap,
  'difference-not-announced': (): void => {
    ReplicaState.prototype['mayDivergeAfterMerge'] = () => false;
  },
  'actor-kept-over-restart': actorKeptOverRestart,
  'clock-before-disk': clockBeforeDisk,
  'context-stripped-too-early': contextStrippedTooEarly,
  'clock-without-objects': clockWithoutObjects,
  'removed-before-given': removedBeforeGiven,
  'tie-kept-locally': tieKeptLocally,
} as const;
