/** Mutants of bucket quotas; see `mutants.ts`. Each returns a function that undoes it. */
import { LedBucket } from '../../src/node/multiraft/quotas/led-bucket.js';
import { type Command, CommandKind } from '../../src/protocol/wire/index.js';
import { Applier } from '../../src/storage/state-machine/commands/apply.js';
import { LeaseTable } from '../../src/storage/state-machine/leases/lease-table.js';
import { TallyKeeper } from '../../src/storage/state-machine/maintenance/tally-keeper.js';
import type { StoredValue } from '../../src/storage/state-machine/records/stored-values.js';
import type { BucketTally } from '../../src/storage/state-machine/shards/bucket-tally.js';

type Method = (this: object, ...args: never[]) => unknown;

function replace(prototype: object, name: string, mutate: (original: Method) => Method): () => void {
  const original = Reflect.get(prototype, name) as Method;
  Reflect.set(prototype, name, mutate(original));
  return () => void Reflect.set(prototype, name, original);
}

export const boundMutants = {
  /** A victim is evicted even if it was rewritten after it was chosen. */
  'old-choice-evicts': () =>
    replace(
      Applier.prototype,
      'applyDecided',
      (original) =>
        function (this: object, shard: never, command: Command, lookedUp: never) {
          const before = Reflect.apply(Reflect.get(this, 'before'), this, [command, lookedUp]) as
            | StoredValue
            | undefined;
          const isEvict = command.kind === CommandKind.Evict;
          const mutated = isEvict ? { ...command, expectedRevision: before?.revision ?? 0 } : command;
          return Reflect.apply(original, this, [shard, mutated, lookedUp]);
        },
    ),
  /** Writes in flight reserve no space. */
  'nothing-reserved': () => replace(LedBucket.prototype, 'reserve', () => () => {}),
  /** After a restart or a snapshot, the shard counts as empty. */
  'tally-from-zero': () =>
    replace(TallyKeeper.prototype, 'count', () => async (_shard: never, _bucketId: never, tally: BucketTally) => {
      tally.state = 'counted';
    }),
  /** Eviction does not check whether a victim is leased. */
  'leased-key-evicted': () => replace(LeaseTable.prototype, 'holding', () => () => undefined),
} as const;
