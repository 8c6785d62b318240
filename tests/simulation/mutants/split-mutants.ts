/** Mutants of shard splits; see `mutants.ts`. */

import { Manager } from '../../../src/node/cluster/manager.js';
import { splitShard } from '../../../src/node/cluster/placement/splits.js';
import { ringHash } from '../../../src/protocol/ring/index.js';
import { defaultSplitPosition, isMoving, splittingShards } from '../../../src/protocol/wire/index.js';
import { isOnArc } from '../../../src/storage/state-machine/records/keys.js';
import { lockKey } from '../../../src/storage/state-machine/records/transaction-records.js';
import { ParkedSessions } from '../../../src/storage/state-machine/sessions/parked-sessions.js';
import { SessionTable } from '../../../src/storage/state-machine/sessions/sessions.js';
import { TransactionTable } from '../../../src/storage/state-machine/shards/transaction-table.js';
import { StateReplacer } from '../../../src/storage/state-machine/snapshots/state-replacer.js';
import { SessionCopy } from '../../../src/storage/state-machine/splits/inherited-sessions.js';
import { Splitter } from '../../../src/storage/state-machine/splits/splitter.js';

/** The new half does not inherit the parent's client sessions. */
function sessionsNotCopied(): void {
  Splitter.prototype['copySessions'] = ({ sessions }) => new SessionTable(sessions['limits']);
}

/** The new half looks for parked sessions under its own id before they are copied. */
function ancestorNotRead(): void {
  SessionCopy.prototype.locate = (key) => key;
}

/** A session is parked without its older outcomes, and their pages are not written. */
function outcomePageLost(): void {
  ParkedSessions.prototype['writePages'] = () => {};
}

function revisionFromZero(): void {
  const positionOfHalf = Splitter.prototype['childPosition'];
  Splitter.prototype['childPosition'] = function (shard) {
    return { ...positionOfHalf.call(this, shard), revision: 0 };
  };
}

/** Installing a snapshot clears the shard's whole range from before the split. */
function snapshotClearsTheOtherHalf(): void {
  const install = StateReplacer.prototype['installStaged'];
  StateReplacer.prototype['installStaged'] = function (this: StateReplacer, shard, ...otherArgs) {
    const { storedArc } = shard;
    if (storedArc !== undefined)
      shard.storedArc = { ...storedArc, end: Math.min(2 ** 32, 2 * storedArc.end - storedArc.start) };
    const installing = install.call(this, shard, ...otherArgs);
    shard.storedArc = storedArc;
    return installing;
  };
}

/** A shard is split during a move, and both halves are assumed to have arrived. */
function splitWhileMoving(): void {
  const step = Manager.prototype['reconcile'];
  Manager.prototype['reconcile'] = async function () {
    await step.call(this);
    await this.mapKeeper.change((map) => {
      const shard = map.shards.find((candidate) => isMoving(candidate) && !splittingShards(map).has(candidate.id));
      if (shard === undefined || map.shards.length > 8) return undefined;
      const mapWithoutMove = {
        ...map,
        shards: map.shards.map((candidate) => (candidate === shard ? { ...candidate, leaving: [] } : candidate)),
      };
      const draft = splitShard(mapWithoutMove, shard.id, defaultSplitPosition(shard));
      const [lower, upper] = draft?.shards ?? [];
      return draft && lower && upper && { ...draft, shards: [{ ...lower, leaving: shard.leaving }, upper] };
    });
  };
}

/** The new half does not inherit transaction locks. */
function lockNotCopied(): void {
  const { splitOff } = TransactionTable.prototype;
  TransactionTable.prototype.splitOff = function (this: TransactionTable, arc) {
    const childLocks = [...this.locks].filter(({ key }) => isOnArc(ringHash(key), arc));
    splitOff.call(this, arc);
    this['keysToDelete'].push(...childLocks.map(lockKey));
  };
}

export const splitMutants = {
  'sessions-not-copied': sessionsNotCopied,
  'ancestor-not-read': ancestorNotRead,
  'outcome-page-lost': outcomePageLost,
  'revision-from-zero': revisionFromZero,
  'snapshot-clears-the-other-half': snapshotClearsTheOtherHalf,
  'split-while-moving': splitWhileMoving,
  'lock-not-copied': lockNotCopied,
} as const;
