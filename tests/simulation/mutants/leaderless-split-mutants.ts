/** Mutants of the splits of leaderless replicas; see `mutants.ts`. */
import { ClockExchange } from '../../../src/node/leaderless/anti-entropy/clock-exchange.js';
import { NodeClock } from '../../../src/node/leaderless/crdt/node-clock.js';
import { LeaderlessPeers } from '../../../src/node/leaderless/nodes/peers.js';
import { PreferenceList } from '../../../src/node/leaderless/nodes/preference-list.js';
import { StoredReplica } from '../../../src/node/leaderless/replicas/stored-replica.js';

/** Nodes exchange clocks and sync whatever their layouts, so a replica that has not split takes a half's word for all its keys. */
function clockCountsOutsideItsArc(): void {
  ClockExchange.prototype['isSameLayout'] = () => true;
  LeaderlessPeers.prototype['canServe'] = () => true;
}

/** A half that has moved counts as complete without the data that stayed behind in a map of format 14. */
function formerHoldersForgotten(): void {
  PreferenceList.prototype.formerHoldersOf = () => [];
}

/** A new half has its objects, and an empty clock. */
function halfWithoutClock(): void {
  const { recordsOfChild } = StoredReplica.prototype;
  StoredReplica.prototype.recordsOfChild = function (this: StoredReplica, ...args) {
    const { clock } = this.state;
    this.state.clock = new NodeClock();
    const records = recordsOfChild.apply(this, args);
    this.state.clock = clock;
    return records;
  };
}

/** A write from a node that has not split yet reaches the new half as a dot without its object. */
function halfGetsDotsOnly(): void {
  const { applyUpdateBatch } = StoredReplica.prototype;
  StoredReplica.prototype.applyUpdateBatch = function (this: StoredReplica, updateBatch, ...otherArgs) {
    const isForChild = this['deps'].arcEnd() !== undefined && updateBatch.shardId !== this.shardId;
    const items = updateBatch.items.map((item) => (isForChild ? { ...item, object: undefined } : item));
    applyUpdateBatch.call(this, { ...updateBatch, items }, ...otherArgs);
  };
}

export const leaderlessSplitMutants = {
  'half-without-clock': halfWithoutClock,
} as const;

export const scriptedLeaderlessSplitMutants = {
  'clock-counts-outside-its-arc': clockCountsOutsideItsArc,
  'former-holders-forgotten': formerHoldersForgotten,
  'half-gets-dots-only': halfGetsDotsOnly,
} as const;
