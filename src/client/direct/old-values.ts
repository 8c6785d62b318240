/**
 * Writes whose answer has the value that they replaced or removed. A retry must get the same answer, so each of them is a request
 * with an identity of its own: shards remember what those came to on disk, with the value.
 *
 * Invariant: none is sent before the map says that every node knows them. An older one would do the write and not tell the value.
 * Nor does one do anything whose answer no message could carry.
 */
import { supports } from '../../base/index.js';
import { levelOf, maxToldBytes, type Operation, OperationKind } from '../../protocol/wire/index.js';
import { type LevelWait, lacksLevel } from './feature-gates.js';
import type { RoutingTable } from './routing-table.js';

export type OldValuesParts = {
  readonly levels: LevelWait;
  readonly routes: RoutingTable;
  /** Of a message. */
  readonly maxPayloadBytes: () => number;
  /** 8 bytes as latin1 that no other client or write has. */
  readonly newIdentity: () => string;
};

export class OldValues {
  constructor(private readonly parts: OldValuesParts) {}

  get areKnown(): boolean {
    return supports(levelOf(this.parts.routes.map), 'oldValues');
  }

  /** Resolves once they are known, or that is not to be expected soon. */
  untilKnown(timeoutMs: number): Promise<void> {
    return this.parts.levels.until('oldValues', timeoutMs);
  }

  /** Throws CONFIG while a node may be there that does not know such writes. */
  prepare(operation: Operation): void {
    const level = levelOf(this.parts.routes.map);
    if (!supports(level, 'oldValues')) throw lacksLevel('to tell what a write removed', 'oldValues', level);
    operation.maxOldValueBytes = Math.min(operation.maxOldValueBytes, maxToldBytes(this.parts.maxPayloadBytes()));
    // A step of a transaction may be remembered with its client's other writes.
    if (operation.clientId.length > 0 || operation.kind === OperationKind.Transaction) return;
    operation.clientId = Buffer.from(this.parts.newIdentity(), 'latin1');
    operation.sequence = 1;
  }
}
