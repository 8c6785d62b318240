/**
 * Takes calls to the nodes that hold their keys. It is the transport of a direct client, and each node has one to serve
 * its APIs. The calls that it makes itself, such as `get`, start at once on a node, and pass the scheduler in a client.
 */
import { checkedOptions, emptyBytes } from '../base/index.js';
import {
  type Admin,
  type Call,
  CallDeadline,
  Caller,
  type CallSettings,
  type CallSink,
  type CaptureMode,
  type ClientTransport,
  type ClusterMaps,
  type ConnectOptions,
  checkedTimeoutMs,
  defaultTimeoutMs,
  dispatchTo,
  type KeyAccess,
  type KeyCall,
  type Keys,
  type LifetimeFallback,
  methods,
  noOptions,
  type Ranges,
  type Settled,
  type SharedByBulk,
  type TransactionCall,
  toBytes,
} from '../protocol/calls/index.js';
import { clusterIdOf, featureLevelOf } from '../protocol/wire/index.js';
import type { CallReporter } from './call-reporter.js';
import { minMapRefetchAgeMs } from './cluster-map/bucket-names.js';
import { keepsLifetimes } from './cluster-map/level-gate.js';
import { findLookupError, isBadRequestOutcome } from './cluster-map/map-waits.js';
import { ForwardedCalls } from './forwarded-calls.js';
import { DirectKeyBatch } from './key-batch.js';
import type { OrderedCalls } from './ordered-buckets/ordered-calls.js';
import type { StampedCalls } from './ordered-buckets/stamped-calls.js';
import { BucketFinds } from './scans/bucket-finds.js';
import type { BucketScans } from './scans/bucket-scans.js';
import type { Snapshots } from './scans/snapshots.js';
import { Shutdown } from './shutdown.js';
import { createTransactionComponents, type TransactionComponents } from './transactions/components.js';
import { Coordinator } from './transactions/coordinator.js';
import { PrimaryClient } from './transactions/primary-client.js';
import { chainShardOf } from './transactions/steps.js';
import { TransactionCalls } from './transactions/transaction-calls.js';
import { TransactionRunner } from './transactions/transaction-runner.js';
import {
  buildBulkWrites,
  buildKeyCallComponents,
  buildScans,
  buildSenders,
  type KeyCallComponents,
  listenForResults,
  type RoutingDeps,
  type Senders,
  type WiringContext,
} from './wiring.js';
import type { PagedWrites, Restores } from './writes/paged-writes.js';

/** Minimum interval between refreshes of a map that still works although nodes have a newer one. */
const outdatedMapRefreshMs = 1000;

/** What a program's client gives its router. A node gives nothing: it copies no arguments, and its APIs count requests. */
type ClientHooks = {
  readonly capture: CaptureMode;
  readonly reporter: CallReporter;
  /** It is a function because the client is built after its router. */
  readonly intake: () => CallSink & { checkOpen(): void };
};

type MembersOf<Class> = Pick<Class, keyof Class>;

/** What a router offers to the code that holds it. Plain objects can stand in for each part. */
export type RouterParts = Keys &
  Ranges &
  ClusterMaps &
  Restores &
  Pick<BucketScans, 'scanReplicas'> & {
    readonly admin: Admin;
    readonly forwarded: MembersOf<ForwardedCalls>;
    readonly ordered: MembersOf<OrderedCalls>;
    readonly paged: MembersOf<PagedWrites>;
    readonly stamped: StampedCalls;
    readonly snapshots: Pick<Snapshots, 'take' | 'named'>;
    /** Whether it has operations for a shard whose leader it cannot find. */
    readonly waitsForLeader: boolean;
    /** The level in its map, which may be newer or older than the node's own. */
    readonly featureLevel: number;
  };

export class Router implements ClientTransport, RouterParts {
  readonly admin: Admin;
  readonly forwarded: ForwardedCalls;
  readonly scans: BucketScans;
  readonly ordered: OrderedCalls;
  readonly paged: PagedWrites;
  readonly stamped: StampedCalls;
  readonly snapshots: Snapshots;
  /** The node in this process resolves transaction locks with it. */
  readonly primaryClient: PrimaryClient;
  readonly find: Ranges['find'];
  readonly findCount: Ranges['findCount'];
  readonly findRank: Ranges['findRank'];
  readonly restoreMany: Restores['restoreMany'];
  readonly takeOverMany: Restores['takeOverMany'];
  readonly settings: CallSettings;
  readonly findBulkError = findLookupError;
  readonly hasUnsentWrites = false;
  private readonly caller: Caller;
  private readonly senders: Senders;
  private readonly keyPath: KeyCallComponents;
  private readonly transactionCalls: TransactionCalls;
  private transactionComponents: TransactionComponents;
  private readonly shutdown: Shutdown;

  constructor(
    private readonly deps: RoutingDeps,
    options: ConnectOptions,
    private readonly client?: ClientHooks,
  ) {
    const { bus, routes, clock } = deps;
    const { capture = 'nothing', reporter } = client ?? {};
    const timeoutMs = options.timeoutMs ?? defaultTimeoutMs;
    this.settings = { timeoutMs, traceparent: options.traceparent, capture };
    const submit = (call: Call): void => this.submit(call);
    this.caller = new Caller(this.settings, { submit });
    const context = this.wiringContextFor(options);
    const { checkOpen, checkAccepting, uniqueWrites } = context;
    const senders = buildSenders(context);
    const { buckets, newIdentity } = senders;
    this.senders = senders;
    this.admin = senders.admin;
    this.keyPath = buildKeyCallComponents(context, senders);
    const { submitToLeader, keyCalls: callOrdering } = this.keyPath;
    ({
      paged: this.paged,
      ordered: this.ordered,
      restoreMany: this.restoreMany,
      takeOverMany: this.takeOverMany,
    } = buildBulkWrites(context, this.keyPath, submit));
    this.primaryClient = new PrimaryClient(
      submitToLeader,
      new Coordinator({ clock, routes, submit: submitToLeader, newIdentity }),
    );
    this.shutdown = new Shutdown({
      clock,
      pendingReleases: () => this.transactionComponents.coordinator.pendingLockReleases,
      cancel: () => this.transactionCalls.close(),
      stop: () => this.stop(),
      bus: options.ownsBus ? bus : undefined,
    });
    const { snapshots, scans } = buildScans(context, senders, { capture, reporter });
    this.snapshots = snapshots;
    this.scans = scans;
    const stepDeps = { ...deps, scans, submitToLeader, newIdentity, checkOpen };
    this.transactionComponents = createTransactionComponents(stepDeps);
    this.stamped = { ...deps, buckets, timeoutMs, submit: submitToLeader, uniqueWrites };
    routes.onNewHistory = () => {
      this.transactionComponents = createTransactionComponents(stepDeps);
      senders.seenIndexes.clear();
      senders.replicaReads.onNewHistory();
      senders.pipeline.onNewHistory();
    };
    const components = () => this.transactionComponents;
    const transactionRunner = new TransactionRunner({ ...deps, buckets, callOrdering, components });
    this.transactionCalls = new TransactionCalls({ clock, transactionRunner, callOrdering });
    this.forwarded = new ForwardedCalls({ transport: this, clock, timeoutMs, buckets, checkOpen });
    const finds = new BucketFinds({ buckets, scans, checkOpen: checkAccepting, get: this.get, reporter });
    this.find = finds.find;
    this.findCount = reporter?.counting(finds.findCount) ?? finds.findCount;
    this.findRank = reporter?.counting(finds.findRank) ?? finds.findRank;
    listenForResults(context, senders);
  }

  send(call: KeyCall): void {
    this.keyPath.keyCalls.send(call);
  }

  sendInOrder(calls: readonly KeyCall[]): void {
    const { keyCalls, mapWaits, pipeline } = this.keyPath;
    new DirectKeyBatch({ clock: this.deps.clock, keyCalls, mapWaits, pipeline }, calls).startRound();
  }

  sendTransactions(calls: readonly TransactionCall[]): void {
    this.transactionCalls.run(calls);
  }

  shardLabelOf(bucket: string, key: Buffer): number | undefined {
    return chainShardOf(this.deps.routes, bucket, key);
  }

  async isOrdered({ bucket }: KeyAccess): Promise<boolean> {
    return Boolean(this.deps.routes.bucket(bucket)?.ordered);
  }

  flush(): Promise<void> {
    return this.senders.pipeline.waitUntilSent().then(() => this.deps.bus.flush('client'));
  }

  isConnected(): boolean {
    return this.deps.bus.isConnected('client');
  }

  lifetimeFallback(name: string): Promise<LifetimeFallback> | undefined {
    const { routes, clock } = this.deps;
    if (keepsLifetimes(routes.map)) return undefined;
    return this.bucketNamed(name).then(({ ttlMs, ordered, merging }) => ({
      bucketTtlMs: ttlMs,
      isOrdered: ordered === true,
      canKeepTtl: merging === undefined,
      wallMs: () => clock.wallMs(),
    }));
  }

  async checkBulk<T>(bucket: string, pending: Promise<Settled<T>[]>, shared?: SharedByBulk): Promise<Settled<T>[]> {
    const { clock } = this.deps;
    const startedMs = clock.nowMs();
    const outcomes = await pending;
    if (!outcomes.every(isBadRequestOutcome)) return outcomes;
    const { remainingMs } = new CallDeadline(clock, shared?.options.timeoutMs || this.settings.timeoutMs, startedMs);
    const { merging } = await this.senders.buckets.find(bucket, undefined, shared && remainingMs);
    if (shared !== undefined)
      checkedOptions(shared.options, shared.method.options[merging === undefined ? 'withLeader' : 'leaderless']);
    return outcomes;
  }

  readonly get: Keys['get'] = (bucket, key, options = noOptions) =>
    this.caller.ask(methods.get, bucket, key, '', options);

  readonly exists: Keys['exists'] = (bucket, key, options = noOptions) =>
    this.caller.ask(methods.exists, bucket, key, '', options);

  readonly put: Keys['put'] = (bucket, key, value, options = noOptions) =>
    this.caller.ask(methods.put, bucket, key, value, options);

  readonly delete: Keys['delete'] = (bucket, key, options = noOptions) =>
    this.caller.ask(methods.delete, bucket, key, '', options);

  readonly history: Keys['history'] = (bucket, key, options = noOptions) => this.caller.history(bucket, key, options);

  readonly transact: Keys['transact'] = (bucket, request, options = noOptions) =>
    this.caller.transact(bucket, request, options);

  /** Only a node calls it, since a client has bulk groups of its own. */
  readonly getMany: Keys['getMany'] = async (bucket, keys, options = noOptions) =>
    this.forwarded.executeInBulk(
      bucket,
      keys.map((key) => ({
        method: methods.get,
        key: toBytes(key, 'key'),
        argument: emptyBytes,
        options,
        order: undefined,
        session: undefined,
      })),
    );

  readonly scan: Ranges['scan'] = (bucket, options = {}) => this.scans.scan(bucket, options);

  readonly count: Ranges['count'] = (bucket, options = {}) => this.scans.count(bucket, options);

  readonly scanReplicas: BucketScans['scanReplicas'] = (...args) => this.scans.scanReplicas(...args);

  readonly bucketNamed: ClusterMaps['bucketNamed'] = async (name) => {
    this.checkAccepting();
    return this.senders.buckets.find(name);
  };

  readonly map: ClusterMaps['map'] = async (timeoutMs = this.settings.timeoutMs) => {
    this.checkAccepting();
    return this.deps.maps.fetch(checkedTimeoutMs(timeoutMs));
  };

  readonly latestMap: ClusterMaps['latestMap'] = async (suffices = () => true, timeoutMs = this.settings.timeoutMs) => {
    this.checkAccepting();
    return this.senders.buckets.latestMap(suffices, checkedTimeoutMs(timeoutMs));
  };

  /** The id under which a client's scheduler numbers its calls. */
  get writer(): number {
    return this.senders.writer;
  }

  /** The id of the cluster whose map it routes by. */
  get clusterId(): string | undefined {
    return clusterIdOf(this.deps.routes.map);
  }

  get featureLevel(): number {
    return featureLevelOf(this.deps.routes.map);
  }

  get waitsForLeader(): boolean {
    return this.senders.pipeline.waitsForLeader;
  }

  get maxPayloadBytes(): number {
    return this.deps.bus.maxPayloadBytes;
  }

  close(): Promise<void> {
    return this.shutdown.close();
  }

  /** Starts a call that the router has made itself. */
  private submit(call: Call): void {
    const { clock } = this.deps;
    if (this.client !== undefined) this.client.intake().submit(call);
    else {
      call.deadlineMs = clock.nowMs() + call.timeoutMs;
      dispatchTo(this, call, clock);
    }
  }

  private checkAccepting(): void {
    this.client?.intake().checkOpen();
    this.shutdown.checkOpen();
  }

  private wiringContextFor(options: ConnectOptions): WiringContext {
    return {
      deps: this.deps,
      options,
      timeoutMs: this.settings.timeoutMs,
      checkOpen: () => this.shutdown.checkOpen(),
      checkAccepting: () => this.checkAccepting(),
      isClosed: () => this.shutdown.isClosed,
      onMapDoubted: () => this.refreshMapInBackground(),
      onMapOutdated: () => this.refreshMapInBackground(outdatedMapRefreshMs),
      uniqueWrites: () => this.transactionComponents.uniqueWrites,
    };
  }

  /** Refreshes the map in the background, one request at a time. It ignores errors: operations will report them. */
  private refreshMapInBackground(freshMs = minMapRefetchAgeMs): void {
    const { maps } = this.deps;
    if (this.shutdown.isClosed || maps.ageMs() < freshMs) return;
    maps.fetch(this.settings.timeoutMs, true).catch(() => {});
  }

  private stop(): void {
    this.client?.reporter.close();
    this.snapshots.open.releaseAll();
    this.senders.pipeline.close();
    this.senders.replicaReads.close();
    this.deps.inbox.close();
    this.deps.clock.close();
  }
}
