/** Mutants of leaderless buckets; see `mutants.ts`. */
import { ClockExchange } from '../../src/node/leaderless/anti-entropy/clock-exchange.js';
import { ReplicaMaintenance } from '../../src/node/leaderless/anti-entropy/maintenance.js';
import { WriteCoordinator } from '../../src/node/leaderless/coordinator/writes.js';
import type { CrdtObject } from '../../src/node/leaderless/crdt/crdt-object.js';
import { EntryKind } from '../../src/node/leaderless/crdt/entry.js';
import { noContext } from '../../src/node/leaderless/crdt/version-vector.js';
import { Leaderless } from '../../src/node/leaderless/index.js';
import { ClusterTime } from '../../src/node/leaderless/nodes/cluster-time.js';
import type { Journal } from '../../src/node/leaderless/replicas/journal.js';
import { ReplicaSet } from '../../src/node/leaderless/replicas/replica-set.js';
import { ReplicaState } from '../../src/node/leaderless/replicas/replica-state.js';
import { OperationKind } from '../../src/protocol/wire/index.js';
import { setReadonly } from './patching.js';

/** More than the number of nodes, so that an actor modulo this number identifies its node. */
const mostNodes = 32;

/**
 * A restarted node reuses its previous actor from the last counter on its disk, although peers may have seen a higher
 * one.
 */
function actorKeptOverRestart(): void {
  const nodes = new WeakMap<object, number>();
  const { start } = Leaderless;
  Leaderless.start = (parts, options) => {
    nodes.set(parts.store, Number(options.nodeId.slice(1)));
    return start.call(Leaderless, parts, options);
  };
  const open = ReplicaSet.prototype['openCopy'];
  ReplicaSet.prototype['openCopy'] = async function (...opened) {
    const held = await open.apply(this, opened);
    const { copy } = held;
    const { store } = this['parts'];
    const node = nodes.get(store) ?? 0;
    const earlier = [...copy.clock.base.keys()].filter((actor) => actor % mostNodes === node);
    const actor = earlier.at(-1) ?? copy.actor - (copy.actor % mostNodes) + node;
    setReadonly(copy, 'actor', actor);
    copy.given = copy.clock.base.get(actor) ?? 0;
    return held;
  };
}

/** A replica advertises its node clock before the data is durable, so peers discard their copies. */
function clockBeforeDisk(): void {
  const { start } = ClockExchange.prototype;
  ClockExchange.prototype.start = function (this: ClockExchange) {
    const parts = this['parts'];
    const journal: Journal = Object.create(parts.journal);
    journal.afterDurable = (action) => action();
    setReadonly(this, 'parts', { ...parts, journal });
    start.call(this);
  };
}

/** A key's causal context is stripped before the node clock covers it. */
function contextStrippedTooEarly(): void {
  const keep = ReplicaState.prototype['keep'];
  ReplicaState.prototype['keep'] = function (key, { entries }) {
    return keep.call(this, key, { entries, context: noContext });
  };
}

/** With every parcel, a replica adopts its sender's node clock without having the sender's other objects. */
function clockWithoutObjects(): void {
  const { receive } = ReplicaState.prototype;
  ReplicaState.prototype.receive = function (this: ReplicaState, parcel) {
    const done = receive.call(this, parcel);
    for (const [actor, number] of parcel.seen) for (let at = 1; at <= number; at++) this.clock.add(actor, at);
    return done;
  };
}

/** A fallback replica deletes its data at the first response of a replica, whether or not the handoff is complete. */
function removedBeforeGiven(): void {
  const settle = ClockExchange.prototype['settle'];
  ClockExchange.prototype['settle'] = function (copy) {
    const { places, copies } = this['parts'];
    const { shardId } = copy;
    const hasAnswered = places.replicasOf(shardId).some((node) => this.clockOf(node, shardId) !== undefined);
    if (!places.isReplica(shardId) && hasAnswered) copies.remove(shardId);
    else settle.call(this, copy);
  };
}

/** When two registers have the same timestamp, each side keeps its own. */
function tieKeptLocally(): void {
  const merge = ReplicaState.prototype['mergedWith'];
  ReplicaState.prototype['mergedWith'] = function (item, seen) {
    const { object } = item;
    if (object === undefined) return undefined;
    const own = this['objects'].find(item.key);
    const isTied = ({ kind, field, timeUs, actor }: CrdtObject['entries'][number]): boolean =>
      kind === EntryKind.Register &&
      own.entries.some(
        (one) => one.kind === kind && one.field === field && one.timeUs === timeUs && one.actor !== actor,
      );
    const entries = object.entries.filter((entry) => !isTied(entry));
    return merge.call(this, { ...item, object: { ...object, entries } }, seen);
  };
}

/** A node stamps writes by its own wall clock, whatever its peers' clocks say. */
function ownClockTrusted(): void {
  ClusterTime.prototype.wallMs = function (this: ClusterTime) {
    return this.local.wallMs();
  };
}

/** A replica removes what has expired by its own wall clock. */
function expiryByOneClock(): void {
  ClusterTime.prototype.expiredUpToMs = function (this: ClusterTime) {
    return this.local.wallMs();
  };
  const { start } = ReplicaMaintenance.prototype;
  ReplicaMaintenance.prototype.start = function (this: ReplicaMaintenance) {
    const parts = this['parts'];
    setReadonly(this, 'parts', { ...parts, clock: parts.time.local });
    start.call(this);
  };
}

/** An increment ignores the TTL of its bucket. */
function counterNeverExpires(): void {
  const ttlOf = WriteCoordinator.prototype['ttlOf'];
  WriteCoordinator.prototype['ttlOf'] = function (asked) {
    return asked.operation.kind === OperationKind.Increment ? 0 : ttlOf.call(this, asked);
  };
}

export const leaderlessMutants = {
  'own-clock-trusted': ownClockTrusted,
  'expiry-by-one-clock': expiryByOneClock,
  'counter-never-expires': counterNeverExpires,
  'strict-delete-reads-nothing': (): void => {
    WriteCoordinator.prototype['readsQuorumFirst'] = () => false;
  },
  'tombstones-fill-the-map': (): void => {
    WriteCoordinator.prototype['evictsTombstones'] = () => false;
  },
  'difference-not-announced': (): void => {
    ReplicaState.prototype['mayDiffer'] = () => false;
  },
  'actor-kept-over-restart': actorKeptOverRestart,
  'clock-before-disk': clockBeforeDisk,
  'context-stripped-too-early': contextStrippedTooEarly,
  'clock-without-objects': clockWithoutObjects,
  'removed-before-given': removedBeforeGiven,
  'tie-kept-locally': tieKeptLocally,
} as const;
