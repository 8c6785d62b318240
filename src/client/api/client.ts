/**
 * The NATS API client: all key operations, using only the public subjects. It needs no cluster map, because any node
 * can serve a request and knows the buckets and their defaults.
 */
import { checkedOptions, messageOf, RingraftError } from '../../base/index.js';
import type { Where } from '../../protocol/indexes/index.js';
import { maxPublicBatch } from '../../protocol/wire/index.js';
import {
  type BatchOperation,
  type BatchResult,
  type CallScheduler,
  CoreClient,
  captureBytes,
  type FindOptions,
  type FoundItem,
  type Key,
  type KeyClient,
  type ManyKeys,
  type Method,
  OpenSnapshots,
  orderedCalls,
  type ReadOptions,
  type ScanItem,
  type ScanOptions,
  type Settled,
  scanOptions,
} from '../core/index.js';
import { type FindingParts, findNumber, findPages } from './finding.js';
import { scanPages } from './pages.js';
import { ApiTransport, type ApiTransportDeps } from './transport.js';

export type RequestsParts = ApiTransportDeps & { readonly timeoutMs: number; readonly ownsBus: boolean };

/** Three full batches keep a node busy. */
const maxBulkBatches = 3;
/** A full batch counts as this many calls of `maxInFlight`. */
const slotsPerBatch = 100;

export class RequestsClient extends CoreClient implements KeyClient {
  protected readonly calls: CallScheduler;
  private readonly transport: ApiTransport;
  private readonly snapshots: OpenSnapshots;
  private closing: Promise<void> | undefined;

  constructor(private readonly parts: RequestsParts) {
    const { clock, random, timeoutMs, traceparent, maxInFlight } = parts;
    super({ timeoutMs, traceparent, capture: 'all' });
    this.transport = new ApiTransport(parts);
    const maxBulkInFlight = maxPublicBatch * Math.min(maxBulkBatches, Math.ceil(maxInFlight / slotsPerBatch));
    this.calls = orderedCalls(this.transport, clock, random, { maxInFlight, maxBulkInFlight });
    this.snapshots = new OpenSnapshots(clock);
  }

  /** @internal The `max_payload` of the NATS server. */
  get maxPayloadBytes(): number {
    return this.parts.bus.maxPayloadBytes;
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
    const asked = checkedOptions(options, scanOptions);
    let keys = 0;
    // Count by scanning: a node's own count sends nothing until it is done, while pages show progress.
    for await (const _ of this.scan(bucket, { ...asked, keysOnly: true })) keys++;
    return keys;
  }

  scan(bucket: string, options: ScanOptions = {}): AsyncGenerator<ScanItem> {
    return scanPages({ ...this.rangeDeps(bucket), client: this }, options);
  }

  private rangeDeps(bucket: string): FindingParts {
    const { bus, timeoutMs } = this.parts;
    const { exchange } = this.transport;
    return {
      bus,
      exchange,
      snapshots: this.snapshots,
      timeoutMs,
      checkOpen: () => this.checkOpen(),
      placeOf: () => this.transport.placeOf(bucket),
    };
  }

  find(bucket: string, where: Where, options: FindOptions = {}): AsyncGenerator<FoundItem> {
    return findPages(this.rangeDeps(bucket), where, options);
  }

  async findCount(bucket: string, where: Where, options: FindOptions = {}): Promise<number> {
    return (await findNumber(this.rangeDeps(bucket), where, options, { count: true })) ?? 0;
  }

  async findRank(bucket: string, where: Where, key: Key, options: FindOptions = {}): Promise<number | undefined> {
    return findNumber(this.rangeDeps(bucket), where, options, { rank: captureBytes(key, 'key') });
  }

  close(): Promise<void> {
    this.closing ??= this.shutDown();
    return this.closing;
  }

  private async shutDown(): Promise<void> {
    const { bus, ownsBus } = this.parts;
    this.beginClose();
    const writes = this.calls.finishWrites(this.transport.isGatheringBulk);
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
