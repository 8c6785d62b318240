/**
 * Writes that return the value they replaced or removed. A retry must get the same response, so each such write has its
 * own request identity, under which the shard stores the outcome and the old value on disk.
 *
 * Invariants:
 * 1. No such write is sent before the feature level supports it. An older node would apply the write and not return the
 *    value.
 * 2. No such write takes effect if its response would not fit into a message.
 */
import { supports } from '../../../base/index.js';
import { featureLevelOf, maxReturnedValueBytes, type Operation, OperationKind } from '../../../protocol/wire/index.js';
import { featureLevelError } from '../cluster-map/feature-gates.js';
import type { RoutingTable } from '../cluster-map/routing-table.js';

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
