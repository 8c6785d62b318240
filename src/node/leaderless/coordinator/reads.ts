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
 */
import { type Clock, emptyBytes, type NodeId, type ShardId } from '../../../base/index.js';
import { ConsistencyLevel, type Operation, OperationKind, type OperationResult } from '../../../protocol/wire/index.js';
import type { ByteReader, ByteWriter } from '../crdt/bytes.js';
import { type CausalContext, contextOf, contextOfPart, encodeCausalContext } from '../crdt/causal-context.js';
import { type CrdtObject, hasSameEntries, merged, noObject, objectIn } from '../crdt/crdt-object.js';
import { misfit } from '../crdt/operation-rules.js';
import { contains, shown } from '../crdt/read-view.js';
import { joined, noContext, type VersionVector } from '../crdt/version-vector.js';
import type { ClusterTime } from '../nodes/cluster-time.js';
import type { HybridClock } from '../nodes/hybrid-clock.js';
import { type LeaderlessPeers, PeerRequest } from '../nodes/peers.js';
import type { PreferenceList } from '../nodes/preference-list.js';
import type { ObjectKey } from '../replicas/object-key.js';
import type { ReplicaSet } from '../replicas/replica-set.js';
import type { StoredReplica } from '../replicas/stored-replica.js';
import { encodeUpdateBatch, type UpdateBatch } from '../replicas/update-batch.js';
import { believable } from './contradictions.js';
import { type CoordinatedRequest, nothingInReach, okAnswer, refusal } from './coordinated-request.js';
import type { LargeObjects } from './large-objects.js';
import {
  digestOf,
  type Found,
  outlineOf,
  readFound,
  readWanted,
  type WantedKey,
  writeAllFound,
  writeWanted,
} from './read-messages.js';

export type ReadCoordinatorParts = {
  readonly clock: Clock;
  readonly time: ClusterTime;
  readonly times: Pick<HybridClock, 'latestMs'>;
  readonly copies: ReplicaSet;
  readonly peers: LeaderlessPeers;
  readonly places: PreferenceList;
  readonly large: LargeObjects;
};

/** The state of a key on one node. */
export type ReplicaView = Found & { readonly node: NodeId };

type Reading = {
  readonly key: ObjectKey;
  readonly shardId: ReturnType<PreferenceList['shardOf']>;
  /** Identifies the layout that `shardId` is of. */
  readonly shardCount: number;
  readonly wanted: number;
  readonly done: (reading: Reading) => void;
  /** After this time, keys that did not fit into a peer's response are not requested again. */
  readonly deadlineMs: number;
  /**
   * The client's request; undefined for an internal read. A client's read queues for a large object, and is dropped at
   * its deadline.
   */
  readonly asked: CoordinatedRequest | undefined;
  /** The read returns no value, so peers send only outlines of large objects: their entries without the values. */
  readonly wantsOutlines: boolean;
  /** The local replica's object, once it has been read. */
  own: CrdtObject | undefined;
  found: ReplicaView[];
  open: number;
  /** The nodes that have not been asked yet: replicas first, then fallback nodes. */
  readonly others: NodeId[];
  isDone: boolean;
};

const maxRequestKeys = 256;
/** The timeout of an internal read: one before a write, or for a scrub. */
const maxLookMs = 1000;
/** The maximum number of read repairs in flight. Anti-entropy makes up for those that are skipped. */
const maxRepairs = 64;

export class ReadCoordinator {
  private outgoing = new Map<NodeId, Reading[]>();
  private isFlushDue = false;
  private repairs = 0;
  /** Called when replicas of the shard contradict each other, which means that one is damaged. */
  onContradiction: (shardId: ShardId) => void = () => {};
  readonly counters = { leaderlessReads: 0, readRepairs: 0 };

  constructor(private readonly parts: ReadCoordinatorParts) {
    parts.peers.answer(PeerRequest.Read, (_, request, answer, { shardCount }) =>
      this.onRequest(request, answer, shardCount),
    );
  }

  take(asked: CoordinatedRequest): void {
    if (asked.leaveQueue === undefined) this.counters.leaderlessReads++;
    const { operation, bucket, request, key } = asked;
    const { requestId } = operation;
    const wrong = misfit(bucket.merging.kind, operation.kind, request.field.toString('latin1'));
    // Only `contains` is refused as invalid here, because other reads may omit the field to get a whole map or set.
    if (wrong !== undefined && operation.kind === OperationKind.Contains) {
      asked.answer(refusal(requestId, wrong.code, wrong.message, false));
      return;
    }
    const replicas = this.parts.places.maxQuorumOf(this.parts.places.shardOf(key));
    const wanted = operation.level === ConsistencyLevel.One ? 1 : request.quorum || bucket.merging.readQuorum;
    if (wanted > replicas) {
      const message = `the read quorum must be at most ${replicas}, the number of replicas, not ${wanted}`;
      asked.answer(refusal(requestId, 'BAD_REQUEST', message, false));
      return;
    }
    if (this.parts.large.defersUnread(asked, this.retry)) return;
    this.read(key, wanted, (reading) => asked.answer(this.answerTo(asked, reading)), asked);
  }

  /**
   * Reads the key from `wanted` replicas and merges the result into the local replica. `done` receives the responses of
   * the complete replicas.
   */
  look(key: ObjectKey, wanted: number, done: (replicas: readonly ReplicaView[]) => void): void {
    this.read(key, wanted, (reading) => {
      const { object, seen } = this.together(reading, reading.found);
      const events = this.eventsOf(reading, object, reading.found);
      const updateBatch: UpdateBatch = { shardId: reading.shardId, seen, items: [{ key, events, object }] };
      this.parts.copies.deliver(updateBatch, encodeUpdateBatch(updateBatch), reading.shardCount, () =>
        done(reading.found.filter(({ isWhole }) => isWhole)),
      );
    });
  }

  /** Reads the key from every complete replica that responds. */
  views(key: ObjectKey): Promise<readonly ReplicaView[]> {
    const replicas = this.parts.places.replicasOf(this.parts.places.shardOf(key)).length;
    return new Promise((resolve) =>
      this.read(key, replicas, ({ found }) => resolve(found.filter(({ isWhole }) => isWhole))),
    );
  }

  private read(key: ObjectKey, wanted: number, done: (reading: Reading) => void, asked?: CoordinatedRequest): void {
    const { places, copies, peers, clock } = this.parts;
    const shardId = places.shardOf(key);
    if (copies.defers(shardId, () => this.read(key, wanted, done, asked))) return;
    const replicas = places.replicasOf(shardId).filter((node) => node !== places.nodeId);
    const there = replicas.filter((node) => !peers.isAway(node));
    const others =
      there.length < replicas.length
        ? [...there, ...places.fallbacksFor(shardId)]
        : [...there, ...places.formerHoldersOf(shardId)];
    const reading: Reading = {
      key,
      shardId,
      shardCount: places.shardCount,
      wanted,
      done,
      deadlineMs: asked?.deadlineMs ?? clock.nowMs() + maxLookMs,
      asked,
      wantsOutlines:
        asked !== undefined && asked.operation.kind !== OperationKind.Get && places.supports('objectHeads'),
      own: undefined,
      found: [],
      open: 0,
      others: others.filter((node) => node !== places.nodeId && !peers.isAway(node)),
      isDone: false,
    };
    if (copies.get(shardId) === undefined && !places.isReplica(shardId)) {
      this.goOn(reading);
      return;
    }
    reading.open++;
    copies.with(shardId, (copy) => this.readOwn(copy, reading));
    // Peers are asked in parallel with the disk read, unless the local digest can save them from sending all members or
    // fields.
    const kind = asked?.bucket.merging.kind;
    if (!reading.wantsOutlines || (kind !== 'set' && kind !== 'map')) this.goOn(reading);
  }

  private readOwn(copy: StoredReplica, reading: Reading): void {
    const { key, asked } = reading;
    const onStored = (stored: Buffer | undefined): void => {
      reading.open--;
      if (reading.isDone) return;
      // A read that has to queue for a large object starts again from the beginning once it is admitted.
      reading.isDone = asked !== undefined && this.parts.large.defers(asked, stored, this.retry);
      if (reading.isDone) return;
      const found = this.foundIn(copy, key, stored);
      reading.own = found.object;
      reading.found.push({ ...found, node: this.parts.places.nodeId });
      this.goOn(reading);
    };
    copy.peek(key, onStored, asked && { instead: () => this.insteadOfReading(reading, asked) });
  }

  private insteadOfReading(reading: Reading, asked: CoordinatedRequest): (() => void) | undefined {
    if (reading.isDone) return () => {};
    const instead = this.parts.large.insteadOfReading(asked, this.retry);
    if (instead !== undefined) reading.isDone = true;
    return instead;
  }

  private readonly retry = (admitted: CoordinatedRequest): void => this.take(admitted);

  private drop(reading: Reading, asked: CoordinatedRequest): void {
    if (reading.isDone) return;
    reading.isDone = true;
    this.parts.large.drop(asked);
  }

  /** Must be called at the moment when `stored` was read, so that the clock matches the object. */
  private foundIn(
    { copy, shardId, isWhole, isDurable }: StoredReplica,
    key: ObjectKey,
    stored: Buffer | undefined,
  ): Found {
    const object = objectIn(stored);
    return {
      object,
      seen: copy.seenOf(key),
      isWhole: isWhole && this.parts.places.isReplica(shardId),
      isLasting: isDurable && copy.hasEventsOf(key, object),
    };
  }

  private goOn(reading: Reading): void {
    if (reading.isDone) return;
    const counted = reading.found.filter(({ isWhole }) => isWhole).length;
    if (counted >= reading.wanted || (reading.open === 0 && reading.others.length === 0)) {
      reading.isDone = true;
      reading.done(reading);
      return;
    }
    while (counted + reading.open < reading.wanted && reading.others.length > 0) {
      reading.open++;
      this.ask(reading.others.shift() as NodeId, reading);
    }
  }

  private ask(node: NodeId, reading: Reading): void {
    const known = this.outgoing.get(node);
    if (known === undefined) this.outgoing.set(node, [reading]);
    else known.push(reading);
    if (this.isFlushDue) return;
    this.isFlushDue = true;
    this.parts.clock.defer(() => this.flush());
  }

  private flush(): void {
    this.isFlushDue = false;
    const { outgoing } = this;
    this.outgoing = new Map();
    for (const [node, all] of outgoing) {
      const readings = all.filter(({ isDone }) => !isDone);
      for (let from = 0; from < readings.length; from += maxRequestKeys) {
        this.send(node, readings.slice(from, from + maxRequestKeys));
      }
    }
  }

  /** `later` holds further reads for the same node, which are sent after the response to these. */
  private send(node: NodeId, readings: readonly Reading[], later: readonly Reading[] = []): void {
    /** Returns the number of results in the response. */
    const take = (answer: ByteReader): number => {
      let count = 0;
      for (; count < readings.length && answer.hasMore; count++) {
        const reading = readings[count] as Reading;
        const found = readFound(answer, reading.own);
        if (found !== undefined && !reading.isDone) reading.found.push({ ...found, node });
      }
      return count;
    };
    this.parts.peers.ask(
      node,
      PeerRequest.Read,
      (writer) => writeWanted(writer, readings.map(wantedBy)),
      (answer) => {
        const count = typeof answer === 'string' ? 0 : take(answer);
        const all = later.length === 0 ? readings : [...readings, ...later];
        const isCut = count > 0 && count < all.length;
        this.endAsking(isCut ? all.slice(0, count) : all);
        if (isCut) this.askAgain(node, all.slice(count), 2 * count);
      },
      undefined,
      (answer) => {
        take(answer);
        for (const reading of readings) this.goOn(reading);
      },
    );
  }

  private endAsking(readings: readonly Reading[]): void {
    for (const reading of readings) reading.open--;
    for (const reading of readings) this.goOn(reading);
  }

  /** Requests the objects that did not fit into a response, `maxKeys` at a time and one request after the other. */
  private askAgain(node: NodeId, readings: readonly Reading[], maxKeys: number): void {
    const nowMs = this.parts.clock.nowMs();
    const late = readings.filter(({ deadlineMs }) => nowMs >= deadlineMs);
    for (const reading of late) if (reading.asked !== undefined) this.drop(reading, reading.asked);
    this.endAsking(late);
    const left = readings.filter(({ isDone, deadlineMs }) => !isDone && nowMs < deadlineMs);
    if (left.length > 0) this.send(node, left.slice(0, maxKeys), left.slice(maxKeys));
  }

  /** Serves a peer's read. Decodes only about as much as one response holds, and always the first key. */
  private onRequest(
    request: ByteReader,
    answer: (write: (writer: ByteWriter) => void) => void,
    shardCount: number,
  ): void {
    const { copies, places, peers } = this.parts;
    const keys = readWanted(request);
    const all: (Found | undefined)[] = new Array(keys.length);
    let [open, count, bytes] = [keys.length, keys.length, 0];
    const finishOne = (): void => {
      if (--open === 0) answer((writer) => writeAllFound(writer, all.slice(0, count), peers.maxBytes));
    };
    const note = (at: number, copy: StoredReplica, stored: Buffer | undefined): void => {
      if (at > 0 && stored !== undefined && bytes > peers.maxBytes / 2) count = Math.min(count, at);
      if (at < count) {
        bytes += stored?.length ?? 0;
        const { key, digest } = keys[at] as WantedKey;
        const outline = outlineOf(stored, digest);
        const found = outline ? { ...this.foundIn(copy, key, undefined), ...outline } : this.foundIn(copy, key, stored);
        // A node that has not split yet must not count the dots of a half, or its other half would inherit gaps.
        all[at] = shardCount < places.shardCount ? { ...found, isLasting: false } : found;
      }
      finishOne();
    };
    for (const [at, { key }] of keys.entries()) {
      const shardId = places.shardOf(key);
      // A node reports no state only if it is not a replica of the shard. A replica that was never written to reports
      // an empty object.
      if (!places.isReplica(shardId) && copies.get(shardId) === undefined) finishOne();
      else {
        // Keys that no longer fit into the response are not read.
        const caller = { instead: () => (at < count ? undefined : finishOne) };
        copies.withKey(key, (copy) => copy.peek(key, (stored) => note(at, copy, stored), caller));
      }
    }
  }

  private answerTo(asked: CoordinatedRequest, reading: Reading): OperationResult {
    const { operation, bucket, request, isStrict } = asked;
    const { requestId, kind, value } = operation;
    const { found } = reading;
    const real = found.filter(({ isWhole }) => isWhole).length;
    if (isStrict && real < reading.wanted) {
      const message = `read quorum missed in bucket ${bucket.name}: ${real} of ${reading.wanted} required replicas responded; check that the nodes are up`;
      return refusal(requestId, 'NO_QUORUM', message, false);
    }
    if (found.length === 0) return nothingInReach(requestId);
    const { object, seen } = this.together(reading, found);
    if (found.some((one) => !hasSameEntries(one.object, object))) this.readRepair(reading);
    const nowMs = this.parts.clock.wallMs();
    const field = request.field.toString('latin1');
    const { merging } = bucket;
    const isContained = kind === OperationKind.Contains && contains(object, field, value, nowMs);
    const view = shown(object, merging.kind, field, nowMs, kind !== OperationKind.Get);
    const replicas = this.parts.places.maxQuorumOf(reading.shardId);
    const isOverlapping = merging.isStrict && real + merging.writeQuorum > replicas;
    const result = okAnswer(requestId, {
      context: encodeCausalContext(contextAskedFor(object, seen, operation, field), asked.key),
      values: kind === OperationKind.Get ? view.values : [],
      copies: found.length,
      isQuorumMissed: real < reading.wanted,
      isOverlapping,
    });
    // A flag that is off has the value `false`, but does not exist.
    const isFound = kind === OperationKind.Get ? view.hasValue : view.found;
    result.found = kind === OperationKind.Contains ? isContained : isFound;
    result.value = kind === OperationKind.Get ? view.value : emptyBytes;
    result.expiresAtMs = view.expiresAtMs;
    result.maybeStale = !isOverlapping;
    if (reading.wanted === 1) result.servedLevel = ConsistencyLevel.One;
    return result;
  }

  /**
   * Merges the responses. `isCertain` is false if replicas contradict each other; an entry that a contradicted replica
   * lacks then does not count as deleted.
   */
  private together(
    { shardId }: Reading,
    found: readonly Found[],
  ): { readonly object: CrdtObject; readonly seen: VersionVector; readonly isCertain: boolean } {
    const all = together(found);
    if (found.every((one) => hasSameEntries(one.object, all.object))) return { ...all, isCertain: true };
    const believed = believable(found, this.parts.times.latestMs);
    if (believed === found) return { ...all, isCertain: true };
    this.onContradiction(shardId);
    return { ...together(believed), isCertain: false };
  }

  /**
   * The dots whose effects the merged object fully reflects. Empty for a bucket that two sites write, because its dots
   * may be the other site's, which no clock of this site tracks. Also empty if this node has split shards during the
   * read: the batch goes to every half, and the dots of one half would leave a permanent gap in the others' clocks.
   */
  private eventsOf({ key, shardCount }: Reading, object: CrdtObject, found: readonly Found[]): readonly number[] {
    const { places } = this.parts;
    return places.shared.has(key.bucketId) || shardCount !== places.shardCount ? [] : eventsOf(object, found);
  }

  /** Read repair: sends the merged object to the complete replicas that returned a different one. */
  private readRepair(reading: Reading): void {
    const { key, shardId, found } = reading;
    // Buckets that two sites write get no read repair. Their objects must travel with a dot, or no clock could show
    // when all nodes have them.
    if (this.parts.places.shared.has(key.bucketId)) return;
    const lasting = found.filter(({ isLasting }) => isLasting);
    const { object, seen, isCertain } = this.together(reading, lasting);
    if (!isCertain) return;
    const behind = lasting.filter((one) => one.isWhole && !hasSameEntries(one.object, object));
    if (behind.length === 0 || this.repairs >= maxRepairs) return;
    const { peers, places, copies } = this.parts;
    const events = this.eventsOf(reading, object, lasting);
    const updateBatch: UpdateBatch = { shardId, seen, items: [{ key, events, object }] };
    const encoded = encodeUpdateBatch(updateBatch);
    const sentMs = this.parts.time.local.wallMs();
    for (const { node } of behind) {
      this.counters.readRepairs++;
      if (node === places.nodeId) copies.deliver(updateBatch, encoded, reading.shardCount, () => {});
      else {
        this.repairs++;
        peers.ask(
          node,
          PeerRequest.Keep,
          (writer) => {
            writer.long(sentMs);
            writer.piece(encoded);
          },
          () => this.repairs--,
        );
      }
    }
  }
}

const wantedBy = ({ key, wantsOutlines, own }: Reading): WantedKey => ({
  key,
  digest: wantsOutlines ? digestOf(own) : undefined,
});

function together(found: readonly Found[]): { readonly object: CrdtObject; readonly seen: VersionVector } {
  let object = noObject;
  let seen = noContext;
  for (const [at, one] of found.entries()) {
    object = at === 0 ? one.object : merged(object, seen, one.object, one.seen);
    seen = joined(seen, one.seen);
  }
  return { object, seen };
}

function eventsOf({ entries }: CrdtObject, found: readonly Found[]): readonly number[] {
  const complete = new Set<string>();
  for (const { isLasting, object } of found) {
    for (const { actor, number } of isLasting ? object.entries : []) complete.add(`${actor} ${number}`);
  }
  // A dot is listed once, however many entries it wrote.
  return entries.flatMap(({ actor, number }) => (complete.delete(`${actor} ${number}`) ? [actor, number] : []));
}

/** The causal context of the response. It covers only the part of the key that the client has read. */
function contextAskedFor(
  object: CrdtObject,
  seen: VersionVector,
  { kind, value }: Operation,
  field: string,
): CausalContext {
  const isOfMember = kind === OperationKind.Contains;
  if (field === '' && !isOfMember) return contextOf(object, seen);
  const member = value.toString('latin1');
  return contextOfPart(
    object.entries.filter((entry) => entry.field === field && (!isOfMember || entry.member === member)),
  );
}
