/**
 * Writes that return the value they replaced or removed. A retry must get the same response, so each such write has its
 * own request identity, under which the shard stores the outcome and the old value on disk.
 *
 * Invariant: no such write takes effect if its response would not fit into a message.
 */
import { maxReturnedValueBytes, type Operation, OperationKind } from '../../protocol/wire/index.js';

export type OldValueWritesDeps = {
  readonly maxPayloadBytes: () => number;
  /** Returns a new unique id: 8 bytes as a latin1 string. */
  readonly newIdentity: () => string;
};

export class OldValueWrites {
  constructor(private readonly deps: OldValueWritesDeps) {}

  prepare(operation: Operation): void {
    operation.maxOldValueBytes = Math.min(
      operation.maxOldValueBytes,
      maxReturnedValueBytes(this.deps.maxPayloadBytes()),
    );
    // A transaction step without its own identity is deduplicated in the client's session, like other writes.
    if (operation.clientId.length > 0 || operation.kind === OperationKind.Transaction) return;
    operation.clientId = Buffer.from(this.deps.newIdentity(), 'latin1');
    operation.sequence = 1;
  }
}
