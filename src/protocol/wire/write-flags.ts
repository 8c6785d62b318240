/**
 * The flags of a write that the state machine evaluates. An `Operation`, a `LogCommand` and a `TransactionOperation`
 * carry the same ones, as `bool` fields in kv.proto. Each has a row in src/protocol/operations/request-options.ts.
 * The effect of a write with such a flag always gets the key's old value. `isDefaultTtl` only travels with them: the
 * leader sets it, and it has no row.
 *
 * The functions run for every write, so they name each flag instead of looping over that table.
 */
import type { Operation } from '../proto/index.js';

/** A flag is absent instead of false, so that the many writes without it do not pay for it. */
export type WriteFlags = Pick<Operation, 'keepsTtl' | 'keepsLifetime' | 'isDefaultTtl'>;

export const hasWriteFlags = (write: WriteFlags): boolean => write.keepsTtl === true || write.keepsLifetime === true;

/** Returns `target`. */
export function copyWriteFlags<Target extends object>(source: WriteFlags, target: Target & WriteFlags): Target {
  if (source.keepsTtl === true) target.keepsTtl = true;
  if (source.keepsLifetime === true) target.keepsLifetime = true;
  if (source.isDefaultTtl === true) target.isDefaultTtl = true;
  return target;
}
