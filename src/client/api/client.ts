/**
 * The NATS API client: all key operations, using only the public subjects. It needs no cluster map, because any node
 * can serve a request and knows the buckets and their defaults.
 */
import { checkedOptions, messageOf, RingraftError } from '../../base/index.js';
import {
  type BatchOperation,
  type BatchResult,
  captureBytes,
  type FindOptions,
  type FoundItem,
  type Key,
  type Method,
  OpenSnapshots,
  type ReadOptions,
  type ScanItem,
  type ScanOptions,
  type Settled,
  scanOptions,
} from '../../protocol/calls/index.js';
import type { Where } from '../../protocol/indexes/index.js';
import { maxPublicBatchOperations } from '../../protocol/wire/index.js';
import {
  type CallScheduler,
  CoreClient,
  createOrderedScheduler,
  type KeyClient,
  type ManyKeys,
  type StepSource,
} from '../core/index.js';
import { LifetimeSupport } from './keys/lifetime-support.js';
import { type FindQueryDeps, findCountOrRank, findPages } from './ranges/find.js';
import { scanPages } from './ranges/scan-pager.js';
import { ApiTransport, type ApiTransportDeps } from './transport.js';

export type RequestsDeps = ApiTransportDeps & { readonly timeoutMs: number; readonly ownsBus: boolean };

/** Three full batches keep a node busy. */
const maxBulkBatches = 3;
/** A full batch counts as this many calls of `maxInFlight`. */
const inFlightSlotsPerBatch = 100;

export class RequestsClient extends CoreClient implements KeyClient {
  protected readonly calls: CallScheduler;
  private readonly transport: ApiTransport;
  private readonly snapshots: OpenSnapshots;
  private readonly lifetimeSupport: LifetimeSupport;
  private closePromise: Promise<void> | undefined;

  constructor(private readonly deps: RequestsDeps) {
    const { clock, random, timeoutMs, traceparent, maxInFlight } = deps;
    super({ timeoutMs, traceparent, capture: 'all' });
    this.transport = new ApiTransport(deps);
    const maxBulkInFlight =
      maxPublicBatchOperations * Math.min(maxBulkBatches, Math.ceil(maxInFlight / inFlightSlotsPerBatch));
    this.calls = createOrderedScheduler(this.transport, clock, random, {
      maxInFlight,
      maxBulkInFlight,
      onOverload: () => this.transport.exchange.reportOverload(),
    });
    this.snapshots = new OpenSnapshots(clock);
    this.lifetimeSupport = new LifetimeSupport({ bus: deps.bus, clock, exchange: this.transport.exchange });
  }

  /** @internal */
  protected override lifetimeFallback(
    bucket: string,
    key: Buffer,
    steps: StepSource,
  ): ReturnType<LifetimeSupport['fallbackOf']> {
    return this.lifetimeSupport.fallbackOf(this.transport.targetOf(bucket), key, steps);
  }

  /** @internal The `max_payload` of the NATS server. */
  get maxPayloadBytes(): number {
    return this.deps.bus.maxPayloadBytes;
  }

  protected override askMany<T>(
    method: Method<T>,
    bucket: string,
    keys: ManyKeys,
    options: ReadOptions,
  ): Promise<Settled<T>[]> {
    this.checkOpen();
    return super.askMany(method, bucket, keys, options);
  }

  protected override askBatch(bucket: string, operations: readonly BatchOperation[]): Promise<Settled<BatchResult>[]> {
    this.checkOpen();
    return super.askBatch(bucket, operations);
  }

  async count(bucket: string, options: Omit<ScanOptions, 'keysOnly'> = {}): Promise<number> {
    const scanRequest = checkedOptions(options, scanOptions);
    let keyCount = 0;
    // Count by scanning: a node's own count sends nothing until it is done, while pages show progress.
    for await (const _ of this.scan(bucket, { ...scanRequest, keysOnly: true })) keyCount++;
    return keyCount;
  }

  scan(bucket: string, options: ScanOptions = {}): AsyncGenerator<ScanItem> {
    return scanPages({ ...this.rangeReadDeps(bucket), clock: this.deps.clock, client: this }, options);
  }

  private rangeReadDeps(bucket: string): FindQueryDeps {
    const { bus, timeoutMs } = this.deps;
    const { exchange } = this.transport;
    return {
      bus,
      exchange,
      snapshots: this.snapshots,
      timeoutMs,
      checkOpen: () => this.checkOpen(),
      getBucketTarget: () => this.transport.targetOf(bucket),
    };
  }

  find(bucket: string, where: Where, options: FindOptions = {}): AsyncGenerator<FoundItem> {
    return findPages(this.rangeReadDeps(bucket), where, options);
  }

  async findCount(bucket: string, where: Where, options: FindOptions = {}): Promise<number> {
    return (await findCountOrRank(this.rangeReadDeps(bucket), where, options, { count: true })) ?? 0;
  }

  async findRank(bucket: string, where: Where, key: Key, options: FindOptions = {}): Promise<number | undefined> {
    return findCountOrRank(this.rangeReadDeps(bucket), where, options, { rank: captureBytes(key, 'key') });
  }

  close(): Promise<void> {
    this.closePromise ??= this.shutDown();
    return this.closePromise;
  }

  private async shutDown(): Promise<void> {
    const { bus, ownsBus } = this.deps;
    this.beginClose();
    const writes = this.calls.waitForUnsentWrites(this.transport.hasUnsentWrites);
    if (writes !== undefined) await writes;
    this.snapshots.releaseAll();
    this.calls.close();
    this.transport.exchange.close();
    if (!ownsBus) return;
    try {
      await bus.close();
    } catch (cause) {
      throw new RingraftError(
        'UNREACHABLE',
        `the connection did not close cleanly: ${messageOf(cause)}; the client is closed anyway, and no action is needed`,
        { cause },
      );
    }
  }
}
