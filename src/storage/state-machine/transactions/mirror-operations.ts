/** Applies the operations by which a mirror writes its ordered bucket (`copy-steps.ts`). The leader has validated them. */
import {
  decodeCopiedRange,
  decodeRestoredKey,
  decodeRevision,
  OperationKind,
  type TransactionOperation,
  type Version,
} from '../../../protocol/wire/index.js';
import type { OrderedWriter } from '../commands/writers/ordered-writer.js';
import type { ShardState } from '../shards/shard-state.js';
import type { PreviousValueReader } from './plans.js';

/** `rangeOperation` is the operation with the step's range. */
export function continuesMirroredRevisions(shard: ShardState, rangeOperation: TransactionOperation): boolean {
  const { after, isLast } = decodeCopiedRange(rangeOperation.value);
  return isLast || after === (shard.bucketHeads.headOf(rangeOperation.bucketId)?.revision ?? 0);
}

export function applyMirrorOperation(
  writer: OrderedWriter,
  shard: ShardState,
  operation: TransactionOperation,
  readPrevious: PreviousValueReader,
): void {
  const { kind, bucketId, key, value, maxVersions } = operation;
  const target = { bucketId, key, maxVersions };
  if (kind === OperationKind.Restore) {
    writer.advanceToCopiedRevision(shard, target, decodeCopiedRange(value));
    return;
  }
  const previous = readPrevious(target);
  if (kind === OperationKind.Replay) {
    const { versions, expiresAtMs } = decodeRestoredKey(value);
    writer.replay(shard, target, previous, versions[0] as Version, expiresAtMs);
  } else if (previous !== undefined) writer.trim(shard, target, previous, decodeRevision(value));
}
