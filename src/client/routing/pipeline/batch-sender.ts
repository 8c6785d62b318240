/**
 * Packs the operations of one event loop turn into as few messages per node as the size limits allow.
 *
 * Invariant: a batch carries only unsettled operations, and the minimum `ackedBelow` of the shards it writes to at the
 * time it is encoded. So no write in a batch has a sequence below the batch's `ackedBelow`.
 */

import { pushOrCreate, type RingraftError } from '../../../base/index.js';
import type { Bus } from '../../../protocol/transport/index.js';
import type { Operation } from '../../../protocol/wire/index.js';
import { batchOverheadBytes, operationBytes } from '../../core/index.js';
import type { NodeLink } from '../links/node-link.js';
import type { BatchRouter } from './batch-router.js';
import { OperationState, type PendingOperation } from './pending-operation.js';
import type { SequenceWindow } from './sequence-window.js';

const maxBatchOperations = 1024;
/**
 * The size of an operation in a batch, including its lease, trace and stamp. The size limit of a single operation excludes
 * those, so that it depends only on key and value.
 */
const bytesInBatch = (operation: Operation): number =>
  operationBytes(operation) +
  (operation.lease?.length ?? 0) +
  (operation.trace?.length ?? 0) +
  (operation.stamp?.length ?? 0);

/** Splits operations into batches that each fit into a message. */
export function splitIntoBatches(operations: readonly Operation[], maxPayloadBytes: number): Operation[][] {
  const batches: Operation[][] = [];
  let bytes = 0;
  for (const operation of operations) {
    const operationSize = bytesInBatch(operation);
    const lastBatch = batches.at(-1);
    if (lastBatch === undefined || lastBatch.length === maxBatchOperations || bytes + operationSize > maxPayloadBytes) {
      batches.push([operation]);
      bytes = batchOverheadBytes + operationSize;
    } else {
      lastBatch.push(operation);
      bytes += operationSize;
    }
  }
  return batches;
}

export class BatchSender {
  constructor(
    private readonly bus: Pick<Bus, 'maxPayloadBytes'>,
    private readonly batchRouter: BatchRouter,
    private readonly sequenceWindow: SequenceWindow,
    /** Called for an attempt that was not sent because it alone exceeds the message size limit. */
    private readonly onTooLarge: (requestId: number, error: RingraftError) => void,
  ) {}

  /** Sends everything in `link.outgoing`. `onSend` is called for each operation just before it is sent. */
  send(link: NodeLink<PendingOperation>, onSend: (pending: PendingOperation) => void): void {
    const { outgoing } = link;
    link.outgoing = [];
    // A node in this process gets copies, because a retry changes the request id of the original.
    const isLocal = this.batchRouter.isLocal(link);
    let operations: Operation[] = [];
    let ackedBelow = this.sequenceWindow.nextSequence;
    let bytes = batchOverheadBytes;
    let giveUpAtMs = Number.POSITIVE_INFINITY;
    link.beginBatch();
    for (const pending of outgoing) {
      const operationSize = bytesInBatch(pending.operation);
      const isFull = operations.length === maxBatchOperations || bytes + operationSize > this.bus.maxPayloadBytes;
      if (isFull && operations.length > 0) {
        this.publish(link, operations, ackedBelow, giveUpAtMs);
        link.beginBatch();
        giveUpAtMs = Number.POSITIVE_INFINITY;
        operations = [];
        ackedBelow = this.sequenceWindow.nextSequence;
        bytes = batchOverheadBytes;
      }
      // The failure of another operation may have cancelled it.
      if (pending.state === OperationState.Settled) continue;
      onSend(pending);
      operations = pushOrCreate(operations, isLocal ? { ...pending.operation } : pending.operation);
      if (pending.isMerging) giveUpAtMs = Math.min(giveUpAtMs, pending.dueMs);
      if (pending.takesSequence) ackedBelow = Math.min(ackedBelow, this.sequenceWindow.ackedBelow(pending.shard));
      bytes += operationSize;
    }
    this.publish(link, operations, ackedBelow, giveUpAtMs);
  }

  /**
   * Checks whether the node still listens on its subject, since it may have crashed with requests outstanding. A node
   * never answers an empty batch, but NATS reports "no responders" at once. The node in this process needs no probe.
   */
  probe(link: NodeLink): void {
    if (!this.batchRouter.isLocal(link)) this.batchRouter.send(link, [], 0, link.probeReplyTo);
  }

  private publish(link: NodeLink, operations: Operation[], ackedBelow: number, giveUpAtMs: number): void {
    const refusal = this.batchRouter.send(link, operations, ackedBelow, link.replyTo, giveUpAtMs);
    if (refusal === undefined) return;
    link.cancelBatch();
    // The size of a batch is an estimate, so its operations may still fit one by one.
    for (const operation of operations) {
      if (operations.length === 1) this.onTooLarge(operation.requestId, refusal);
      else {
        link.beginBatch();
        this.publish(link, [operation], ackedBelow, giveUpAtMs);
      }
    }
  }
}
