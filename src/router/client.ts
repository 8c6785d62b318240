/**
 * What the direct client and a node's client have in common: the routing layer as the core's transport, scans, and
 * administration. A subclass decides when calls are dispatched.
 */
import { checkedOptions, isRingraftError } from '../base/index.js';
import type { LifetimeFallback, ManyKeys, RingraftClient } from '../client/core/index.js';
import type {
  BatchOperation,
  BatchResult,
  CaptureMode,
  ConnectOptions,
  Method,
  ReadOptions,
  ScanItem,
  ScanOptions,
  Settled,
  Transport,
  WriteOptions,
} from '../protocol/calls/index.js';
import { CallDeadline, checkedTimeoutMs, defaultTimeoutMs } from '../protocol/calls/index.js';
import { type ClusterMap, type ClusterMapAnswer, clusterIdOf, type MapBucket } from '../protocol/wire/index.js';
import { AdministeredClient, type Administration } from './administration/administration.js';
import type { CallReporter } from './call-reporter.js';
import { type BucketNames, minMapRefetchAgeMs } from './cluster-map/bucket-names.js';
import { keepsLifetimes } from './cluster-map/level-gate.js';
import { findLookupError, hadNoEffect } from './cluster-map/map-waits.js';
import type { OrderedCalls } from './ordered-buckets/ordered-calls.js';
import type { StampedCalls } from './ordered-buckets/stamped-calls.js';
import type { OperationPipeline } from './pipeline/operation-pipeline.js';
import type { ReplicaReads } from './reads/replica-reads.js';
import { BucketFinds } from './scans/bucket-finds.js';
import type { BucketScans } from './scans/bucket-scans.js';
import type { Snapshots } from './scans/snapshots.js';
import { Shutdown } from './shutdown.js';
import { createTransactionComponents, type TransactionComponents } from './transactions/components.js';
import { Coordinator } from './transactions/coordinator.js';
import { PrimaryClient } from './transactions/primary-client.js';
import { TransactionCalls } from './transactions/transaction-calls.js';
import { TransactionRunner } from './transactions/transaction-runner.js';
import {
  buildBulkWrites,
  buildKeyCallComponents,
  buildScans,
  buildSenders,
  createTransport,
  listenForResults,
  type RoutingDeps,
  type WiringContext,
} from './wiring.js';
import type { PagedWrites } from './writes/paged-writes.js';

/** Minimum interval between refreshes of a map that still works although nodes have a newer one. */
const outdatedMapRefreshMs = 1000;

export const isBadRequestOutcome = (outcome: Settled<unknown>): boolean =>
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
  private transactionComponents: TransactionComponents;
  /** Used by the node in this process to resolve transaction locks. */
  readonly homeDoor: PrimaryClient;
  private readonly shutdown: Shutdown;
  private readonly reporter: CallReporter | undefined;

  /** @internal A node's client has no `reporter`, because the node's APIs count their requests. */
  constructor(deps: RoutingDeps, options: ConnectOptions, capture: CaptureMode, reporter?: CallReporter) {
    const timeoutMs = options.timeoutMs ?? defaultTimeoutMs;
    super({ timeoutMs, traceparent: options.traceparent, capture, findBulkError: findLookupError });
    const { bus, routes, clock } = deps;
    this.deps = deps;
    this.reporter = reporter;
    this.timeoutMs = timeoutMs;
    const context = this.wiringContextFor(options);
    const { checkOpen, uniqueWrites } = context;
    const senders = buildSenders(context);
    const { buckets, newIdentity } = senders;
    this.buckets = buckets;
    this.writer = senders.writer;
    this.pipeline = senders.pipeline;
    this.administration = senders.administration;
    this.replicaReads = senders.replicaReads;
    const keyPath = buildKeyCallComponents(context, senders);
    const { submitToLeader, router: callOrdering } = keyPath;
    ({
      paged: this.paged,
      ordered: this.ordered,
      restoreMany: this.restoreMany,
      takeOverMany: this.takeOverMany,
    } = buildBulkWrites(context, keyPath, (call) => this.calls.submit(call)));
    this.homeDoor = new PrimaryClient(
      submitToLeader,
      new Coordinator({ clock, routes, submit: submitToLeader, newIdentity }),
    );
    this.shutdown = new Shutdown({
      clock,
      pendingReleases: () => this.transactionComponents.coordinator.pendingLockReleases,
      cancel: () => {
        this.calls.close();
        transactionCalls.close();
      },
      stop: () => this.stop(),
      bus: options.ownsBus ? bus : undefined,
    });
    const { snapshots, scans } = buildScans(context, senders, {
      capture,
      reporter,
      checkOpen: () => this.checkOpen(),
    });
    this.snapshots = snapshots;
    this.scans = scans;
    const stepDeps = { ...deps, scans, submitToLeader, newIdentity, checkOpen };
    this.transactionComponents = createTransactionComponents(stepDeps);
    this.stamped = { ...deps, buckets, timeoutMs, submit: submitToLeader, uniqueWrites };
    routes.onNewHistory = () => {
      this.transactionComponents = createTransactionComponents(stepDeps);
      senders.seenIndexes.clear();
      this.replicaReads.onNewHistory();
      this.pipeline.onNewHistory();
    };
    const components = () => this.transactionComponents;
    const transactionRunner = new TransactionRunner({ ...deps, buckets, callOrdering, components });
    const transactionCalls = new TransactionCalls({ clock, transactionRunner, callOrdering });
    this.transport = createTransport(deps, keyPath, transactionCalls);
    const get: RingraftClient['get'] = (...args) => this.get(...args);
    const finds = new BucketFinds({ buckets, scans, checkOpen: () => this.checkOpen(), get, reporter });
    this.find = finds.find;
    this.findCount = reporter?.counting(finds.findCount) ?? finds.findCount;
    this.findRank = reporter?.counting(finds.findRank) ?? finds.findRank;
    listenForResults(context, senders);
  }

  private wiringContextFor(options: ConnectOptions): WiringContext {
    return {
      deps: this.deps,
      options,
      timeoutMs: this.timeoutMs,
      checkOpen: () => this.shutdown.checkOpen(),
      isClosed: () => this.shutdown.isClosed,
      onMapDoubted: () => this.refreshMapInBackground(),
      onMapOutdated: () => this.refreshMapInBackground(outdatedMapRefreshMs),
      uniqueWrites: () => this.transactionComponents.uniqueWrites,
    };
  }

  /** @internal The id of the cluster whose map the client routes by. */
  get clusterId(): string | undefined {
    return clusterIdOf(this.deps.routes.map);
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
    const startedMs = this.deps.clock.nowMs();
    const outcomes = await super.askMany(method, bucket, keys, options);
    if (!outcomes.every(isBadRequestOutcome)) return outcomes;
    const { remainingMs } = new CallDeadline(this.deps.clock, options?.timeoutMs || this.timeoutMs, startedMs);
    const { merging } = await this.buckets.find(bucket, undefined, remainingMs);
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
    if (outcomes.every(isBadRequestOutcome)) await this.buckets.find(bucket);
    return outcomes;
  }

  count(bucket: string, options: Omit<ScanOptions, 'keysOnly'> = {}): Promise<number> {
    return this.scans.count(bucket, options);
  }

  scan(bucket: string, options: ScanOptions = {}): AsyncGenerator<ScanItem> {
    return this.scans.scan(bucket, options);
  }

  /** Refreshes the map in the background, one request at a time. It ignores errors: operations will report them. */
  private refreshMapInBackground(freshMs = minMapRefetchAgeMs): void {
    const { maps } = this.deps;
    if (this.shutdown.isClosed || maps.ageMs() < freshMs) return;
    maps.fetch(this.timeoutMs, true).catch(() => {});
  }

  async bucketNamed(name: string): Promise<MapBucket> {
    this.checkOpen();
    return this.buckets.find(name);
  }

  /** @internal */
  protected override lifetimeFallback(name: string): Promise<LifetimeFallback> | undefined {
    const { routes, clock } = this.deps;
    if (keepsLifetimes(routes.map)) return undefined;
    return this.bucketNamed(name).then(({ ttlMs, ordered, merging }) => ({
      bucketTtlMs: ttlMs,
      isOrdered: ordered === true,
      canKeepTtl: merging === undefined,
      wallMs: () => clock.wallMs(),
    }));
  }

  async map(timeoutMs = this.timeoutMs): Promise<ClusterMapAnswer> {
    this.checkOpen();
    return this.deps.maps.fetch(checkedTimeoutMs(timeoutMs));
  }

  /** @internal */
  isConnected(): boolean {
    return this.deps.bus.isConnected('client');
  }

  /** @internal See the function `latestMap`. */
  async latestMap(suffices = (_nodeMap: ClusterMap) => true, timeoutMs = this.timeoutMs): Promise<ClusterMap> {
    this.checkOpen();
    return this.buckets.latestMap(suffices, checkedTimeoutMs(timeoutMs));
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
    this.reporter?.close();
    this.snapshots.open.releaseAll();
    this.pipeline.close();
    this.replicaReads.close();
    this.deps.inbox.close();
    this.deps.clock.close();
  }
}
