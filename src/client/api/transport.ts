/** The `Transport` over the NATS API. Any node can serve a request, and knows the buckets and their defaults. */
import type { Random } from '../../base/index.js';
import {
  type ClientTransport,
  closeBus,
  type KeyAccess,
  type KeyCall,
  type LifetimeFallback,
  OpenSnapshots,
  type StepSource,
  type TransactionCall,
} from '../../protocol/calls/index.js';
import { type OperationResult, orderedHeader } from '../../protocol/wire/index.js';
import { checkBucketName } from './bucket-name.js';
import { ApiBucketTarget } from './bucket-target.js';
import { Exchange, type ExchangeDeps } from './exchange/exchange.js';
import type { OutcomeCallbacks, PendingKeyRequest } from './exchange/pending-request.js';
import { DownlinkMeasurements, ReadWindow } from './exchange/request-windows.js';
import { AutoBatcher, type AutoBatcherDeps } from './keys/auto-batcher.js';
import { bucketTraitsCall } from './keys/bucket-traits.js';
import { KeyApiCall } from './keys/key-call.js';
import { LifetimeSupport } from './keys/lifetime-support.js';
import { MarkedApiCall, type Marking, markingOption } from './keys/marked-call.js';
import { MarkedTurn } from './keys/marked-turn.js';
import type { MarkedRequest } from './keys/raw-key-batch.js';
import { SameKeyBatch } from './keys/same-key-batch.js';
import { RequestForms } from './request-forms.js';
import { shardLabelOf } from './transactions/transaction-batcher.js';
import { TransactionSender } from './transactions/transaction-sender.js';

type ApiTransportDeps = Omit<ExchangeDeps, 'onConnected'> & {
  readonly ownsBus: boolean;
  /** See `RequestForms`. */
  readonly prefersKeyForm?: boolean;
};

/** Callers may pass any number of bucket names. */
const maxCachedBatchers = 1000;

const sizeRecordingCallbacks = (call: KeyCall, window: ReadWindow): OutcomeCallbacks<OperationResult> => ({
  succeed(result) {
    window.onResult(result.value.length + result.merged.length);
    call.succeed(result);
  },
  fail: (error) => call.fail(error),
});

/** Gives a sequence to the calls of a key's batch that could not be resent without one: writes, and the reads before them. */
function joinSession(requests: readonly PendingKeyRequest[]): void {
  const {
    apiCall: { target },
    call,
  } = requests[0] as PendingKeyRequest;
  if (target.isLeaderless) return;
  const session = target.sessions.withCapacityFor(requests.length);
  const readsEndIndex =
    call.admittedMs < target.hasLargeValuesUntilMs ? 0 : requests.findLastIndex(({ apiCall }) => apiCall.isWrite);
  requests.forEach((pending, index) => {
    const { isRepeatable, isCurrentRead } = pending.apiCall;
    if (!isRepeatable || (isCurrentRead && index < readsEndIndex)) pending.joinSession(session);
  });
}

export class ApiTransport implements ClientTransport {
  readonly exchange: Exchange;
  readonly snapshots: OpenSnapshots;
  private readonly lifetimeSupport: LifetimeSupport;
  private readonly ownsBus: boolean;
  private readonly deps: AutoBatcherDeps;
  private readonly prefix: string;
  private readonly random: Random;
  private readonly forms: RequestForms;
  private readonly batchers = new Map<string, AutoBatcher>();
  private readonly transactionSender: TransactionSender;
  private readonly downlink = new DownlinkMeasurements();
  private readonly readWindows = new WeakMap<object, ReadWindow>();

  constructor(deps: ApiTransportDeps) {
    this.exchange = new Exchange({ ...deps, onConnected: () => this.onConnected() });
    this.deps = { bus: deps.bus, clock: deps.clock, exchange: this.exchange };
    this.prefix = deps.prefix;
    this.forms = new RequestForms(deps.prefersKeyForm);
    this.random = deps.random;
    this.transactionSender = new TransactionSender(this.deps, deps.random, (bucket) => this.targetOf(bucket));
    this.snapshots = new OpenSnapshots(deps.clock);
    this.lifetimeSupport = new LifetimeSupport(this.deps);
    this.ownsBus = deps.ownsBus;
  }

  send(call: KeyCall): void {
    const pending = this.openRequest(
      call,
      call.bulkGroup && !call.isWrite ? this.readWindowOf(call.bulkGroup) : undefined,
    );
    if (pending === undefined) return;
    const { isRepeatable, target } = pending.apiCall;
    if (!isRepeatable && !target.isLeaderless) pending.joinSession(target.sessions.withCapacityFor(1));
    this.exchange.send(pending);
  }

  /** Either all of the calls are marked, or none. */
  sendInOrder(calls: readonly KeyCall[]): void {
    const requests = calls.map((call) => this.openRequest(call, undefined)).filter((pending) => pending !== undefined);
    if (requests[0] === undefined) return;
    const batcher = this.batcherOf(requests[0].call.bucket);
    if (requests[0].apiCall instanceof MarkedApiCall) {
      new MarkedTurn(this.deps, batcher, requests as MarkedRequest[]).start();
      return;
    }
    const batch = new SameKeyBatch(this.deps, batcher, requests);
    joinSession(requests);
    for (const pending of requests) {
      pending.sendThrough(batch);
      this.exchange.send(pending);
    }
  }

  sendTransactions(calls: readonly TransactionCall[]): void {
    this.transactionSender.send(calls);
  }

  shardLabelOf(bucket: string, key: Buffer): string | undefined {
    return shardLabelOf(this.batchers.get(bucket)?.target, key);
  }

  async isOrdered({ bucket, key }: KeyAccess, timeoutMs: number): Promise<boolean> {
    return orderedHeader in (await this.exchange.request(bucketTraitsCall(this.targetOf(bucket), key), timeoutMs));
  }

  async flush(): Promise<void> {
    await this.exchange.waitUntilNoWriteIsHeld();
    // The batches of keys leave at the end of the turn.
    await new Promise<void>((resolve) => this.deps.clock.defer(resolve));
    this.exchange.sharedSends.sendNow();
    await this.deps.bus.flush('client');
  }

  /** Whether a write may need the connection again: it may wait for a shared message, and a session may be refused. */
  get hasUnsentWrites(): boolean {
    return (
      this.exchange.hasUnconfirmedSession ||
      this.exchange.sharedSends.gatheredCount > 0 ||
      this.transactionSender.sharedTransactions.isGathering
    );
  }

  isConnected(): boolean {
    return this.deps.bus.isConnected('client');
  }

  get maxPayloadBytes(): number {
    return this.deps.bus.maxPayloadBytes;
  }

  lifetimeFallback(bucket: string, key: Buffer, steps: StepSource): Promise<LifetimeFallback | undefined> | undefined {
    return this.lifetimeSupport.fallbackOf(this.targetOf(bucket), key, steps);
  }

  async close(): Promise<void> {
    this.snapshots.releaseAll();
    this.exchange.close();
    if (this.ownsBus) await closeBus(this.deps.bus);
  }

  /** Throws NOT_FOUND for an invalid bucket name. */
  targetOf(bucket: string): ApiBucketTarget {
    return this.batcherOf(bucket).target;
  }

  /** Fails the call if it cannot be sent. */
  private openRequest(call: KeyCall, window: ReadWindow | undefined): PendingKeyRequest | undefined {
    try {
      const batcher = this.batcherOf(call.bucket);
      const { maxPayloadBytes } = this.deps.bus;
      const marking = (call.options as { readonly [markingOption]?: Marking })[markingOption];
      const apiCall =
        marking === undefined
          ? new KeyApiCall(batcher.target, call, maxPayloadBytes)
          : new MarkedApiCall(batcher.target, call, maxPayloadBytes, marking);
      const pending = this.exchange.open(
        apiCall,
        call,
        window === undefined ? call : sizeRecordingCallbacks(call, window),
      );
      pending.sendThrough(batcher, window);
      return pending as PendingKeyRequest;
    } catch (error) {
      call.fail(error as Error);
      return undefined;
    }
  }

  private batcherOf(bucket: string): AutoBatcher {
    const { batchers } = this;
    let batcher = batchers.get(bucket);
    if (batcher !== undefined) return batcher;
    checkBucketName(bucket);
    if (batchers.size >= maxCachedBatchers) batchers.clear();
    batcher = new AutoBatcher(this.deps, new ApiBucketTarget(this.prefix, bucket, this.forms, this.random));
    batchers.set(bucket, batcher);
    return batcher;
  }

  private readWindowOf(bulk: object): ReadWindow {
    let window = this.readWindows.get(bulk);
    if (window !== undefined) return window;
    window = new ReadWindow(this.deps.clock, (pending) => this.exchange.send(pending), this.downlink);
    this.readWindows.set(bulk, window);
    return window;
  }

  private onConnected(): void {
    this.forms.reset();
    for (const batcher of this.batchers.values()) batcher.stopStreaming();
    this.transactionSender.sharedTransactions.stopStreaming();
  }
}
