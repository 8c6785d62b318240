/** Applies the operations by which a mirror writes its ordered bucket (`copy-steps.ts`). The leader has validated them. */
import {
  decodeCopiedRange,
  decodeRestored,
  decodeRevision,
  OperationKind,
  type TransactionOperation,
  type Version,
} from '../../../protocol/wire/index.js';
import type { OrderedWriter } from '../commands/ordered-writer.js';
import type { ShardState } from '../shards/shard-state.js';
import type { Before } from './plans.js';

/** `last` is the operation with the step's range. */
export function continuesSequence(shard: ShardState, last: TransactionOperation): boolean {
  const { after, isLast } = decodeCopiedRange(last.value);
  return isLast || after === (shard.heads.of(last.bucketId)?.revision ?? 0);
}

export function applyCopy(
  writer: OrderedWriter,
  shard: ShardState,
  operation: TransactionOperation,
  before: Before,
): void {
  const { kind, bucketId, key, value, maxVersions } = operation;
  const of = { bucketId, key, maxVersions };
  if (kind === OperationKind.Restore) {
    writer.advance(shard, of, decodeCopiedRange(value));
    return;
  }
  const held = before(of);
  if (kind === OperationKind.Replay) {
    const { versions, expiresAtMs } = decodeRestored(value);
    writer.replay(shard, of, held, versions[0] as Version, expiresAtMs);
  } else if (held !== undefined) writer.trim(shard, of, held, decodeRevision(value));
}
