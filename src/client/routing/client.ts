/**
 * What the direct client and a node's client have in common: the routing layer as the core's transport, scans, and
 * administration. A subclass decides when calls are dispatched.
 */
import { checkedOptions, isRingraftError, type Random, systemClock } from '../../base/index.js';
import type { Bus, Inbox } from '../../protocol/transport/index.js';
import { type ClusterMapAnswer, type MapBucket, writerOfClient } from '../../protocol/wire/index.js';
import type {
  BatchOperation,
  BatchResult,
  Capture,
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
import { AdministeredClient } from './administered-client.js';
import { Administration } from './administration.js';
import { BucketFinds } from './bucket-finds.js';
import { BucketNames, mapFreshMs } from './bucket-names.js';
import { BucketScans } from './bucket-scans.js';
import { BulkOperations } from './bulk-operations.js';
import { CallOrdering } from './call-order.js';
import { newClientId } from './client-id.js';
import { copyCalls } from './copy-calls.js';
import { LevelWait } from './feature-gates.js';
import { KeyBatch } from './key-batch.js';
import { KeyRouter } from './key-router.js';
import { LinkBacklog } from './link-backlog.js';
import type { MapSource } from './map-source.js';
import { hadNoEffect, lookupErrorIn, MapWaits } from './map-waits.js';
import { OldValues } from './old-values.js';
import { OperationPipeline } from './operation-pipeline.js';
import { OrderedCalls } from './ordered-calls.js';
import { PagedWrites } from './paged-writes.js';
import { Presence } from './presence.js';
import { Reads } from './reads.js';
import { ReplicaReads, replicaToken } from './replica-reads.js';
import type { RoutingTable } from './routing-table.js';
import { SeenIndexes } from './seen-indexes.js';
import { Shutdown } from './shutdown.js';
import { Snapshots } from './snapshots.js';
import type { StampedCalls } from './stamped-calls.js';
import { Submitter } from './submitter.js';
import { type BoundSteps, bindSteps } from './transactions/bound-steps.js';
import { Coordinator } from './transactions/coordinator.js';
import { PrimaryClient } from './transactions/primary-client.js';
import { TransactionCalls } from './transactions/transaction-calls.js';
import { Transactions } from './transactions/transactions.js';

/** Minimum interval between refreshes of a map that still works although nodes have a newer one. */
const mapStaleMs = 1000;

/** What `connectRouting` creates before the client itself. */
export type RoutingDeps = {
  readonly bus: Bus;
  readonly inbox: Inbox;
  readonly maps: MapSource;
  readonly routes: RoutingTable;
  readonly clock: ClosableClock;
  readonly random: Random;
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
  private readonly replicas: ReplicaReads;
  private readonly buckets: BucketNames;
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
  private steps: BoundSteps;
  /** Used by the node in this process to resolve transaction locks. */
  readonly homeDoor: PrimaryClient;
  private readonly ending: Shutdown;

  /** @internal */
  constructor(deps: RoutingDeps, options: ConnectOptions, capture: Capture) {
    const { cluster, door, node, traceparent } = options;
    const timeoutMs = options.timeoutMs ?? defaultTimeoutMs;
    super({ timeoutMs, traceparent, capture, bulkErrorIn: lookupErrorIn });
    const { bus, inbox, maps, routes, clock, random } = deps;
    this.deps = deps;
    this.timeoutMs = timeoutMs;
    const checkOpen = (): void => this.ending.checkOpen();
    this.buckets = new BucketNames({ cluster, maps, routes, clock, timeoutMs, checkOpen });
    const clientId = newClientId(random);
    this.writer = writerOfClient(clientId);
    const newIdentity = (): string => newClientId(random);
    const levels = new LevelWait(deps);
    const oldValues = new OldValues({ routes, maxPayloadBytes: () => bus.maxPayloadBytes, newIdentity });
    const seen = new SeenIndexes();
    const presence = new Presence({ bus, clock, routes, home: door?.nodeId });
    const backlog = new LinkBacklog(bus, clock);
    this.pipeline = new OperationPipeline({
      ...deps,
      // It cancels its own timers, so the hot path need not track them.
      clock: options.clock ?? systemClock,
      clientId,
      door,
      node,
      seen,
      presence,
      backlog,
      onMapDoubted: () => this.doubtMap(),
      nearestFor: ({ operation }, route) => this.replicas.nearestFor(operation, route),
      onMapOutdated: () => this.doubtMap(mapStaleMs),
    });
    this.administration = new Administration(options.cluster, inbox, clock, maps, clientId);
    const replicas = new ReplicaReads({
      ...deps,
      clientId,
      door,
      seen,
      backlog,
      replySubject: (token) => inbox.subjectOf(token),
      onMapOutdated: () => this.doubtMap(mapStaleMs),
      onMapDoubted: () => this.doubtMap(),
    });
    this.replicas = replicas;
    const { buckets, pipeline } = this;
    const unique = () => this.steps.unique;
    const submitter = new Submitter({ ...deps, pipeline, oldValues, traceparent, unique, checkOpen });
    const lead = submitter.submit;
    const reads = new Reads({ clock, routes, replicas, lead });
    const waits = new MapWaits({ ...deps, buckets, levels, timeoutMs, isClosed: () => this.ending.isOver });
    const order = new CallOrdering(routes, lead, this.writer);
    const router = new KeyRouter({ ...deps, order, waits, pipeline, submitter, reads, unique, checkOpen });
    const bulk = new BulkOperations({
      buckets,
      timeoutMs,
      traceparent,
      checkOpen,
      submit: (call) => this.calls.submit(call),
    });
    this.paged = new PagedWrites({ bus, routes, buckets, bulk });
    ({ restoreMany: this.restoreMany, takeOverMany: this.takeOverMany } = copyCalls(bulk, this.paged));
    this.ordered = new OrderedCalls({ ...deps, bulk, submit: lead, timeoutMs });
    const submit = levels.onceKnown('transactions', lead);
    this.homeDoor = new PrimaryClient(submit, new Coordinator({ clock, random, routes, submit, newIdentity }));
    const endings = () => this.steps.coordinator.endings;
    const cancel = (): void => {
      this.calls.close();
      transactionCalls.close();
    };
    this.ending = new Shutdown({
      clock,
      endings,
      cancel,
      stop: () => this.stop(),
      bus: options.ownsBus ? bus : undefined,
    });
    const scanParts = { ...deps, levels, buckets: this.buckets, onMapDoubted: () => this.doubtMap() };
    this.snapshots = new Snapshots({ ...scanParts, ask: (...all) => this.administration.scanSnapshot(...all) });
    this.scans = new BucketScans({
      capture,
      backlog,
      ...scanParts,
      cluster,
      timeoutMs,
      presence,
      snapshots: this.snapshots,
      checkOpen: () => this.checkOpen(),
      batch: (bucket, operations) => this.batch(bucket, operations),
    });
    const { scans } = this;
    const stepParts = { ...deps, levels, scans, lead, newIdentity, checkOpen };
    this.steps = bindSteps(stepParts);
    this.stamped = { ...deps, buckets, timeoutMs, submit: lead, unique };
    routes.onNewHistory = () => {
      this.steps = bindSteps(stepParts);
      seen.clear();
      replicas.onNewHistory();
      this.pipeline.onNewHistory();
    };
    const transactions = new Transactions({ ...deps, levels, buckets, order, steps: () => this.steps });
    const transactionCalls = new TransactionCalls({ clock, transactions, order });
    this.transport = {
      send: (call) => router.send(call),
      sendInOrder: (calls) => new KeyBatch({ clock, router, waits, pipeline, submitter, order }, calls).startRound(),
      transact: (calls) => transactionCalls.run(calls),
      flush: () => pipeline.untilSent().then(() => bus.flush('client')),
      isConnected: () => bus.isConnected('client'),
    };
    const finds = new BucketFinds({
      buckets,
      scans,
      checkOpen: () => this.checkOpen(),
      get: (...asked) => this.get(...asked),
    });
    ({ find: this.find, findCount: this.findCount, findRank: this.findRank } = finds);
    inbox.handleResults((token, message) => {
      if (token.startsWith(replicaToken)) replicas.onMessage(token, message);
      else this.pipeline.onMessage(token, message);
    });
    bus.onConnectionChange((lane, connected) => {
      if (lane === 'client' && connected && !this.ending.isOver) this.pipeline.onConnected();
    });
  }

  /** @internal The `max_payload` of the NATS server. */
  get maxPayloadBytes(): number {
    return this.deps.bus.maxPayloadBytes;
  }

  /** @internal */
  protected override checkOpen(): void {
    super.checkOpen();
    this.ending.checkOpen();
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
  private doubtMap(freshMs = mapFreshMs): void {
    const { maps } = this.deps;
    if (this.ending.isOver || maps.ageMs() < freshMs) return;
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
    return this.ending.close();
  }

  private stop(): void {
    this.snapshots.open.releaseAll();
    this.pipeline.close();
    this.replicas.close();
    this.deps.inbox.close();
    this.deps.clock.close();
  }
}
