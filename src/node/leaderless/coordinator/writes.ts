/**
 * The write coordinator, with a sloppy quorum. It writes to the local replica, sends the resulting object to the other
 * replicas in parallel, and responds once W nodes have it on disk. If too few replicas respond, the next nodes
 * clockwise on the ring take the write as fallback replicas. Hinted handoff later moves it to the replicas
 * (`../anti-entropy/clock-exchange.ts`).
 *
 * Invariants:
 * 1. A write gets one dot and one response, whatever happens to its replication.
 * 2. Only acknowledgements of data on disk count. A fallback replica does not count as a replica, nor does a node that
 *    has fenced the coordinator off. During a move the quorum is joint (`LeaderlessPlacement`).
 * 3. A strict removal without a context first reads enough replicas to see every write that met its quorum.
 * 4. A strict write never responds with `quorum: missed`. A strict removal is refused if a read without a quorum could
 *    leave it without effect.
 * 5. A merge from the other site succeeds only if a second node has it, unless the write quorum is 1.
 */

import { isRingraftError, lowest, type NodeId } from '../../../base/index.js';
import { maxPartitionSides, OperationKind, type OperationResult } from '../../../protocol/wire/index.js';
import type { LeaderlessContext } from '../context.js';
import {
  type CausalContext,
  contextOf,
  decodeCausalContext,
  emptyCausalContext,
  encodeCausalContext,
  encodeContextAfter,
} from '../crdt/causal-context.js';
import { type CrdtObject, hasSameEntries } from '../crdt/crdt-object.js';
import { beforeAnyExpiryMs } from '../crdt/expiry.js';
import { emptyVector } from '../crdt/version-vector.js';
import { PeerRequest } from '../nodes/peers.js';
import type { ObjectKey } from '../replicas/object-key.js';
import { isRefusal, type LocalWriteResult } from '../replicas/replica-state.js';
import type { StoredReplica } from '../replicas/stored-replica.js';
import { encodeUpdateBatch } from '../replicas/update-batch.js';
import { type CoordinatedRequest, refusalResult } from './coordinated-request.js';
import type { LargeObjectAdmission } from './large-objects.js';
import { type PendingQuorumWrite, QuorumRound } from './quorum-round.js';
import type { KeyReplicaView, ReadCoordinator } from './reads.js';

export type WriteCoordinatorDeps = LeaderlessContext & {
  readonly reads: Pick<ReadCoordinator, 'readAndMerge'>;
  readonly largeObjectAdmission: LargeObjectAdmission;
};

/** The responses to the read before a write, the quorum that they make, and the one that the write needs. */
type QuorumRead = { readonly views: readonly KeyReplicaView[]; readonly count: number; readonly requiredCount: number };
type ApplyWrite = (replica: StoredReplica, read?: QuorumRead) => void;

/** The operations that have no effect on a value that the coordinator has not seen. */
const removalKinds: ReadonlySet<OperationKind> = new Set([
  OperationKind.Delete,
  OperationKind.Remove,
  OperationKind.Disable,
  OperationKind.Touch,
]);

const actsOnExistingValue = ({ operation, edits }: CoordinatedRequest): boolean =>
  edits?.some(({ kind, members }) => removalKinds.has(kind) || [...(members?.values() ?? [])].includes(false)) ??
  removalKinds.has(operation.kind);

/** Whether the write replaces the whole key, in which case it normally need not read the key's current object. */
const isOverwrite = ({ operation, bucket }: CoordinatedRequest, context: CausalContext | undefined): boolean =>
  operation.kind === OperationKind.Put &&
  operation.keepsLifetime !== true &&
  context === undefined &&
  bucket.merging.kind !== 'map';

const hasRegisters = ({ bucket: { merging } }: CoordinatedRequest): boolean =>
  merging.kind === 'newest' || merging.kind === 'map';

/** How long a coordinator that is no replica waits for a local fallback replica to write to. */
const fallbackReplicaWaitMs = 1000;

/** How long a refused merge may take to be resent. Anti-entropy has had time to replicate it after that. */
const mergeResendWindowMs = 10_000;

export class WriteCoordinator {
  /** The writes applied since the last flush, by replica. */
  private pendingWrites = new Map<StoredReplica, PendingQuorumWrite[]>();
  private lastRefusedMergeMs = Number.NEGATIVE_INFINITY;
  readonly counters = { leaderlessWrites: 0, guestCopies: 0, quorumsMissed: 0 };

  constructor(private readonly deps: WriteCoordinatorDeps) {}

  coordinate(clientRequest: CoordinatedRequest): void {
    const { localReplicas, preferenceList, clockPoll, clusterTime, largeObjectAdmission } = this.deps;
    if (!clockPoll.check() && this.dependsOnTime(clientRequest)) {
      clockPoll.afterPoll(() => this.coordinate(clientRequest));
      return;
    }
    const shardId = this.shardOf(clientRequest);
    if (localReplicas.deferIfSplitting(shardId, () => this.coordinate(clientRequest))) return;
    const rejection = this.validateWrite(clientRequest);
    if (rejection !== undefined) {
      clientRequest.respond(rejection);
      return;
    }
    const decoded = this.decodeContextOrRefuse(clientRequest);
    if (decoded === undefined) return;
    const { context } = decoded;
    const applyWrite = this.prepareWrite(clientRequest, context);
    const isReplica = preferenceList.isReplica(shardId);
    const run = (replica: StoredReplica): void => {
      // A coordinator that is not a replica skips the queue for large objects: it reads from peers first, which send
      // only a few large objects at a time.
      if (isReplica && this.deferIfLarge(replica, clientRequest, context)) return;
      // A write supersedes the versions in its causal context or, without one, the key's current versions. If the local
      // replica lacks some of them, peers are read first.
      const hasAllVersions =
        context === undefined
          ? preferenceList.isReplica(shardId) && replica.isComplete
          : replica.state.hasAllDotsOfContext(clientRequest.key, context);
      // While no peer has confirmed the wall clock, a write is certain to be newer than the current value only if it
      // has read that value.
      const isClockUnconfirmed = !clusterTime.isConfirmed && hasRegisters(clientRequest);
      if (hasAllVersions && !isClockUnconfirmed && !this.readsQuorumFirst(clientRequest, context)) applyWrite(replica);
      else this.readThenWrite(clientRequest, context, applyWrite);
    };
    // On a node that is not a replica, the timer in `prepareWrite` limits the wait.
    const caller = isReplica
      ? {
          preempt: () =>
            largeObjectAdmission.preemptRead(
              clientRequest,
              isOverwrite(clientRequest, context) ? undefined : this.retry,
            ),
        }
      : undefined;
    localReplicas.withReplica(shardId, (replica) => replica.schedule([clientRequest.key], () => run(replica), caller));
  }

  private deferIfLarge(
    replica: StoredReplica,
    clientRequest: CoordinatedRequest,
    context: CausalContext | undefined,
  ): boolean {
    const { largeObjectAdmission } = this.deps;
    if (isOverwrite(clientRequest, context))
      return largeObjectAdmission.deferIfLarge(clientRequest, undefined, this.retry);
    return (
      largeObjectAdmission.deferIfCachedLarge(clientRequest, this.retry) ||
      largeObjectAdmission.deferIfLarge(clientRequest, replica.encodedObjectOf(clientRequest.key), this.retry)
    );
  }

  private readonly retry = (admitted: CoordinatedRequest): void => this.coordinate(admitted);

  protected readsQuorumFirst(clientRequest: CoordinatedRequest, context: CausalContext | undefined): boolean {
    return clientRequest.isStrict && context === undefined && actsOnExistingValue(clientRequest);
  }

  private readThenWrite(
    clientRequest: CoordinatedRequest,
    context: CausalContext | undefined,
    applyWrite: ApplyWrite,
  ): void {
    const { localReplicas, preferenceList, reads } = this.deps;
    const shardId = this.shardOf(clientRequest);
    const { readQuorum, writeQuorum } = clientRequest.bucket.merging;
    const needsQuorum = this.readsQuorumFirst(clientRequest, context);
    const overlapQuorum = Math.max(1, preferenceList.replicaCountOf(shardId) - writeQuorum + 1);
    const requiredCount = needsQuorum ? Math.min(readQuorum, overlapQuorum) : readQuorum;
    // A strict removal must see every write that met its quorum, however small the read quorum is.
    const isRemoval = clientRequest.isStrict && actsOnExistingValue(clientRequest);
    reads.readAndMerge(
      clientRequest.key,
      isRemoval ? Math.max(requiredCount, overlapQuorum) : requiredCount,
      (views, count) =>
        // The local replica may have been removed and created again, or split, during the read.
        localReplicas.withReplicaOfKey(clientRequest.key, (replica) =>
          replica.schedule([clientRequest.key], () => applyWrite(replica, { views, count, requiredCount })),
        ),
    );
  }

  private ttlOf({ operation: { kind, ttlMs }, bucket }: CoordinatedRequest): number {
    return ttlMs || (usesDefaultTtl(kind) ? bucket.ttlMs : 0);
  }

  private dependsOnTime(clientRequest: CoordinatedRequest): boolean {
    if (clientRequest.edits?.some(({ ttlsMs }) => ttlsMs !== undefined)) return true;
    return clientRequest.remoteObject === undefined && (hasRegisters(clientRequest) || this.ttlOf(clientRequest) > 0);
  }

  /** Decodes the request's causal context. If it is invalid, refuses the request and returns undefined. */
  private decodeContextOrRefuse({
    mergeRequest,
    key,
    operation,
    respond,
  }: CoordinatedRequest): { readonly context: CausalContext | undefined } | undefined {
    // A program passes no bytes for a key that it has not found.
    const bytes = mergeRequest.context?.length === 0 ? emptyCausalContext : mergeRequest.context;
    try {
      return { context: bytes === undefined ? undefined : decodeCausalContext(bytes, key) };
    } catch (error) {
      if (!isRingraftError(error)) throw error;
      respond(refusalResult(operation.requestId, 'BAD_REQUEST', error.message, false));
      return undefined;
    }
  }

  private shardOf({ key }: CoordinatedRequest): StoredReplica['shardId'] {
    return this.deps.preferenceList.shardOf(key);
  }

  private quorumOf({ mergeRequest, bucket }: CoordinatedRequest): number {
    return mergeRequest.quorum || bucket.merging.writeQuorum;
  }

  /** Returns the refusal if the write must not be attempted. */
  private validateWrite(clientRequest: CoordinatedRequest): OperationResult | undefined {
    const { operation, bucket, isStrict, key } = clientRequest;
    const { clusterTime, preferenceList, peers } = this.deps;
    const { requestId } = operation;
    const shardId = preferenceList.shardOf(key);
    const quorum = this.quorumOf(clientRequest);
    if (quorum > preferenceList.maxQuorumOf(shardId)) {
      const message = `the write quorum must be at most ${preferenceList.maxQuorumOf(shardId)}, the number of replicas, not ${quorum}`;
      return refusalResult(requestId, 'BAD_REQUEST', message, false);
    }
    if (clusterTime.isTimeUnknown && this.dependsOnTime(clientRequest)) {
      const message = `the clock of node ${preferenceList.nodeId} is behind the timestamps of its data, and it cannot get the time from another node; correct the clock, or start the other nodes`;
      return refusalResult(requestId, 'BUSY', message, false);
    }
    const busyReason = this.deps.largeObjectAdmission.busyReason(clientRequest);
    if (busyReason !== undefined) return refusalResult(requestId, 'BUSY', busyReason, false);
    if (!isStrict) return undefined;
    const reachableCount = preferenceList
      .placementOf(shardId)
      .quorumMadeBy((node) => node === preferenceList.nodeId || !peers.isUnreachable(node));
    if (reachableCount >= quorum) return undefined;
    const message = `nothing was written: ${reachableCount} of ${quorum} required replicas of bucket ${bucket.name} can be reached; check that the nodes are up`;
    return refusalResult(requestId, 'NO_QUORUM', message, false);
  }

  /**
   * Returns the function that applies the write. A coordinator that is no replica may first have to finish removing its
   * previous fallback replica, which is slow if that was large or the disk is damaged. It then responds with BUSY, so
   * that the client can try another node.
   */
  private prepareWrite(clientRequest: CoordinatedRequest, context: CausalContext | undefined): ApplyWrite {
    const { preferenceList, clock } = this.deps;
    if (preferenceList.isReplica(this.shardOf(clientRequest)))
      return (replica, read) => this.applyLocally(replica, clientRequest, context, read);
    let isTimedOut = false;
    const timer = clock.after(fallbackReplicaWaitMs, () => {
      isTimedOut = true;
      clientRequest.respond(
        refusalResult(
          clientRequest.operation.requestId,
          'BUSY',
          'this node has no replica of the key yet; retry shortly',
          false,
        ),
      );
    });
    return (replica, read) => {
      timer.cancel();
      if (!isTimedOut) this.applyLocally(replica, clientRequest, context, read);
    };
  }

  /** Whether the write may miss entries that it should replace, after a read that missed its quorum. */
  private mayMissEntries(
    { state }: StoredReplica,
    clientRequest: CoordinatedRequest,
    context: CausalContext | undefined,
  ): boolean {
    const { isStrict, key, bucket, operation } = clientRequest;
    if (context === undefined) return this.readsQuorumFirst(clientRequest, context);
    if (!isStrict) return !state.hasAllDotsOfContext(key, context);
    // A strict write is refused only if it could remain without effect.
    return (
      actsOnExistingValue(clientRequest) &&
      !state.removalCoversContext(key, bucket.merging.kind, operation.kind, context)
    );
  }

  private applyLocally(
    replica: StoredReplica,
    clientRequest: CoordinatedRequest,
    context: CausalContext | undefined,
    read?: QuorumRead,
  ): void {
    const { clusterTime, hybridClock } = this.deps;
    const { operation, key, bucket, mergeRequest } = clientRequest;
    const isPartial =
      read !== undefined && read.count < read.requiredCount && this.mayMissEntries(replica, clientRequest, context);
    if (isPartial && clientRequest.isStrict) {
      const message = `nothing was written: the write must first read ${read.requiredCount} replicas, and ${read.count} responded; check that the nodes are up`;
      clientRequest.respond(refusalResult(operation.requestId, 'NO_QUORUM', message, false));
      return;
    }
    const ttlMs = this.ttlOf(clientRequest);
    const ttlStartMs = ttlMs > 0 || clientRequest.edits !== undefined ? clusterTime.ttlStartMs() : 0;
    const change = {
      kind: operation.kind,
      field: mergeRequest.field.toString('latin1'),
      value: operation.value,
      edits: clientRequest.edits,
      ttlStartMs,
      expiresAtMs: ttlMs > 0 ? ttlStartMs + ttlMs : 0,
      isDefaultTtl: operation.ttlMs === 0,
      keepsLifetime: operation.keepsLifetime === true,
      context,
      maxBytes: this.deps.peers.maxBytes / maxPartitionSides,
    };
    // Only `ReplicaMaintenance` removes expired values, because it checks the wall clocks of the replicas.
    const writeResult =
      clientRequest.remoteObject !== undefined
        ? this.mergeRemote(replica, key, clientRequest.remoteObject)
        : replica.state.write(
            key,
            bucket.merging.kind,
            change,
            clusterTime.wallMs(),
            hybridClock.next(),
            beforeAnyExpiryMs,
          );
    if (isRefusal(writeResult)) {
      const fullContext = contextOf(replica.objectOf(key), replica.state.seenDotsOf(key));
      const encodedContext = writeResult.code === 'CONFLICT' ? encodeCausalContext(fullContext, key) : undefined;
      clientRequest.respond(
        refusalResult(operation.requestId, writeResult.code, writeResult.message, false, encodedContext),
      );
      return;
    }
    this.counters.leaderlessWrites++;
    if (writeResult.dots.length > 0) replica.queueOutgoing(key, writeResult.object, writeResult.dots);
    else if (read !== undefined && this.readsQuorumFirst(clientRequest, context))
      this.replicateRemovalAgain(replica, clientRequest, writeResult.object, read);
    const pendingWrite = {
      clientRequest,
      existed: writeResult.existed,
      total: writeResult.total,
      context: encodeContextAfter(context, writeResult, key),
      quorum: this.quorumOf(clientRequest),
      isPartial,
      hasResponded: false,
    };
    const replicaWrites = this.pendingWrites.get(replica);
    if (replicaWrites === undefined) this.pendingWrites.set(replica, [pendingWrite]);
    else replicaWrites.push(pendingWrite);
    this.deps.journal.flushSoon();
  }

  /**
   * Replicates the key again under a new dot. There was nothing left to remove locally, but the earlier removal may not
   * have reached a quorum.
   */
  private replicateRemovalAgain(
    replica: StoredReplica,
    clientRequest: CoordinatedRequest,
    object: CrdtObject,
    { views }: QuorumRead,
  ): void {
    const isUpToDate = (node: NodeId): boolean =>
      views.some((view) => view.node === node && view.isDurable && hasSameEntries(view.object, object));
    if (this.deps.preferenceList.placementOf(replica.shardId).quorumMadeBy(isUpToDate) >= this.quorumOf(clientRequest))
      return;
    for (const { key, dots } of replica.state.reissueWithNewDots([clientRequest.key]))
      replica.queueOutgoing(key, object, dots);
  }

  /** Merges the object that the other site sent. */
  private mergeRemote({ state }: StoredReplica, key: ObjectKey, remoteObject: CrdtObject): LocalWriteResult {
    for (const { timeUs } of remoteObject.entries) if (timeUs > 0) this.deps.hybridClock.observe(timeUs);
    const result = state.mergeRemote(key, remoteObject, beforeAnyExpiryMs);
    const mayBeResend = this.deps.clock.nowMs() < this.lastRefusedMergeMs + mergeResendWindowMs;
    if (isRefusal(result) || result.dots.length > 0 || !mayBeResend) return result;
    // The resend of a refused merge changes nothing locally, and only a new dot takes the object to other nodes.
    return { ...result, dots: state.reissueWithNewDots([key]).flatMap(({ dots }) => dots) };
  }

  /**
   * Called at the end of an event loop turn: appends the turn's writes to the log and sends them to the other replicas.
   */
  flush(): void {
    if (this.pendingWrites.size === 0) return;
    const { pendingWrites } = this;
    this.pendingWrites = new Map();
    const { preferenceList, journal, peers, clusterTime } = this.deps;
    const replicationsByNode = new Map<NodeId, ShardReplication[]>();
    const writtenAtMs = clusterTime.localClock.wallMs();
    const { nodeId, movedEpoch } = preferenceList;
    // The writes are already in the local clock, so a fence that rises before they are durable does not concern them.
    const localFenceEpoch = peers.fenceEpochOf(nodeId);
    for (const [replica, writes] of pendingWrites) {
      const { shardId } = replica;
      const placement = preferenceList.placementOf(shardId);
      const round = new QuorumRound(writes, placement, movedEpoch);
      const isLocalQuorum =
        writes.every(({ quorum }) => quorum === 1) && placement.quorumMadeBy((node) => node === nodeId) > 0;
      const triedNodes = new Set([nodeId]);
      const replication: ShardReplication = {
        shardId,
        round,
        updateBatches: [],
        isEmpty: false,
        isLocalQuorum,
        triedNodes,
        writtenAtMs,
      };
      round.outstandingAcks++;
      journal.afterDurable(() => {
        round.outstandingAcks--;
        round.recordAck(nodeId, localFenceEpoch);
        this.tryNextFallback(replication);
      });
      replication.updateBatches = replica.takeOutgoing(peers.maxBytes).map(encodeUpdateBatch);
      for (const updateBatch of replication.updateBatches) replica.log(updateBatch);
      // Nothing changed locally. An empty batch is sent all the same, since the response must show whether a quorum was
      // reachable: other replicas may hold what the write was to replace.
      if (replication.updateBatches.length === 0) {
        replication.isEmpty = true;
        replication.updateBatches = [encodeUpdateBatch({ shardId, seenDots: emptyVector, items: [] })];
      }
      for (const node of placement.holders) {
        if (node === nodeId) continue;
        replication.triedNodes.add(node);
        if (!peers.isUnreachable(node)) this.addReplication(replicationsByNode, node, replication);
      }
    }
    for (const [node, replications] of replicationsByNode) this.send(node, replications);
  }

  private addReplication(
    replicationsByNode: Map<NodeId, ShardReplication[]>,
    node: NodeId,
    replication: ShardReplication,
  ): void {
    replication.round.outstandingAcks++;
    const nodeReplications = replicationsByNode.get(node);
    if (nodeReplications === undefined) replicationsByNode.set(node, [replication]);
    else nodeReplications.push(replication);
  }

  /** Packs the update batches into as few messages as possible. */
  private send(node: NodeId, replications: readonly ShardReplication[]): void {
    const { maxBytes } = this.deps.peers;
    let message: MessageChunk[] = [];
    let bytes = 0;
    for (const replication of replications) {
      const delivery = {
        replication,
        outstandingCount: replication.updateBatches.length,
        unackedCount: replication.updateBatches.length,
      };
      for (const updateBatch of replication.updateBatches) {
        if (bytes + updateBatch.length > maxBytes && message.length > 0) {
          this.sendMessage(node, message);
          message = [];
          bytes = 0;
        }
        message.push({ delivery, updateBatch });
        bytes += updateBatch.length + chunkOverheadBytes;
      }
    }
    this.sendMessage(node, message);
  }

  private sendMessage(node: NodeId, message: readonly MessageChunk[]): void {
    const { peers } = this.deps;
    peers.sendRequest(
      node,
      message.every(({ delivery }) => delivery.replication.isLocalQuorum)
        ? PeerRequest.StoreDeferred
        : PeerRequest.Store,
      (writer) => {
        writer.uint53(lowest(message.map(({ delivery }) => delivery.replication.writtenAtMs)));
        for (const { updateBatch } of message) writer.lengthPrefixed(updateBatch);
      },
      (response) => {
        const isStored = typeof response !== 'string' && !response.hasMore;
        for (const { delivery } of message) {
          if (isStored) delivery.unackedCount--;
          if (--delivery.outstandingCount > 0) continue;
          delivery.replication.round.outstandingAcks--;
          this.recordDelivery(node, delivery);
          this.tryNextFallback(delivery.replication);
        }
      },
      undefined,
      (response) => {
        for (const { delivery } of response.hasMore ? [] : message) {
          delivery.unackedCount--;
          if (delivery.outstandingCount === 0) this.recordDelivery(node, delivery);
        }
      },
    );
  }

  private recordDelivery(node: NodeId, { unackedCount, replication: { round } }: Delivery): void {
    if (unackedCount === 0) round.recordAck(node, this.deps.peers.fenceEpochOf(node));
  }

  /**
   * Sloppy quorum: if too few nodes have the writes and no request is in flight, sends them to the next fallback node.
   */
  private tryNextFallback(replication: ShardReplication): void {
    const { round, shardId, triedNodes, isEmpty } = replication;
    if (round.isDone || round.outstandingAcks > 0) return;
    const { preferenceList, peers } = this.deps;
    const fallback = preferenceList
      .fallbacksFor(shardId)
      .find((node) => !triedNodes.has(node) && !peers.isUnreachable(node));
    if (fallback === undefined || isEmpty || !round.wantsFallbacks) {
      this.counters.quorumsMissed++;
      round.respondWithoutMoreAcks();
      if (round.hasRefusedMerge) this.lastRefusedMergeMs = this.deps.clock.nowMs();
      return;
    }
    triedNodes.add(fallback);
    round.outstandingAcks++;
    this.counters.guestCopies++;
    this.send(fallback, [replication]);
  }
}

/** The update batches of one shard in flight to one node. The node counts once it has acknowledged all of them. */
type Delivery = {
  readonly replication: ShardReplication;
  /** The number of batches that have neither got a response nor timed out. */
  outstandingCount: number;
  /** The number of batches that the node has not acknowledged. */
  unackedCount: number;
};
type MessageChunk = { readonly delivery: Delivery; readonly updateBatch: Buffer };

const chunkOverheadBytes = 8;

type ShardReplication = {
  readonly shardId: StoredReplica['shardId'];
  readonly round: QuorumRound;
  /** Encoded update batches, each of which fits into a message. */
  updateBatches: readonly Buffer[];
  /** The writes changed nothing, so no fallback replica is needed. */
  isEmpty: boolean;
  /** The local replica alone is the quorum, so the other replicas may delay their disk sync. */
  readonly isLocalQuorum: boolean;
  /** When the writes were made, by the local wall clock. */
  readonly writtenAtMs: number;
  /** The nodes that were sent the writes, or skipped as unreachable. */
  readonly triedNodes: Set<NodeId>;
};

const usesDefaultTtl = (kind: OperationKind): boolean =>
  kind === OperationKind.Put ||
  kind === OperationKind.Increment ||
  kind === OperationKind.Add ||
  kind === OperationKind.Edit ||
  kind === OperationKind.Enable;
