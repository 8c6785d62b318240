/**
 * What the direct client and a node's client have in common: the routing layer as the core's transport, scans, and
 * administration. A subclass decides when calls are dispatched.
 */
import { checkedOptions, isRingraftError, systemClock } from '../../base/index.js';
import type { BusRuntime, Inbox } from '../../protocol/transport/index.js';
import { type ClusterMapAnswer, type MapBucket, writerIdOfClient } from '../../protocol/wire/index.js';
import type {
  BatchOperation,
  BatchResult,
  CaptureMode,
  ConnectOptions,
  ManyKeys,
  Method,
  ReadOptions,
  RingraftClient,
  ScanItem,
  ScanOptions,
  Settled,
  Transport,
  WriteOptions,
} from '../core/index.js';
import { type ClosableClock, checkedTimeoutMs, defaultTimeoutMs } from '../core/index.js';
import { AdministeredClient, Administration } from './administration/administration.js';
import { CallOrdering } from './call-order.js';
import { BucketNames, mapFreshMs } from './cluster-map/bucket-names.js';
import { LevelWait } from './cluster-map/feature-gates.js';
import type { MapSource } from './cluster-map/map-source.js';
import { findLookupError, hadNoEffect, MapWaits } from './cluster-map/map-waits.js';
import type { RoutingTable } from './cluster-map/routing-table.js';
import { DirectKeyBatch } from './key-batch.js';
import { KeyRouter } from './key-router.js';
import { LinkBacklog } from './links/link-backlog.js';
import { NodeReachability } from './links/node-reachability.js';
import { OrderedCalls } from './ordered-buckets/ordered-calls.js';
import type { StampedCalls } from './ordered-buckets/stamped-calls.js';
import { OperationPipeline } from './pipeline/operation-pipeline.js';
import { newClientId } from './pipeline/sequence-window.js';
import { ReadRouter } from './reads/read-router.js';
import { ReplicaReads, replicaTokenPrefix } from './reads/replica-reads.js';
import { SeenIndexes } from './reads/seen-indexes.js';
import { BucketFinds } from './scans/bucket-finds.js';
import { BucketScans } from './scans/bucket-scans.js';
import { Snapshots } from './scans/snapshots.js';
import { Shutdown } from './shutdown.js';
import { Submitter } from './submitter.js';
import { createTransactionComponents, type TransactionComponents } from './transactions/components.js';
import { Coordinator } from './transactions/coordinator.js';
import { PrimaryClient } from './transactions/primary-client.js';
import { TransactionCalls } from './transactions/transaction-calls.js';
import { TransactionRunner } from './transactions/transaction-runner.js';
import { BulkOperations } from './writes/bulk-operations.js';
import { OldValueWrites } from './writes/old-value-writes.js';
import { createRestoreMethods, PagedWrites } from './writes/paged-writes.js';

/** Minimum interval between refreshes of a map that still works although nodes have a newer one. */
const mapStaleMs = 1000;

/** What `connectRouting` creates before the client itself. */
export type RoutingDeps = Pick<BusRuntime, 'bus' | 'random'> & {
  readonly inbox: Inbox;
  readonly maps: MapSource;
  readonly routes: RoutingTable;
  readonly clock: ClosableClock;
};

const isInvalid = (outcome: Settled<unknown>): boolean =>
  hadNoEffect(outcome) && isRingraftError(outcome.error, 'BAD_REQUEST');

export abstract class RoutingClient extends AdministeredClient implements RingraftClient {
  protected readonly timeoutMs: number;
  /** @internal */
  protected readonly transport: Transport;
  /** @internal */
  protected readonly deps: RoutingDeps;
  /** @internal The writer of this client's own calls. */
  protected readonly writer: number;
  /** @internal */
  protected readonly pipeline: OperationPipeline;
  private readonly administration: Administration;
  private readonly replicaReads: ReplicaReads;
  private readonly buckets: BucketNames;
  private readonly scans: BucketScans;
  /** See `snapshotsOf`. */
  readonly snapshots: Snapshots;
  readonly scanReplicas: RingraftClient['scanReplicas'] = (...args) => this.scans.scanReplicas(...args);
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
  private transactionSteps: TransactionComponents;
  /** Used by the node in this process to resolve transaction locks. */
  readonly homeDoor: PrimaryClient;
  private readonly shutdown: Shutdown;

  /** @internal */
  constructor(deps: RoutingDeps, options: ConnectOptions, capture: CaptureMode) {
    const { cluster, door: localChannel, node, traceparent } = options;
    const timeoutMs = options.timeoutMs ?? defaultTimeoutMs;
    super({ timeoutMs, traceparent, capture, findBulkError: findLookupError });
    const { bus, inbox, maps, routes, clock, random } = deps;
    this.deps = deps;
    this.timeoutMs = timeoutMs;
    const checkOpen = (): void => this.shutdown.checkOpen();
    this.buckets = new BucketNames({ cluster, maps, routes, clock, timeoutMs, checkOpen });
    const clientId = newClientId(random);
    this.writer = writerIdOfClient(clientId);
    const newIdentity = (): string => newClientId(random);
    const levels = new LevelWait(deps);
    const oldValues = new OldValueWrites({ routes, maxPayloadBytes: () => bus.maxPayloadBytes, newIdentity });
    const seenIndexes = new SeenIndexes();
    const reachability = new NodeReachability({ bus, clock, routes, localNodeId: localChannel?.nodeId });
    const backlog = new LinkBacklog(bus, clock);
    this.pipeline = new OperationPipeline({
      ...deps,
      // It cancels its own timers, so the hot path need not track them.
      clock: options.clock ?? systemClock,
      clientId,
      localChannel,
      node,
      seenIndexes,
      reachability,
      backlog,
      onMapDoubted: () => this.refreshMapInBackground(),
      nearestFor: ({ operation }, route) => this.replicaReads.nearestFor(operation, route),
      onMapOutdated: () => this.refreshMapInBackground(mapStaleMs),
    });
    this.administration = new Administration(options.cluster, inbox, clock, maps, clientId);
    const replicaReads = new ReplicaReads({
      ...deps,
      clientId,
      localChannel,
      seenIndexes,
      backlog,
      replySubject: (token) => inbox.subjectOf(token),
      onMapOutdated: () => this.refreshMapInBackground(mapStaleMs),
      onMapDoubted: () => this.refreshMapInBackground(),
    });
    this.replicaReads = replicaReads;
    const { buckets, pipeline } = this;
    const uniqueWrites = () => this.transactionSteps.uniqueWrites;
    const submitter = new Submitter({ ...deps, pipeline, oldValues, traceparent, uniqueWrites, checkOpen });
    const submitToLeader = submitter.submit;
    const reads = new ReadRouter({ clock, routes, replicaReads, submitToLeader });
    const mapWaits = new MapWaits({ ...deps, buckets, levels, timeoutMs, isClosed: () => this.shutdown.isClosed });
    const callOrdering = new CallOrdering(routes, submitToLeader, this.writer);
    const router = new KeyRouter({
      ...deps,
      callOrdering,
      mapWaits,
      pipeline,
      submitter,
      reads,
      uniqueWrites,
      checkOpen,
    });
    const bulkOperations = new BulkOperations({
      buckets,
      timeoutMs,
      traceparent,
      checkOpen,
      submit: (call) => this.calls.submit(call),
    });
    this.paged = new PagedWrites({ bus, routes, buckets, bulkOperations });
    ({ restoreMany: this.restoreMany, takeOverMany: this.takeOverMany } = createRestoreMethods(
      bulkOperations,
      this.paged,
    ));
    this.ordered = new OrderedCalls({ ...deps, bulkOperations, submit: submitToLeader, timeoutMs });
    const submit = levels.onceKnown('transactions', submitToLeader);
    this.homeDoor = new PrimaryClient(submit, new Coordinator({ clock, random, routes, submit, newIdentity }));
    const pendingReleases = () => this.transactionSteps.coordinator.pendingReleases;
    const cancel = (): void => {
      this.calls.close();
      transactionCalls.close();
    };
    this.shutdown = new Shutdown({
      clock,
      pendingReleases,
      cancel,
      stop: () => this.stop(),
      bus: options.ownsBus ? bus : undefined,
    });
    const scanDeps = { ...deps, levels, buckets: this.buckets, onMapDoubted: () => this.refreshMapInBackground() };
    this.snapshots = new Snapshots({ ...scanDeps, ask: (...args) => this.administration.scanSnapshot(...args) });
    this.scans = new BucketScans({
      capture,
      backlog,
      ...scanDeps,
      cluster,
      timeoutMs,
      reachability,
      snapshots: this.snapshots,
      checkOpen: () => this.checkOpen(),
      batch: (bucket, operations) => this.batch(bucket, operations),
    });
    const { scans } = this;
    const stepDeps = { ...deps, levels, scans, submitToLeader, newIdentity, checkOpen };
    this.transactionSteps = createTransactionComponents(stepDeps);
    this.stamped = { ...deps, buckets, timeoutMs, submit: submitToLeader, uniqueWrites };
    routes.onNewHistory = () => {
      this.transactionSteps = createTransactionComponents(stepDeps);
      seenIndexes.clear();
      replicaReads.onNewHistory();
      this.pipeline.onNewHistory();
    };
    const transactions = new TransactionRunner({
      ...deps,
      levels,
      buckets,
      callOrdering,
      components: () => this.transactionSteps,
    });
    const transactionCalls = new TransactionCalls({ clock, transactions, callOrdering });
    this.transport = {
      send: (call) => router.send(call),
      sendInOrder: (calls) =>
        new DirectKeyBatch({ clock, router, mapWaits, pipeline, submitter, callOrdering }, calls).startRound(),
      transact: (calls) => transactionCalls.run(calls),
      flush: () => pipeline.waitUntilSent().then(() => bus.flush('client')),
      isConnected: () => bus.isConnected('client'),
    };
    const finds = new BucketFinds({
      buckets,
      scans,
      checkOpen: () => this.checkOpen(),
      get: (...args) => this.get(...args),
    });
    ({ find: this.find, findCount: this.findCount, findRank: this.findRank } = finds);
    inbox.handleResults((token, message) => {
      if (token.startsWith(replicaTokenPrefix)) replicaReads.onMessage(token, message);
      else this.pipeline.onMessage(token, message);
    });
    bus.onConnectionChange((lane, connected) => {
      if (lane === 'client' && connected && !this.shutdown.isClosed) this.pipeline.onConnected();
    });
  }

  /** @internal The `max_payload` of the NATS server. */
  get maxPayloadBytes(): number {
    return this.deps.bus.maxPayloadBytes;
  }

  /** @internal */
  protected override checkOpen(): void {
    super.checkOpen();
    this.shutdown.checkOpen();
  }

  /** Rejects as a whole if the options are for the other kind of bucket. */
  protected override async askMany<T>(
    method: Method<T>,
    bucket: string,
    keys: ManyKeys,
    options: ReadOptions & WriteOptions,
  ): Promise<Settled<T>[]> {
    this.checkOpen();
    const outcomes = await super.askMany(method, bucket, keys, options);
    if (!outcomes.every(isInvalid)) return outcomes;
    const { merging } = await this.buckets.find(bucket);
    checkedOptions(options, merging === undefined ? method.options.withLeader : method.options.leaderless);
    return outcomes;
  }

  /** Rejects as a whole if the bucket does not exist, even without a valid operation. */
  protected override async askBatch(
    bucket: string,
    operations: readonly BatchOperation[],
  ): Promise<Settled<BatchResult>[]> {
    this.checkOpen();
    const outcomes = await super.askBatch(bucket, operations);
    if (outcomes.every(isInvalid)) await this.buckets.find(bucket);
    return outcomes;
  }

  count(bucket: string, options: Omit<ScanOptions, 'keysOnly'> = {}): Promise<number> {
    return this.scans.count(bucket, options);
  }

  scan(bucket: string, options: ScanOptions = {}): AsyncGenerator<ScanItem> {
    return this.scans.scan(bucket, options);
  }

  /** Refreshes the map in the background, one request at a time. It ignores errors: operations will report them. */
  private refreshMapInBackground(freshMs = mapFreshMs): void {
    const { maps } = this.deps;
    if (this.shutdown.isClosed || maps.ageMs() < freshMs) return;
    maps.fetch(this.timeoutMs, true).catch(() => {});
  }

  async bucketNamed(name: string): Promise<MapBucket> {
    this.checkOpen();
    return this.buckets.find(name);
  }

  async map(timeoutMs = this.timeoutMs): Promise<ClusterMapAnswer> {
    this.checkOpen();
    return this.deps.maps.fetch(checkedTimeoutMs(timeoutMs));
  }

  protected openAdministration(): Administration {
    this.checkOpen();
    return this.administration;
  }

  get hasSingleServer(): boolean {
    return this.deps.bus.hasSingleServer === true;
  }

  close(): Promise<void> {
    return this.shutdown.close();
  }

  private stop(): void {
    this.snapshots.open.releaseAll();
    this.pipeline.close();
    this.replicaReads.close();
    this.deps.inbox.close();
    this.deps.clock.close();
  }
}
