/** Mutants of bucket quotas; see `mutants.ts`. Each returns a function that undoes it. */

import { ShardQuotaEnforcer } from '../../../src/node/multiraft/quotas/shard-quota-enforcer.js';
import { CommandKind } from '../../../src/protocol/wire/index.js';
import { Applier } from '../../../src/storage/state-machine/commands/apply.js';
import { LeaseTable } from '../../../src/storage/state-machine/leases/lease-table.js';
import { QuotaTallies } from '../../../src/storage/state-machine/maintenance/quota-tallies.js';
import { undoable } from '../../support/patching.js';

export const quotaMutants = {
  /** A victim is evicted even if it was rewritten after it was chosen. */
  'old-choice-evicts': () =>
    undoable([Applier], () => {
      const applyDecided = Applier.prototype['applyWithOldValue'];
      Applier.prototype['applyWithOldValue'] = function (shard, command, lookedUp) {
        const before = this['previousValueOf'](command, lookedUp);
        const isEvict = command.kind === CommandKind.Evict;
        const mutated = isEvict ? { ...command, expectedRevision: before?.revision ?? 0 } : command;
        return applyDecided.call(this, shard, mutated, lookedUp);
      };
    }),
  /** Writes in flight reserve no space. */
  'nothing-reserved': () =>
    undoable([ShardQuotaEnforcer], () => {
      ShardQuotaEnforcer.prototype.reserve = () => {};
    }),
  /** After a restart or a snapshot, the shard counts as empty. */
  'tally-from-zero': () =>
    undoable([QuotaTallies], () => {
      QuotaTallies.prototype['countBucket'] = async (_shard, _bucketId, tally) => {
        tally.state = 'counted';
      };
    }),
  /** Eviction does not check whether a victim is leased. */
  'leased-key-evicted': () =>
    undoable([LeaseTable], () => {
      LeaseTable.prototype.attachmentOf = () => undefined;
    }),
} as const;
