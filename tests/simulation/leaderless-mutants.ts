/** Mutants of leaderless buckets; see `mutants.ts`. */
import type { ShardId } from '../../src/base/index.js';
import { ClockExchange } from '../../src/node/leaderless/anti-entropy/clock-exchange.js';
import { Upkeep, type UpkeepParts } from '../../src/node/leaderless/anti-entropy/upkeep.js';
import type { Asked } from '../../src/node/leaderless/coordinator/asked.js';
import { WriteCoordinator } from '../../src/node/leaderless/coordinator/writes.js';
import type { CrdtObject } from '../../src/node/leaderless/crdt/crdt-object.js';
import { EntryKind } from '../../src/node/leaderless/crdt/entry.js';
import { noContext, type VersionVector } from '../../src/node/leaderless/crdt/version-vector.js';
import { Leaderless } from '../../src/node/leaderless/index.js';
import { ClusterTime } from '../../src/node/leaderless/nodes/cluster-time.js';
import type { PreferenceList } from '../../src/node/leaderless/nodes/preference-list.js';
import type { Journal } from '../../src/node/leaderless/replicas/journal.js';
import type { ObjectKey } from '../../src/node/leaderless/replicas/object-key.js';
import { ReplicaSet } from '../../src/node/leaderless/replicas/replica-set.js';
import { ReplicaState } from '../../src/node/leaderless/replicas/replica-state.js';
import type { StoredReplica } from '../../src/node/leaderless/replicas/stored-replica.js';
import type { UpdateBatch, UpdateBatchItem } from '../../src/node/leaderless/replicas/update-batch.js';
import { OperationKind } from '../../src/protocol/wire/index.js';

import { mergingWatchMutants } from './watch-mutants.js';

/** Replaces a private method. `make` receives the original. */
function replace<T>(prototype: object, name: string, make: (before: T) => T): void {
  const before = Reflect.get(prototype, name) as T;
  Object.defineProperty(prototype, name, { value: make(before), configurable: true, writable: true });
}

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
  replace<(this: ReplicaSet, shardId: ShardId) => Promise<StoredReplica>>(
    ReplicaSet.prototype,
    'openCopy',
    (open) =>
      async function (this: ReplicaSet, shardId) {
        const held = await open.call(this, shardId);
        const { copy } = held;
        const { store } = Reflect.get(this, 'parts') as { readonly store: object };
        const node = nodes.get(store) ?? 0;
        const earlier = [...copy.clock.base.keys()].filter((actor) => actor % mostNodes === node);
        const actor = earlier.at(-1) ?? copy.actor - (copy.actor % mostNodes) + node;
        Reflect.set(copy, 'actor', actor);
        copy.given = copy.clock.base.get(actor) ?? 0;
        return held;
      },
  );
}

/** A replica advertises its node clock before the data is durable, so peers discard their copies. */
function clockBeforeDisk(): void {
  const { start } = ClockExchange.prototype;
  ClockExchange.prototype.start = function (this: ClockExchange) {
    const parts = Reflect.get(this, 'parts') as { readonly journal: Journal };
    const journal = Object.create(parts.journal, { afterDurable: { value: (action: () => void) => action() } });
    Reflect.set(this, 'parts', { ...parts, journal });
    start.call(this);
  };
}

/** A key's causal context is stripped before the node clock covers it. */
function contextStrippedTooEarly(): void {
  replace<(this: ReplicaState, key: ObjectKey, object: CrdtObject) => CrdtObject>(
    ReplicaState.prototype,
    'keep',
    (keep) =>
      function (this: ReplicaState, key, { entries }) {
        return keep.call(this, key, { entries, context: noContext });
      },
  );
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
  replace<(this: ClockExchange, copy: StoredReplica) => void>(
    ClockExchange.prototype,
    'settle',
    (settle) =>
      function (this: ClockExchange, copy) {
        const parts = Reflect.get(this, 'parts') as { readonly places: PreferenceList; readonly copies: ReplicaSet };
        const { places, copies } = parts;
        const { shardId } = copy;
        const hasAnswered = places.replicasOf(shardId).some((node) => this.clockOf(node, shardId) !== undefined);
        if (!places.isReplica(shardId) && hasAnswered) copies.remove(shardId);
        else settle.call(this, copy);
      },
  );
}

/** When two registers have the same timestamp, each side keeps its own. */
function tieKeptLocally(): void {
  replace<(this: ReplicaState, item: UpdateBatchItem, seen: UpdateBatch['seen']) => CrdtObject | undefined>(
    ReplicaState.prototype,
    'mergedWith',
    (merge) =>
      function (this: ReplicaState, item, seen: VersionVector) {
        const { object } = item;
        if (object === undefined) return undefined;
        const own = (Reflect.get(this, 'objects') as { find(key: ObjectKey): CrdtObject }).find(item.key);
        const isTied = ({ kind, field, timeUs, actor }: CrdtObject['entries'][number]): boolean =>
          kind === EntryKind.Register &&
          own.entries.some(
            (one) => one.kind === kind && one.field === field && one.timeUs === timeUs && one.actor !== actor,
          );
        const entries = object.entries.filter((entry) => !isTied(entry));
        return merge.call(this, { ...item, object: { ...object, entries } }, seen);
      },
  );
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
  const { start } = Upkeep.prototype;
  Upkeep.prototype.start = function (this: Upkeep) {
    const parts = Reflect.get(this, 'parts') as UpkeepParts;
    Reflect.set(this, 'parts', { ...parts, clock: parts.time.local });
    start.call(this);
  };
}

/** An increment ignores the TTL of its bucket. */
function counterNeverExpires(): void {
  replace<(this: WriteCoordinator, asked: Asked) => number>(
    WriteCoordinator.prototype,
    'ttlOf',
    (ttlOf) =>
      function (this: WriteCoordinator, asked) {
        return asked.operation.kind === OperationKind.Increment ? 0 : ttlOf.call(this, asked);
      },
  );
}

export const leaderlessMutants = {
  'own-clock-trusted': ownClockTrusted,
  'expiry-by-one-clock': expiryByOneClock,
  'counter-never-expires': counterNeverExpires,
  'strict-delete-reads-nothing': (): void => replace(WriteCoordinator.prototype, 'readsQuorumFirst', () => () => false),
  'tombstones-fill-the-map': (): void => replace(WriteCoordinator.prototype, 'evictsTombstones', () => () => false),
  'difference-not-announced': (): void => replace(ReplicaState.prototype, 'mayDiffer', () => () => false),
  'actor-kept-over-restart': actorKeptOverRestart,
  'clock-before-disk': clockBeforeDisk,
  'context-stripped-too-early': contextStrippedTooEarly,
  'clock-without-objects': clockWithoutObjects,
  'removed-before-given': removedBeforeGiven,
  'tie-kept-locally': tieKeptLocally,
} as const;

export const isLeaderlessMutant = (name: string): boolean =>
  Object.hasOwn({ ...leaderlessMutants, ...mergingWatchMutants }, name);
