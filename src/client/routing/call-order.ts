/** Puts a call's order on its operations, and fences the writes that its writer has given up. */
import { emptyBytes, supports } from '../../base/index.js';
import {
  featureLevelOf,
  type KeyName,
  type Operation,
  OperationKind,
  type OrderedCall,
} from '../../protocol/wire/index.js';
import { noOptions, writeOperation } from '../core/index.js';
import type { CallScope } from './call-scope.js';
import type { RoutingTable } from './cluster-map/routing-table.js';
import type { SubmitOperation } from './transactions/steps.js';

export class CallOrdering {
  constructor(
    private readonly routes: RoutingTable,
    private readonly submit: SubmitOperation,
    /** The writer that nodes derive from this client's id, which operations therefore omit. */
    private readonly ownWriter: number,
  ) {}

  /** Whether the call has an order, and the cluster's logs enforce it. */
  isEnforcedFor({ sequence }: OrderedCall): boolean {
    return sequence > 0 && supports(featureLevelOf(this.routes.map), 'callOrder');
  }

  /** For an operation that goes through the log. Does nothing unless the call is covered. */
  addCallOrder(operation: Operation, call: OrderedCall): void {
    if (!this.isEnforcedFor(call)) return;
    operation.callSequence = call.sequence;
    if (call.writer !== this.ownWriter) operation.writer = call.writer;
  }

  /**
   * Resolves once the logs refuse the writer's earlier calls on these stored keys, or at once if the call is not covered.
   * A fence changes no data, so its errors have `happened: 'no'`.
   */
  async fence(keys: readonly KeyName[], call: OrderedCall, timeoutMs: number, scope?: CallScope): Promise<void> {
    if (!this.isEnforcedFor(call)) return;
    const fence = async ({ bucketId, key }: KeyName): Promise<void> => {
      const operation = writeOperation(OperationKind.FenceKey, bucketId, key, emptyBytes, noOptions);
      this.addCallOrder(operation, call);
      await this.submit(operation, timeoutMs, scope);
    };
    await Promise.all(keys.map(fence));
  }
}
