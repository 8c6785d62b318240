/**
 * The read coordinator: quorum reads and read repair. It reads the local replica and as many other replicas as the read
 * quorum R requires, and merges their objects. Read repair then sends the merged object to the replicas that were
 * stale.
 *
 * Invariants:
 * 1. The object of a fallback replica is merged but does not count towards the quorum, because it may reflect only some
 *    of the key's writes.
 * 2. Each object is read together with its replica's clock. A missing entry counts as replaced only if that replica has
 *    seen its dot.
 * 3. A read is judged by the placement with which it began. A node that has fenced that placement off does not count.
 */

import { type ByteReader, type ByteWriter, emptyBytes, type NodeId, type ShardId } from '../../../base/index.js';
import {
  ConsistencyLevel,
  type LeaderlessPlacement,
  type Operation,
  OperationKind,
  type OperationResult,
} from '../../../protocol/wire/index.js';
import type { LeaderlessContext } from '../context.js';
import { type CausalContext, contextOf, contextOfEntries, encodeCausalContext } from '../crdt/causal-context.js';
import { type CrdtObject, decodeStored, emptyObject, hasSameEntries, mergeObjects } from '../crdt/crdt-object.js';
import { validateOperation } from '../crdt/operation-rules.js';
import { contains, readViewOf } from '../crdt/read-view.js';
import { emptyVector, joinVectors, type VersionVector } from '../crdt/version-vector.js';
import { PeerRequest } from '../nodes/peers.js';
import type { PreferenceList } from '../nodes/preference-list.js';
import type { ObjectKey } from '../replicas/object-key.js';
import type { StoredReplica } from '../replicas/stored-replica.js';
import { encodeUpdateBatch, type UpdateBatch } from '../replicas/update-batch.js';
import { withoutContradictions } from './contradictions.js';
import { type CoordinatedRequest, okResult, refusalResult, unreachableResult } from './coordinated-request.js';
import type { LargeObjectAdmission } from './large-objects.js';
import {
  decodeReadResult,
  digestOf,
  outlineOf,
  type ReplicaKeyState,
  type RequestedKey,
  readRequestedKeys,
  writeReadResults,
  writeRequestedKeys,
} from './read-messages.js';

export type ReadCoordinatorDeps = LeaderlessContext & {
  readonly largeObjectAdmission: LargeObjectAdmission;
};

/** The state of a key on one node. */
export type KeyReplicaView = ReplicaKeyState & { readonly node: NodeId };

type PendingRead = {
  readonly key: ObjectKey;
  readonly shardId: ReturnType<PreferenceList['shardOf']>;
  /** Identifies the layout that `shardId` is of. */
  readonly shardCount: number;
  readonly placement: LeaderlessPlacement;
  readonly movedEpoch: number;
  readonly quorum: number;
  readonly done: (pendingRead: PendingRead) => void;
  /** After this time, keys that did not fit into a peer's response are not requested again. */
  readonly deadlineMs: number;
  /**
   * The client's request; undefined for an internal read. A client's read queues for a large object, and is dropped at
   * its deadline.
   */
  readonly clientRequest: CoordinatedRequest | undefined;
  /** The read returns no value, so peers send only outlines of large objects: their entries without the values. */
  readonly wantsOutlines: boolean;
  /** The local replica's object, once it has been read. */
  localObject: CrdtObject | undefined;
  views: KeyReplicaView[];
  /** The nodes that have responded, even without a replica, and have not fenced the read off. */
  readonly countedNodes: NodeId[];
  outstandingCount: number;
  /** The nodes that have not been asked yet: replicas first, then fallback nodes. */
  readonly candidateNodes: NodeId[];
  isDone: boolean;
};

const maxRequestKeys = 256;
/** The timeout of an internal read: one before a write, or for a scrub. */
const internalReadTimeoutMs = 1000;
/** The maximum number of read repairs in flight. Anti-entropy makes up for those that are skipped. */
const maxRepairsInFlight = 64;

export class ReadCoordinator {
  private outgoingByNode = new Map<NodeId, PendingRead[]>();
  private isFlushDue = false;
  private repairsInFlight = 0;
  /** Called when replicas of the shard contradict each other, which means that one is damaged. */
  onContradiction: (shardId: ShardId) => void = () => {};
  readonly counters = { leaderlessReads: 0, readRepairs: 0 };

  constructor(private readonly deps: ReadCoordinatorDeps) {
    deps.peers.registerHandler(PeerRequest.Read, (_, request, respond, { shardCount }) =>
      this.servePeerRead(request, respond, shardCount),
    );
  }

  coordinate(clientRequest: CoordinatedRequest): void {
    if (clientRequest.leaveQueue === undefined) this.counters.leaderlessReads++;
    const { operation, bucket, mergeRequest, key } = clientRequest;
    const { requestId } = operation;
    const problem = validateOperation(bucket.merging.kind, operation.kind, mergeRequest.field.toString('latin1'));
    // Only `contains` is refused as invalid here, because other reads may omit the field to get a whole map or set.
    if (problem !== undefined && operation.kind === OperationKind.Contains) {
      clientRequest.respond(refusalResult(requestId, problem.code, problem.message, false));
      return;
    }
    const replicaCount = this.deps.preferenceList.maxQuorumOf(this.deps.preferenceList.shardOf(key));
    const quorum = operation.level === ConsistencyLevel.One ? 1 : mergeRequest.quorum || bucket.merging.readQuorum;
    if (quorum > replicaCount) {
      const message = `the read quorum must be at most ${replicaCount}, the number of replicas, not ${quorum}`;
      clientRequest.respond(refusalResult(requestId, 'BAD_REQUEST', message, false));
      return;
    }
    if (this.deps.largeObjectAdmission.deferIfCachedLarge(clientRequest, this.retry)) return;
    this.read(
      key,
      quorum,
      (pendingRead) => clientRequest.respond(this.buildResult(clientRequest, pendingRead)),
      clientRequest,
    );
  }

  /**
   * Reads the key from `quorum` replicas and merges the result into the local replica. `done` receives the responses of
   * the complete replicas that count, and the quorum that the read has reached.
   */
  readAndMerge(
    key: ObjectKey,
    quorum: number,
    done: (replicas: readonly KeyReplicaView[], count: number) => void,
  ): void {
    this.read(key, quorum, (pendingRead) => {
      const { object, seenDots } = this.mergeViews(pendingRead, pendingRead.views);
      const dots = this.reflectedDots(pendingRead, object, pendingRead.views);
      const updateBatch: UpdateBatch = { shardId: pendingRead.shardId, seenDots, items: [{ key, dots, object }] };
      this.deps.localReplicas.applyUpdateBatch(
        updateBatch,
        encodeUpdateBatch(updateBatch),
        pendingRead.shardCount,
        () =>
          done(
            pendingRead.views.filter(({ node, isComplete }) => isComplete && pendingRead.countedNodes.includes(node)),
            reachedQuorumOf(pendingRead),
          ),
      );
    });
  }

  /** Reads the key from every complete replica that responds. */
  readAllReplicas(key: ObjectKey): Promise<readonly KeyReplicaView[]> {
    const replicaCount = this.deps.preferenceList.replicasOf(this.deps.preferenceList.shardOf(key)).length;
    return new Promise((resolve) =>
      this.read(key, replicaCount, ({ views }) => resolve(views.filter(({ isComplete }) => isComplete))),
    );
  }

  private read(
    key: ObjectKey,
    quorum: number,
    done: (pendingRead: PendingRead) => void,
    clientRequest?: CoordinatedRequest,
  ): void {
    const { preferenceList, localReplicas, clock } = this.deps;
    const shardId = preferenceList.shardOf(key);
    if (localReplicas.deferIfSplitting(shardId, () => this.read(key, quorum, done, clientRequest))) return;
    const placement = preferenceList.placementOf(shardId);
    const pendingRead: PendingRead = {
      key,
      shardId,
      shardCount: preferenceList.shardCount,
      placement,
      movedEpoch: preferenceList.movedEpoch,
      quorum,
      done,
      deadlineMs: clientRequest?.deadlineMs ?? clock.nowMs() + internalReadTimeoutMs,
      clientRequest,
      wantsOutlines: clientRequest !== undefined && clientRequest.operation.kind !== OperationKind.Get,
      localObject: undefined,
      views: [],
      countedNodes: [],
      outstandingCount: 0,
      candidateNodes: this.candidateNodesOf(shardId, placement),
      isDone: false,
    };
    if (localReplicas.get(shardId) === undefined && !preferenceList.isReplica(shardId)) {
      this.finishOrAskMoreNodes(pendingRead);
      return;
    }
    pendingRead.outstandingCount++;
    localReplicas.withReplica(shardId, (replica) => this.readLocal(replica, pendingRead));
    // Peers are asked in parallel with the disk read, unless the local digest can save them from sending all members or
    // fields.
    const kind = clientRequest?.bucket.merging.kind;
    if (!pendingRead.wantsOutlines || (kind !== 'set' && kind !== 'map')) this.finishOrAskMoreNodes(pendingRead);
  }

  private candidateNodesOf(shardId: ShardId, { holders }: LeaderlessPlacement): NodeId[] {
    const { preferenceList, peers } = this.deps;
    const otherNodes = holders.some((node) => peers.isUnreachable(node))
      ? preferenceList.fallbacksFor(shardId)
      : preferenceList.formerHoldersOf(shardId);
    return [...holders, ...otherNodes.filter((node) => !holders.includes(node))].filter(
      (node) => node !== preferenceList.nodeId && !peers.isUnreachable(node),
    );
  }

  /** `state` is undefined if the node has no replica of the shard. */
  private recordResponse(pendingRead: PendingRead, node: NodeId, state: ReplicaKeyState | undefined): void {
    if (state !== undefined) pendingRead.views.push({ ...state, node });
    if (this.deps.peers.fenceEpochOf(node) <= pendingRead.movedEpoch) pendingRead.countedNodes.push(node);
  }

  private readLocal(replica: StoredReplica, pendingRead: PendingRead): void {
    const { key, clientRequest } = pendingRead;
    const onStored = (stored: Buffer | undefined): void => {
      pendingRead.outstandingCount--;
      if (pendingRead.isDone) return;
      // A read that has to queue for a large object starts again from the beginning once it is admitted.
      pendingRead.isDone =
        clientRequest !== undefined && this.deps.largeObjectAdmission.deferIfLarge(clientRequest, stored, this.retry);
      if (pendingRead.isDone) return;
      const localView = this.localViewOf(replica, key, stored);
      pendingRead.localObject = localView.object;
      this.recordResponse(pendingRead, this.deps.preferenceList.nodeId, localView);
      this.finishOrAskMoreNodes(pendingRead);
    };
    replica.readEncoded(
      key,
      onStored,
      clientRequest && { preempt: () => this.preemptRead(pendingRead, clientRequest) },
    );
  }

  private preemptRead(pendingRead: PendingRead, clientRequest: CoordinatedRequest): (() => void) | undefined {
    if (pendingRead.isDone) return () => {};
    const substitute = this.deps.largeObjectAdmission.preemptRead(clientRequest, this.retry);
    if (substitute !== undefined) pendingRead.isDone = true;
    return substitute;
  }

  private readonly retry = (admitted: CoordinatedRequest): void => this.coordinate(admitted);

  private dropTimedOutRead(pendingRead: PendingRead, clientRequest: CoordinatedRequest): void {
    if (pendingRead.isDone) return;
    pendingRead.isDone = true;
    this.deps.largeObjectAdmission.refuseAsTimedOut(clientRequest);
  }

  /** Must be called at the moment when `stored` was read, so that the clock matches the object. */
  private localViewOf(
    { state, shardId, isComplete, isDurable }: StoredReplica,
    key: ObjectKey,
    stored: Buffer | undefined,
  ): ReplicaKeyState {
    const object = decodeStored(stored);
    return {
      object,
      seenDots: state.seenDotsOf(key),
      isComplete: isComplete && this.deps.preferenceList.isHolder(shardId),
      isDurable: isDurable && state.hasDotsOf(key, object),
    };
  }

  private finishOrAskMoreNodes(pendingRead: PendingRead): void {
    if (pendingRead.isDone) return;
    const { quorum, placement, candidateNodes } = pendingRead;
    const count = reachedQuorumOf(pendingRead);
    if (count >= quorum || (pendingRead.outstandingCount === 0 && candidateNodes.length === 0)) {
      pendingRead.isDone = true;
      pendingRead.done(pendingRead);
      return;
    }
    // A joint quorum asks all holders at once, because a response may count in only one of the two sets.
    const isNeeded = (node: NodeId): boolean =>
      count + pendingRead.outstandingCount < quorum || (placement.isJoint && placement.holders.includes(node));
    while (candidateNodes.length > 0 && isNeeded(candidateNodes[0] as NodeId)) {
      pendingRead.outstandingCount++;
      this.enqueueFor(candidateNodes.shift() as NodeId, pendingRead);
    }
  }

  private enqueueFor(node: NodeId, pendingRead: PendingRead): void {
    const nodeReads = this.outgoingByNode.get(node);
    if (nodeReads === undefined) this.outgoingByNode.set(node, [pendingRead]);
    else nodeReads.push(pendingRead);
    if (this.isFlushDue) return;
    this.isFlushDue = true;
    this.deps.clock.defer(() => this.flush());
  }

  private flush(): void {
    this.isFlushDue = false;
    const { outgoingByNode } = this;
    this.outgoingByNode = new Map();
    for (const [node, nodeReads] of outgoingByNode) {
      const pendingReads = nodeReads.filter(({ isDone }) => !isDone);
      for (let offset = 0; offset < pendingReads.length; offset += maxRequestKeys) {
        this.send(node, pendingReads.slice(offset, offset + maxRequestKeys));
      }
    }
  }

  /** `laterReads` holds further reads for the same node, which are sent after the response to these. */
  private send(node: NodeId, pendingReads: readonly PendingRead[], laterReads: readonly PendingRead[] = []): void {
    /** Returns the number of results in the response. */
    const consumeResponse = (response: ByteReader): number => {
      let count = 0;
      for (; count < pendingReads.length && response.hasMore; count++) {
        const pendingRead = pendingReads[count] as PendingRead;
        const view = decodeReadResult(response, pendingRead.localObject);
        if (!pendingRead.isDone) this.recordResponse(pendingRead, node, view);
      }
      return count;
    };
    this.deps.peers.sendRequest(
      node,
      PeerRequest.Read,
      (writer) => writeRequestedKeys(writer, pendingReads.map(requestedKeyOf)),
      (response) => {
        const count = typeof response === 'string' ? 0 : consumeResponse(response);
        const allReads = laterReads.length === 0 ? pendingReads : [...pendingReads, ...laterReads];
        const isTruncated = count > 0 && count < allReads.length;
        this.finishRequests(isTruncated ? allReads.slice(0, count) : allReads);
        if (isTruncated) this.requestRemaining(node, allReads.slice(count), 2 * count);
      },
      undefined,
      (response) => {
        consumeResponse(response);
        for (const pendingRead of pendingReads) this.finishOrAskMoreNodes(pendingRead);
      },
    );
  }

  private finishRequests(pendingReads: readonly PendingRead[]): void {
    for (const pendingRead of pendingReads) pendingRead.outstandingCount--;
    for (const pendingRead of pendingReads) this.finishOrAskMoreNodes(pendingRead);
  }

  /** Requests the objects that did not fit into a response, `maxKeys` at a time and one request after the other. */
  private requestRemaining(node: NodeId, pendingReads: readonly PendingRead[], maxKeys: number): void {
    const nowMs = this.deps.clock.nowMs();
    const overdueReads = pendingReads.filter(({ deadlineMs }) => nowMs >= deadlineMs);
    for (const pendingRead of overdueReads)
      if (pendingRead.clientRequest !== undefined) this.dropTimedOutRead(pendingRead, pendingRead.clientRequest);
    this.finishRequests(overdueReads);
    const remainingReads = pendingReads.filter(({ isDone, deadlineMs }) => !isDone && nowMs < deadlineMs);
    if (remainingReads.length > 0) this.send(node, remainingReads.slice(0, maxKeys), remainingReads.slice(maxKeys));
  }

  /** Serves a peer's read. Decodes only about as much as one response holds, and always the first key. */
  private servePeerRead(
    request: ByteReader,
    respond: (write: (writer: ByteWriter) => void) => void,
    shardCount: number,
  ): void {
    const { localReplicas, preferenceList, peers } = this.deps;
    const keys = readRequestedKeys(request);
    const results: (ReplicaKeyState | undefined)[] = new Array(keys.length);
    let [outstandingCount, count, bytes] = [keys.length, keys.length, 0];
    const finishOne = (): void => {
      if (--outstandingCount === 0)
        respond((writer) => writeReadResults(writer, results.slice(0, count), peers.maxBytes));
    };
    const recordResult = (index: number, replica: StoredReplica, stored: Buffer | undefined): void => {
      if (index > 0 && stored !== undefined && bytes > peers.maxBytes / 2) count = Math.min(count, index);
      if (index < count) {
        bytes += stored?.length ?? 0;
        const { key, digest } = keys[index] as RequestedKey;
        const outline = outlineOf(stored, digest);
        const view = outline
          ? { ...this.localViewOf(replica, key, undefined), ...outline }
          : this.localViewOf(replica, key, stored);
        // A node that has not split yet must not count the dots of a half, or its other half would inherit gaps.
        results[index] = shardCount < preferenceList.shardCount ? { ...view, isDurable: false } : view;
      }
      finishOne();
    };
    for (const [index, { key }] of keys.entries()) {
      const shardId = preferenceList.shardOf(key);
      // A node reports no state only if it is not a replica of the shard. A replica that was never written to reports
      // an empty object.
      if (!preferenceList.isReplica(shardId) && localReplicas.get(shardId) === undefined) finishOne();
      else {
        // Keys that no longer fit into the response are not read.
        const caller = { preempt: () => (index < count ? undefined : finishOne) };
        localReplicas.withReplicaOfKey(key, (replica) =>
          replica.readEncoded(key, (stored) => recordResult(index, replica, stored), caller),
        );
      }
    }
  }

  private buildResult(clientRequest: CoordinatedRequest, pendingRead: PendingRead): OperationResult {
    const { operation, bucket, mergeRequest, isStrict } = clientRequest;
    const { requestId, kind, value } = operation;
    const { views } = pendingRead;
    const reachedQuorum = reachedQuorumOf(pendingRead);
    if (isStrict && reachedQuorum < pendingRead.quorum) {
      const message = `read quorum missed in bucket ${bucket.name}: ${reachedQuorum} of ${pendingRead.quorum} required replicas responded; check that the nodes are up`;
      return refusalResult(requestId, 'NO_QUORUM', message, false);
    }
    if (views.length === 0) return unreachableResult(requestId);
    const { object, seenDots } = this.mergeViews(pendingRead, views);
    if (views.some((view) => !hasSameEntries(view.object, object))) this.readRepair(pendingRead);
    const nowMs = this.deps.clock.wallMs();
    const field = mergeRequest.field.toString('latin1');
    const { merging } = bucket;
    const isContained = kind === OperationKind.Contains && contains(object, field, value, nowMs);
    const view = readViewOf(object, merging.kind, field, nowMs, kind !== OperationKind.Get);
    const replicaCount = this.deps.preferenceList.replicaCountOf(pendingRead.shardId, pendingRead.placement);
    const isOverlapping = merging.isStrict && reachedQuorum + merging.writeQuorum > replicaCount;
    const result = okResult(requestId, {
      context: encodeCausalContext(responseContextOf(object, seenDots, operation, field), clientRequest.key),
      values: kind === OperationKind.Get ? view.values : [],
      copies: views.length,
      isQuorumMissed: reachedQuorum < pendingRead.quorum,
      isOverlapping,
    });
    // A flag that is off has the value `false`, but does not exist.
    const isFound = kind === OperationKind.Get ? view.hasValue : view.found;
    result.found = kind === OperationKind.Contains ? isContained : isFound;
    result.value = kind === OperationKind.Get ? view.value : emptyBytes;
    result.expiresAtMs = view.expiresAtMs;
    // A quorum counts only this site's replicas, which may lack the writes of the other site.
    result.maybeStale = !isOverlapping || bucket.mirror !== undefined;
    if (pendingRead.quorum === 1) result.servedLevel = ConsistencyLevel.One;
    return result;
  }

  /**
   * Merges the responses. `isConsistent` is false if replicas contradict each other; an entry that a contradicted replica
   * lacks then does not count as deleted.
   */
  private mergeViews(
    { shardId }: PendingRead,
    views: readonly ReplicaKeyState[],
  ): { readonly object: CrdtObject; readonly seenDots: VersionVector; readonly isConsistent: boolean } {
    const combined = mergeViews(views);
    if (views.every((view) => hasSameEntries(view.object, combined.object))) return { ...combined, isConsistent: true };
    const consistentViews = withoutContradictions(views, this.deps.hybridClock.fastestWallClockMs);
    if (consistentViews === views) return { ...combined, isConsistent: true };
    this.onContradiction(shardId);
    return { ...mergeViews(consistentViews), isConsistent: false };
  }

  /**
   * The dots whose effects the merged object fully reflects. Empty for a bucket that two sites write, because its dots
   * may be the other site's, which no clock of this site tracks. Also empty if this node has split shards during the
   * read: the batch goes to every half, and the dots of one half would leave a permanent gap in the others' clocks.
   */
  private reflectedDots(
    { key, shardCount }: PendingRead,
    object: CrdtObject,
    views: readonly ReplicaKeyState[],
  ): readonly number[] {
    const { preferenceList } = this.deps;
    return preferenceList.shared.has(key.bucketId) || shardCount !== preferenceList.shardCount
      ? []
      : reflectedDots(object, views);
  }

  /** Read repair: sends the merged object to the complete replicas that returned a different one. */
  private readRepair(pendingRead: PendingRead): void {
    const { key, shardId, views } = pendingRead;
    // Buckets that two sites write get no read repair. Their objects must travel with a dot, or no clock could show
    // when all nodes have them.
    if (this.deps.preferenceList.shared.has(key.bucketId)) return;
    const durableViews = views.filter(({ isDurable }) => isDurable);
    const { object, seenDots, isConsistent } = this.mergeViews(pendingRead, durableViews);
    if (!isConsistent) return;
    const staleViews = durableViews.filter((view) => view.isComplete && !hasSameEntries(view.object, object));
    if (staleViews.length === 0 || this.repairsInFlight >= maxRepairsInFlight) return;
    const { peers, preferenceList, localReplicas } = this.deps;
    const dots = this.reflectedDots(pendingRead, object, durableViews);
    const updateBatch: UpdateBatch = { shardId, seenDots, items: [{ key, dots, object }] };
    const encoded = encodeUpdateBatch(updateBatch);
    const sentMs = this.deps.clusterTime.localClock.wallMs();
    for (const { node } of staleViews) {
      if (node === preferenceList.nodeId && !this.deps.acceptsUpdate(encoded.length)) continue;
      this.counters.readRepairs++;
      if (node === preferenceList.nodeId)
        localReplicas.applyUpdateBatch(updateBatch, encoded, pendingRead.shardCount, () => {});
      else {
        this.repairsInFlight++;
        peers.sendRequest(
          node,
          PeerRequest.Store,
          (writer) => {
            writer.uint53(sentMs);
            writer.lengthPrefixed(encoded);
          },
          () => this.repairsInFlight--,
        );
      }
    }
  }
}

function reachedQuorumOf({ placement, countedNodes, views }: PendingRead): number {
  const hasResponded = (node: NodeId): boolean => countedNodes.includes(node);
  return placement.readQuorumMadeBy(
    hasResponded,
    (node) => hasResponded(node) && views.some((view) => view.node === node && view.isComplete),
  );
}

const requestedKeyOf = ({ key, wantsOutlines, localObject }: PendingRead): RequestedKey => ({
  key,
  digest: wantsOutlines ? digestOf(localObject) : undefined,
});

function mergeViews(views: readonly ReplicaKeyState[]): {
  readonly object: CrdtObject;
  readonly seenDots: VersionVector;
} {
  let object = emptyObject;
  let seenDots = emptyVector;
  for (const [index, view] of views.entries()) {
    object = index === 0 ? view.object : mergeObjects(object, seenDots, view.object, view.seenDots);
    seenDots = joinVectors(seenDots, view.seenDots);
  }
  return { object, seenDots };
}

function reflectedDots({ entries }: CrdtObject, views: readonly ReplicaKeyState[]): readonly number[] {
  const durableDots = new Set<string>();
  for (const { isDurable, object } of views) {
    for (const { actor, number } of isDurable ? object.entries : []) durableDots.add(`${actor} ${number}`);
  }
  // A dot is listed once, however many entries it wrote.
  return entries.flatMap(({ actor, number }) => (durableDots.delete(`${actor} ${number}`) ? [actor, number] : []));
}

/** The causal context of the response. It covers only the part of the key that the client has read. */
function responseContextOf(
  object: CrdtObject,
  seenDots: VersionVector,
  { kind, value }: Operation,
  field: string,
): CausalContext {
  const isMemberRead = kind === OperationKind.Contains;
  if (field === '' && !isMemberRead) return contextOf(object, seenDots);
  const member = value.toString('latin1');
  return contextOfEntries(
    object.entries.filter((entry) => entry.field === field && (!isMemberRead || entry.member === member)),
  );
}
