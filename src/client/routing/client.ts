/** The direct client. `OperationPipeline` runs single-key operations, `mergedScan` scans, `Administration` the rest. */

import {
  type Clock,
  checkedOptions,
  isRingraftError,
  type Random,
  RingraftError,
  wrongOption,
} from '../../base/index.js';
import { ringHash } from '../../protocol/ring/index.js';
import type { Bus, Inbox } from '../../protocol/transport/index.js';
import {
  type ClusterMapAnswer,
  type MapBucket,
  type Operation,
  OperationKind,
  type OperationResult,
  type TransactionScope,
} from '../../protocol/wire/index.js';
import type {
  BatchOperation,
  BatchResult,
  ConnectOptions,
  Key,
  ManyKeys,
  ReadOptions,
  RingraftClient,
  ScanItem,
  ScanOptions,
  Settled,
  TransactionOptions,
  TransactionRequest,
  TransactionResult,
  WriteOptions,
} from '../core/index.js';
import {
  batchResult,
  checkedTimeoutMs,
  checkSize,
  defaultTimeoutMs,
  isGone,
  type Method,
  mergingOperation,
  methods,
  nameTrace,
  noOptions,
  onlyLeaderless,
  operationIn,
  placedIn,
  readOperation,
  type TraceSource,
  writeOperation,
  wrongBatchOperation,
} from '../core/index.js';
import { AdministeredClient } from './administered-client.js';
import { Administration } from './administration.js';
import { Batches, type BatchOf } from './batches.js';
import { BucketFinds } from './bucket-finds.js';
import { BucketNames, mapFreshMs, optionsIn } from './bucket-names.js';
import { BucketScans } from './bucket-scans.js';
import { newClientId } from './client-id.js';
import { copyCalls } from './copy-calls.js';
import { LevelWait, prepareForLevel, wantsNewerMap } from './feature-gates.js';
import type { MapSource } from './map-source.js';
import { OldValues } from './old-values.js';
import { OperationPipeline } from './operation-pipeline.js';
import { OrderedCalls } from './ordered-calls.js';
import { PagedWrites } from './paged-writes.js';
import { type OutcomeSink, PendingOperation } from './pending-operation.js';
import { Presence } from './presence.js';
import { isPlain, Reads } from './reads.js';
import { ReplicaReads, replicaToken } from './replica-reads.js';
import type { RoutingTable } from './routing-table.js';
import { SeenIndexes } from './seen-indexes.js';
import { Shutdown } from './shutdown.js';
import { SingleSink } from './sinks.js';
import { Snapshots } from './snapshots.js';
import type { StampedCalls } from './stamped-calls.js';
import { type BoundSteps, bindSteps } from './transactions/bound-steps.js';
import { Coordinator } from './transactions/coordinator.js';
import { PrimaryClient } from './transactions/primary-client.js';
import { Transactions } from './transactions/transactions.js';
import { isUnlookedFor } from './unique/writes.js';

const defaultMaxInFlight = 8192;
/** Minimum interval between refreshes of a map that still works although nodes have a newer one. */
const mapStaleMs = 1000;

/** The parts that `connectClient` creates before the client itself. */
export type ClientParts = {
  readonly bus: Bus;
  readonly inbox: Inbox;
  readonly maps: MapSource;
  readonly routes: RoutingTable;
  readonly clock: Clock;
  readonly random: Random;
};

/** A generator, so that it costs nothing when the cluster's feature level already covers every operation. */
function* askedIn(operations: readonly BatchOperation[]) {
  for (const one of operations) if (one?.op in methods) yield { method: methods[one.op], options: one.options };
}

export class Client extends AdministeredClient implements RingraftClient {
  protected readonly timeoutMs: number;
  private readonly traceparent: TraceSource | undefined;
  private readonly pipeline: OperationPipeline;
  private readonly administration: Administration;
  private readonly replicas: ReplicaReads;
  private readonly reads: Reads;
  private readonly buckets: BucketNames;
  private readonly batches: Batches;
  private readonly scans: BucketScans;
  /** See `snapshotsOf`. */
  readonly snapshots: Snapshots;
  readonly scanReplicas: RingraftClient['scanReplicas'] = (...asked) => this.scans.scanReplicas(...asked);
  readonly find: RingraftClient['find'];
  readonly findCount: RingraftClient['findCount'];
  readonly findRank: RingraftClient['findRank'];
  readonly restoreMany: RingraftClient['restoreMany'];
  readonly takeOverMany: RingraftClient['takeOverMany'];
  /** @internal See `orderedCallsOf`. */
  readonly ordered: OrderedCalls;
  /** @internal See `pagedWritesOf`. */
  readonly paged: PagedWrites;
  /** @internal See `stampedCallsOf`. */
  readonly stamped: StampedCalls;
  private readonly levels: LevelWait;
  private readonly oldValues: OldValues;
  private readonly transactions: Transactions;
  private steps: BoundSteps;
  /** Used by the node in this process to resolve transaction locks. */
  readonly homeDoor: PrimaryClient;
  private readonly ending: Shutdown;

  /** @internal */
  constructor(
    private readonly parts: ClientParts,
    options: ConnectOptions,
  ) {
    super();
    const { bus, inbox, maps, routes, clock, random } = parts;
    this.timeoutMs = options.timeoutMs ?? defaultTimeoutMs;
    const { cluster, door, node, traceparent } = options;
    this.traceparent = traceparent;
    const { timeoutMs } = this;
    const checkOpen = (): void => this.ending.checkOpen();
    this.buckets = new BucketNames({ cluster, maps, routes, clock, timeoutMs, checkOpen });
    const clientId = newClientId(random);
    const newIdentity = (): string => newClientId(random);
    const levels = new LevelWait(parts);
    this.levels = levels;
    this.oldValues = new OldValues({ levels, routes, maxPayloadBytes: () => bus.maxPayloadBytes, newIdentity });
    const seen = new SeenIndexes();
    const presence = new Presence({ bus, clock, routes, home: door?.nodeId });
    this.pipeline = new OperationPipeline({
      ...{ bus, clock, random, routes, clientId, door, node, seen, presence },
      maxInFlight: options.maxInFlight ?? defaultMaxInFlight,
      onMapDoubted: () => this.doubtMap(),
      nearestFor: ({ operation }, route) => this.replicas.nearestFor(operation, route),
      onMapOutdated: () => this.doubtMap(mapStaleMs),
    });
    this.administration = new Administration(options.cluster, inbox, clock, maps, clientId);
    const replicas = new ReplicaReads({
      ...{ bus, clock, routes, clientId, door, seen },
      replySubject: (token) => inbox.subjectOf(token),
      onMapOutdated: () => this.doubtMap(mapStaleMs),
      onMapDoubted: () => this.doubtMap(),
    });
    this.replicas = replicas;
    const lead = (operation: Operation, forMs: number): Promise<OperationResult> =>
      this.submit(operation, forMs, (result) => result);
    this.reads = new Reads({ clock, routes, replicas, lead });
    this.batches = new Batches({
      ...{ clock, bus, timeoutMs, checkOpen, traceparent },
      buckets: this.buckets,
      pipeline: this.pipeline,
      reads: this.reads,
      pending: (operation, forMs, sink, at, isMerging) => this.pending(operation, forMs, sink, at, isMerging),
      lookingFor: (operation, deadlineMs) => this.steps.unique.write(operation, deadlineMs),
    });
    this.paged = new PagedWrites({ bus, routes, buckets: this.buckets, batches: this.batches });
    ({ restoreMany: this.restoreMany, takeOverMany: this.takeOverMany } = copyCalls(this.batches, this.paged));
    this.ordered = new OrderedCalls({ ...parts, batches: this.batches, submit: lead, timeoutMs });
    const submit = levels.onceKnown('transactions', lead);
    this.homeDoor = new PrimaryClient(submit, new Coordinator({ clock, random, routes, submit, newIdentity }));
    const endings = () => this.steps.coordinator.endings;
    this.ending = new Shutdown({ clock, endings, stop: () => this.stop(), bus: options.ownsBus ? bus : undefined });
    const scanParts = { ...parts, levels, buckets: this.buckets, onMapDoubted: () => this.doubtMap() };
    this.snapshots = new Snapshots({ ...scanParts, ask: (...all) => this.administration.scanSnapshot(...all) });
    this.scans = new BucketScans({
      ...scanParts,
      ...{ cluster, timeoutMs, checkOpen, presence, snapshots: this.snapshots },
      batch: (bucket, operations) => this.batch(bucket, operations),
    });
    const { buckets, scans } = this;
    const stepParts = { ...parts, levels, scans, lead, newIdentity, checkOpen };
    this.steps = bindSteps(stepParts);
    this.stamped = { ...parts, buckets, timeoutMs, submit: lead, unique: () => this.steps.unique };
    routes.onNewHistory = () => {
      this.steps = bindSteps(stepParts);
      seen.clear();
      replicas.onNewHistory();
      this.pipeline.onNewHistory();
    };
    this.transactions = new Transactions({ ...parts, levels, buckets, timeoutMs, steps: () => this.steps });
    const finds = new BucketFinds({ buckets, scans, checkOpen, get: (...asked) => this.get(...asked) });
    ({ find: this.find, findCount: this.findCount, findRank: this.findRank } = finds);
    inbox.handleResults((token, message) => {
      if (token.startsWith(replicaToken)) replicas.onMessage(token, message);
      else this.pipeline.onMessage(token, message);
    });
    bus.onConnectionChange((lane, connected) => {
      if (lane === 'client' && connected && !this.ending.isOver) this.pipeline.onConnected();
    });
  }

  protected ask<T>(
    method: Method<T>,
    bucket: string,
    key: Key,
    value: Key,
    options: ReadOptions | WriteOptions,
  ): Promise<T> {
    const known = this.buckets.known(bucket);
    if (known === undefined || wantsNewerMap(this.parts.routes.map, method.kind, options)) {
      return this.askOnceFound(method, bucket, key, value, options);
    }
    return this.askIn(known, method, key, value, options);
  }

  private async askOnceFound<T>(
    method: Method<T>,
    bucket: string,
    key: Key,
    value: Key,
    options: ReadOptions | WriteOptions,
  ): Promise<T> {
    checkedOptions(options, method.options.either);
    await this.levels.untilAllKnow([{ method, options }], this.timeoutMs);
    return this.askIn(await this.buckets.find(bucket), method, key, value, options);
  }

  // Hot path: every single-key operation passes through here, so the common case must not allocate a closure.
  private askIn<T>(
    bucket: MapBucket,
    method: Method<T>,
    key: Key,
    value: Key,
    options: ReadOptions | WriteOptions,
  ): Promise<T> {
    if (this.parts.routes.isLost(bucket)) return this.askOnceFound(method, bucket.name, key, value, options);
    if (bucket.merging !== undefined) return this.merging(bucket, method, key, value, options);
    const wrong = options === noOptions ? undefined : wrongOption(options, method.options.withLeader);
    if (wrong !== undefined || method.isOfLeaderless) {
      return this.refuse(wrong ?? onlyLeaderless(method, bucket), bucket, method, key, value, options);
    }
    if (!method.isRead) {
      if (method.tellsOldValue && !this.oldValues.areKnown) {
        return this.writingOnceKnown(bucket, method, key, value, options);
      }
      return this.writing(bucket, method, key, value, options);
    }
    const asked = optionsIn(bucket, method, options);
    if (isPlain(asked)) return this.reading(bucket, method, key, options, asked);
    const read = this.fromReplicas(bucket, method, key, options, asked);
    // A leaderless bucket accepts `readQuorum` without level `quorum`, and the name may belong to one by now.
    if (asked.readQuorum == null || asked.consistency === 'quorum') return read;
    return read.catch((error: unknown) => this.refuse(error, bucket, method, key, value, options));
  }

  private refuse<T>(
    refusal: unknown,
    bucket: MapBucket,
    method: Method<T>,
    key: Key,
    value: Key,
    options: ReadOptions | WriteOptions,
  ): Promise<T> {
    const mayFitOthers =
      isRingraftError(refusal, 'BAD_REQUEST') && wrongOption(options, method.options.either) === undefined;
    if (!mayFitOthers) return Promise.reject(refusal);
    return this.buckets.refuse(bucket, refusal, (next) => this.askIn(next, method, key, value, options));
  }

  private async writingOnceKnown<T>(
    bucket: MapBucket,
    method: Method<T>,
    key: Key,
    value: Key,
    options: WriteOptions,
  ): Promise<T> {
    await this.oldValues.untilKnown(options.timeoutMs ?? this.timeoutMs);
    if (this.parts.routes.isLost(bucket)) return this.askIn(bucket, method, key, value, options);
    return this.writing(bucket, method, key, value, options);
  }

  private writing<T>(bucket: MapBucket, method: Method<T>, key: Key, value: Key, options: WriteOptions): Promise<T> {
    try {
      const operation = writeOperation(method.kind, bucket.id, key, value, options, method.tellsOldValue);
      return this.submit(placedIn(bucket, operation), options.timeoutMs, method.convert, (error) =>
        this.buckets.again(bucket, error, (next) => this.askIn(next, method, key, value, options)),
      );
    } catch (error) {
      return Promise.reject(error);
    }
  }

  /** `asked` is `options` with the bucket's defaults filled in. */
  private reading<T>(
    bucket: MapBucket,
    method: Method<T>,
    key: Key,
    options: ReadOptions,
    asked: ReadOptions,
  ): Promise<T> {
    try {
      const operation = readOperation(bucket.id, key, asked, method.kind);
      return this.submit(placedIn(bucket, operation), options.timeoutMs, method.convert, (error) =>
        this.buckets.again(bucket, error, (next) => this.askIn(next, method, key, '', options)),
      );
    } catch (error) {
      return Promise.reject(error);
    }
  }

  private async fromReplicas<T>(
    bucket: MapBucket,
    method: Method<T>,
    key: Key,
    options: ReadOptions,
    asked: ReadOptions,
  ): Promise<T> {
    this.ending.checkOpen();
    const operation = placedIn(bucket, readOperation(bucket.id, key, asked, method.kind));
    nameTrace(operation, this.traceparent);
    checkSize(operation, this.parts.bus.maxPayloadBytes);
    const { timeoutMs = this.timeoutMs } = options;
    try {
      return method.convert(await this.reads.read(operation, ringHash(operation.key), asked, timeoutMs));
    } catch (error) {
      return this.buckets.again(bucket, error, (next) => this.askIn(next, method, key, '', options));
    }
  }

  private merging<T>(
    bucket: MapBucket,
    method: Method<T>,
    key: Key,
    value: Key,
    options: ReadOptions | WriteOptions,
  ): Promise<T> {
    try {
      if (options !== noOptions) checkedOptions(options, method.options.leaderless);
      const operation = mergingOperation(method, bucket, this.parts.routes.map.replication, key, value, options);
      const onGone = (error: RingraftError): Promise<T> =>
        this.buckets.again(bucket, error, (next) => this.askIn(next, method, key, value, options));
      return this.submit(operation, options.timeoutMs, method.convert, onGone, true);
    } catch (error) {
      return this.refuse(error, bucket, method, key, value, options);
    }
  }

  private submit<T>(
    operation: Operation,
    timeoutMs: number | undefined,
    convert: (result: OperationResult) => T,
    onGone?: (error: RingraftError) => Promise<T>,
    isMerging = false,
  ): Promise<T> {
    this.ending.checkOpen();
    nameTrace(operation, this.traceparent);
    checkSize(operation, this.parts.bus.maxPayloadBytes, isMerging);
    return new Promise<T>((resolve, reject) => {
      const fail = (error: Error, pending: PendingOperation): void => {
        const end = (last: unknown): void => {
          if (onGone !== undefined && isGone(last)) onGone(last).then(resolve, reject);
          else reject(last);
        };
        if (isUnlookedFor(error) && operation.stamp === undefined)
          this.steps.unique.write(operation, pending.deadlineMs).then(convert).then(resolve, end);
        else end(error);
      };
      const pending = this.pending(operation, timeoutMs, new SingleSink(convert, resolve, fail), 0, isMerging);
      this.steps.unique.submit(pending, this.pipeline);
    });
  }

  private pending(
    operation: Operation,
    timeoutMs: number | undefined,
    sink: OutcomeSink,
    index: number,
    isMerging: boolean,
  ): PendingOperation {
    const time = timeoutMs ?? this.timeoutMs;
    if (!(time > 0))
      throw new RingraftError('BAD_REQUEST', `a time-out is a number of milliseconds above 0, not ${time}`);
    if (operation.maxOldValueBytes > 0) this.oldValues.prepare(operation);
    if (operation.kind >= OperationKind.Purge || operation.lease !== undefined || operation.keepsTtl === true) {
      prepareForLevel(operation, this.parts.routes.map);
    }
    const deadlineMs = this.parts.clock.nowMs() + time;
    return new PendingOperation(operation, ringHash(operation.key), deadlineMs, time, sink, index, isMerging);
  }

  protected async askMany<T>(
    method: Method<T>,
    bucket: string,
    { count, keyAt, valueAt }: ManyKeys,
    options: ReadOptions | WriteOptions,
  ): Promise<Settled<T>[]> {
    await this.levels.untilAllKnow([{ method, options }], this.timeoutMs);
    const { kind, isRead, convert } = method;
    const begin = (found: MapBucket): BatchOf => {
      if (found.merging !== undefined) {
        checkedOptions(options, method.options.leaderless);
        const { replication } = this.parts.routes.map;
        const build = (at: number) => mergingOperation(method, found, replication, keyAt(at), valueAt(at), options);
        return { build, optionsAt: () => options };
      }
      checkedOptions(options, method.options.withLeader);
      const asked = isRead ? optionsIn(found, method, options) : options;
      const build = (at: number): Operation =>
        isRead
          ? readOperation(found.id, keyAt(at), asked, kind)
          : writeOperation(kind, found.id, keyAt(at), valueAt(at), asked);
      return { build, optionsAt: () => asked };
    };
    return this.batches.run(bucket, count, begin, convert);
  }

  protected async askBatch(bucket: string, operations: readonly BatchOperation[]): Promise<Settled<BatchResult>[]> {
    if (operations.some((one) => methods[one?.op]?.tellsOldValue)) await this.oldValues.untilKnown(this.timeoutMs);
    await this.levels.untilAllKnow(askedIn(operations), this.timeoutMs);
    const askedAt = (at: number): BatchOperation => operations[at] as BatchOperation;
    const begin = (found: MapBucket): BatchOf => {
      const { replication } = this.parts.routes.map;
      const optionsAt = (at: number): ReadOptions | WriteOptions => {
        const { op, options = noOptions } = askedAt(at);
        const method = methods[op];
        return method.isRead && found.merging === undefined ? optionsIn(found, method, options) : options;
      };
      const build = (at: number): Operation => {
        const asked = askedAt(at);
        const wrong = wrongBatchOperation(asked, found.merging === undefined ? 'withLeader' : 'leaderless');
        if (wrong !== undefined) throw wrong;
        return operationIn(found, replication, asked, optionsAt(at));
      };
      return { build, optionsAt };
    };
    return this.batches.run(bucket, operations.length, begin, (result, at) => batchResult(askedAt(at).op, result));
  }

  async transact(
    bucket: string,
    request: TransactionRequest,
    options: TransactionOptions = noOptions,
    maxJsonBytes = 0,
    allowed?: TransactionScope,
  ): Promise<TransactionResult> {
    this.ending.checkOpen();
    return this.transactions.run(bucket, request, options, maxJsonBytes, allowed);
  }

  count(bucket: string, options: Omit<ScanOptions, 'keysOnly'> = {}): Promise<number> {
    return this.scans.count(bucket, options);
  }

  scan(bucket: string, options: ScanOptions = {}): AsyncGenerator<ScanItem> {
    return this.scans.scan(bucket, options);
  }

  /** Refreshes the map in the background, one request at a time. It ignores errors: operations will report them. */
  private doubtMap(freshMs = mapFreshMs): void {
    const { maps } = this.parts;
    if (this.ending.isOver || maps.ageMs() < freshMs) return;
    maps.fetch(this.timeoutMs, true).catch(() => {});
  }

  async bucketNamed(name: string): Promise<MapBucket> {
    this.ending.checkOpen();
    return this.buckets.find(name);
  }

  async map(timeoutMs = this.timeoutMs): Promise<ClusterMapAnswer> {
    this.ending.checkOpen();
    return this.parts.maps.fetch(checkedTimeoutMs(timeoutMs));
  }

  protected openAdministration(): Administration {
    this.ending.checkOpen();
    return this.administration;
  }

  get hasSingleServer(): boolean {
    return this.parts.bus.hasSingleServer === true;
  }

  close(): Promise<void> {
    return this.ending.close();
  }

  private stop(): void {
    this.snapshots.open.releaseAll();
    this.pipeline.close();
    this.replicas.close();
    this.parts.inbox.close();
  }
}
