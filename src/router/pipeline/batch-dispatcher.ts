/**
 * Carries operations to nodes and their results back, for `OperationPipeline` and for `ReplicaReads`. It queues requests
 * until `SendPacing` lets them go, and packs them into as few batches per node as the size limits allow. A batch reaches
 * the node in this process in memory, and all other nodes over NATS.
 *
 * A lost batch is not reported: its attempts time out.
 */
import { isRingraftError, pushOrCreate, type RingraftError } from '../../base/index.js';
import { batchOverheadBytes, operationBytes, SendPacing } from '../../protocol/calls/index.js';
import type { BusRuntime, LocalChannel } from '../../protocol/transport/index.js';
import {
  decodeResultBatch,
  encodeOperationBatch,
  type Operation,
  type OperationBatch,
  type ResultBatch,
} from '../../protocol/wire/index.js';
import type { RoutingTable } from '../cluster-map/routing-table.js';
import type { NodeLink } from '../links/node-link.js';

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

export type BatchDispatcherDeps = Pick<BusRuntime, 'bus' | 'clock'> & {
  /** 8 random bytes as a latin1 string. */
  readonly clientId: string;
  readonly routes: RoutingTable;
  /** The channel to the node in this process, if there is one. */
  readonly localChannel: LocalChannel | undefined;
};

/** The owner of the requests, which decides where they go and what their results mean. */
export type RequestOwner<Request> = {
  /** Whether the pacing follows the turns and the write pacing of the node in this process. */
  readonly followsLocalNode: boolean;
  /** The number of requests in flight, including the queued ones. */
  inFlight(): number;
  /** Groups the queued requests by node, and passes each group to `send`. */
  route(queued: readonly Request[]): void;
  /** Called before each batch. Returns its reply subject. */
  beginBatch(link: NodeLink): string;
  /** Called for a batch that was begun and not sent. */
  cancelBatch?(link: NodeLink): void;
  /** Puts the operations of the requests into an empty batch, just before it is sent. */
  fill(batch: OperationBatch, requests: readonly Request[], link: NodeLink): void;
  /** Called for an operation that was not sent because it alone exceeds the message size limit. */
  onTooLarge(requestId: number, error: RingraftError): void;
  /** `isLocal`: the results came in memory, and not through `onResponse`. */
  onResults(batch: ResultBatch, link: NodeLink, isLocal: boolean): void;
};

export class BatchDispatcher<Request extends { readonly operation: Operation }> {
  private queued: Request[] = [];
  /** The owner records response times here. */
  readonly pacing: SendPacing;
  /** The link to the node in this process, set by the first batch sent to it. */
  private localLink: NodeLink | undefined;
  private isClosed = false;

  constructor(
    private readonly deps: BatchDispatcherDeps,
    private readonly owner: RequestOwner<Request>,
  ) {
    const load = () => ({ toSend: this.queued.length, inFlight: owner.inFlight() });
    const localChannel = owner.followsLocalNode ? deps.localChannel : undefined;
    this.pacing = new SendPacing(deps.clock, load, () => this.flush(), localChannel);
  }

  get hasQueued(): boolean {
    return this.queued.length > 0;
  }

  enqueue(request: Request, isLeaderLocal = false): void {
    this.queued = pushOrCreate(this.queued, request);
    this.pacing.scheduleSend(isLeaderLocal);
  }

  /** Lets the queued requests go without waiting for the pacing. */
  flush(): void {
    if (this.isClosed) return;
    const { queued } = this;
    this.queued = [];
    this.owner.route(queued);
  }

  /** Whether batches currently reach this node in memory, without NATS. */
  isLocal({ id }: NodeLink): boolean {
    const { localChannel } = this.deps;
    return localChannel !== undefined && localChannel.nodeId === id && localChannel.isOpen;
  }

  /** Sends the requests at once. The node in this process takes ownership of their operations. */
  send(link: NodeLink, requests: readonly Request[]): void {
    let start = 0;
    let bytes = batchOverheadBytes;
    for (let index = 0; index < requests.length; index++) {
      const operationSize = bytesInBatch((requests[index] as Request).operation);
      const isFull = index - start === maxBatchOperations || bytes + operationSize > this.deps.bus.maxPayloadBytes;
      if (isFull && index > start) {
        this.sendBatch(link, requests.slice(start, index));
        start = index;
        bytes = batchOverheadBytes;
      }
      bytes += operationSize;
    }
    this.sendBatch(link, start === 0 ? requests : requests.slice(start));
  }

  private sendBatch(link: NodeLink, requests: readonly Request[]): void {
    const replyTo = this.owner.beginBatch(link);
    const batch = this.emptyBatch();
    this.owner.fill(batch, requests, link);
    this.deliverOrSplit(link, batch, replyTo);
  }

  /**
   * Checks whether the node still listens on its subject, since it may have crashed with requests outstanding. A node
   * never answers an empty batch, but NATS reports "no responders" at once. The node in this process needs no probe.
   */
  probe(link: NodeLink): void {
    if (!this.isLocal(link)) this.deliver(link, this.emptyBatch(), link.probeReplyTo);
  }

  private emptyBatch(): OperationBatch {
    const { clientId, routes } = this.deps;
    const mapEpoch = routes.map.epoch;
    return { clientId, ackedBelow: 0, mapEpoch, operations: [], notAfterMs: 0, mapBranches: routes.branches };
  }

  private deliverOrSplit(link: NodeLink, batch: OperationBatch, replyTo: string): void {
    const { owner } = this;
    const refusal = this.deliver(link, batch, replyTo);
    if (refusal === undefined) return;
    owner.cancelBatch?.(link);
    // The size of a batch is an estimate, so its operations may still fit one by one.
    for (const operation of batch.operations) {
      if (batch.operations.length === 1) owner.onTooLarge(operation.requestId, refusal);
      else this.deliverOrSplit(link, { ...batch, operations: [operation] }, owner.beginBatch(link));
    }
  }

  /** Returns TOO_LARGE, with nothing sent, if the bus rejects the message for its size. */
  private deliver(link: NodeLink, batch: OperationBatch, replyTo: string): RingraftError | undefined {
    const { bus, localChannel } = this.deps;
    if (localChannel !== undefined && this.isLocal(link)) {
      this.localLink = link;
      localChannel.take(batch, this.onLocalResults);
      return undefined;
    }
    const payload = encodeOperationBatch(batch);
    try {
      bus.publish('client', link.subject, payload, { replyTo });
    } catch (error) {
      if (!isRingraftError(error)) throw error;
      // Any other error means that the bus is closed, which is treated as a lost message.
      if (error.code === 'TOO_LARGE') return error;
    }
    return undefined;
  }

  /** Handles the payload of a message on the reply subject of a batch. */
  onResponse(link: NodeLink, payload: Buffer): void {
    let batch: ResultBatch;
    try {
      batch = decodeResultBatch(payload);
    } catch {
      // The message is not from a node. If it was meant as a response, the attempts time out.
      return;
    }
    if (!this.isClosed) this.owner.onResults(batch, link, false);
  }

  private readonly onLocalResults = (batch: ResultBatch): void => {
    if (this.localLink !== undefined && !this.isClosed) this.owner.onResults(batch, this.localLink, true);
  };

  /** Sends nothing more, and ignores further results. */
  close(): void {
    this.isClosed = true;
    this.pacing.stop();
  }
}
