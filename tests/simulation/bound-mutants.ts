/** Mutants of bucket quotas; see `mutants.ts`. Each returns a function that undoes it. */
import { LedBucket } from '../../src/node/multiraft/quotas/led-bucket.js';
import { CommandKind } from '../../src/protocol/wire/index.js';
import { Applier } from '../../src/storage/state-machine/commands/apply.js';
import { LeaseTable } from '../../src/storage/state-machine/leases/lease-table.js';
import { TallyKeeper } from '../../src/storage/state-machine/maintenance/tally-keeper.js';
import { undoable } from './patching.js';

export const boundMutants = {
  /** A victim is evicted even if it was rewritten after it was chosen. */
  'old-choice-evicts': () =>
    undoable([Applier], () => {
      const applyDecided = Applier.prototype['applyDecided'];
      Applier.prototype['applyDecided'] = function (shard, command, lookedUp) {
        const before = this['before'](command, lookedUp);
        const isEvict = command.kind === CommandKind.Evict;
        const mutated = isEvict ? { ...command, expectedRevision: before?.revision ?? 0 } : command;
        return applyDecided.call(this, shard, mutated, lookedUp);
      };
    }),
  /** Writes in flight reserve no space. */
  'nothing-reserved': () =>
    undoable([LedBucket], () => {
      LedBucket.prototype.reserve = () => {};
    }),
  /** After a restart or a snapshot, the shard counts as empty. */
  'tally-from-zero': () =>
    undoable([TallyKeeper], () => {
      TallyKeeper.prototype['count'] = async (_shard, _bucketId, tally) => {
        tally.state = 'counted';
      };
    }),
  /** Eviction does not check whether a victim is leased. */
  'leased-key-evicted': () =>
    undoable([LeaseTable], () => {
      LeaseTable.prototype.holding = () => undefined;
    }),
} as const;
