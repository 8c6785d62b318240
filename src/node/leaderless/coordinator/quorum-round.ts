/**
 * Write quorum tracking: counts the acknowledgements of writes that are replicated together, and responds to each write
 * once it has its quorum or cannot reach it.
 */
import type { NodeId } from '../../../base/index.js';
import { type LeaderlessPlacement, OperationKind, type OperationResult } from '../../../protocol/wire/index.js';
import { type CoordinatedRequest, okResult, refusalResult } from './coordinated-request.js';

/** A write that has been applied locally and waits for its quorum. */
export type PendingQuorumWrite = {
  readonly clientRequest: CoordinatedRequest;
  /** `existed` and `total` are the write's result. The decoded object, which can take megabytes, is not kept. */
  readonly existed: boolean;
  readonly total: number;
  /** The causal context for the response. */
  readonly context: Buffer;
  readonly quorum: number;
  /** The write may have missed entries that its context names, because the read before it missed its quorum. */
  readonly isPartial: boolean;
  hasResponded: boolean;
};

/** The writes to one shard that are replicated together. */
export class QuorumRound {
  /** The number of nodes that have the writes on disk, fallback replicas included. */
  private totalAcks = 0;
  /** Those of them that have not fenced the coordinator off. */
  private readonly countedNodes: NodeId[] = [];
  /** The quorum that `countedNodes` make. */
  private reachedQuorum = 0;
  /** The number of acknowledgements that are still awaited. */
  outstandingAcks = 0;
  hasRefusedMerge = false;

  constructor(
    private readonly writes: readonly PendingQuorumWrite[],
    private readonly placement: LeaderlessPlacement,
    private readonly movedEpoch: number,
  ) {}

  get isDone(): boolean {
    return this.writes.every(({ hasResponded }) => hasResponded);
  }

  /** Whether a fallback replica would help. It does not count for a strict write. */
  get wantsFallbacks(): boolean {
    return this.writes.some(({ hasResponded, clientRequest }) => !hasResponded && !clientRequest.isStrict);
  }

  recordAck(node: NodeId, fenceEpoch: number): void {
    this.totalAcks++;
    if (fenceEpoch <= this.movedEpoch) this.countedNodes.push(node);
    this.reachedQuorum = this.placement.quorumMadeBy((holder) => this.countedNodes.includes(holder));
    this.respondIfDecided(false);
  }

  /** Responds to the remaining writes when no further node can take them. */
  respondWithoutMoreAcks(): void {
    this.respondIfDecided(true);
  }

  private respondIfDecided(isFinal: boolean): void {
    // Fallback replicas count only when no acknowledgement is awaited any more.
    const countedAcks = this.outstandingAcks > 0 ? this.reachedQuorum : this.totalAcks;
    for (const write of this.writes) {
      if (write.hasResponded) continue;
      const { clientRequest, quorum } = write;
      const hasQuorum = (clientRequest.isStrict ? this.reachedQuorum : countedAcks) >= quorum;
      if (!hasQuorum && !(isFinal && this.totalAcks > 0)) continue;
      write.hasResponded = true;
      // The other site's follower stores its token after a successful merge, and never receives the key again.
      const isMerge = clientRequest.remoteObject !== undefined;
      const isRefused = !hasQuorum && (clientRequest.isStrict || (isMerge && this.totalAcks === 1));
      if (isRefused && isMerge) this.hasRefusedMerge = true;
      clientRequest.respond(isRefused ? this.quorumMissedResult(write) : this.successResult(write));
    }
  }

  private successResult({
    clientRequest,
    existed,
    total,
    context,
    quorum,
    isPartial,
  }: PendingQuorumWrite): OperationResult {
    const { requestId, kind } = clientRequest.operation;
    const result = okResult(requestId, {
      context,
      values: [],
      copies: this.totalAcks,
      isQuorumMissed: isPartial || this.reachedQuorum < quorum,
      isOverlapping: false,
    });
    result.found = kind === OperationKind.Put || existed;
    result.number = total;
    return result;
  }

  private quorumMissedResult({ clientRequest, quorum }: PendingQuorumWrite): OperationResult {
    const message = `write quorum missed in bucket ${clientRequest.bucket.name}: ${this.reachedQuorum} of ${quorum} required replicas confirmed the write, which may still reach the others`;
    return refusalResult(clientRequest.operation.requestId, 'NO_QUORUM', message, true);
  }
}
