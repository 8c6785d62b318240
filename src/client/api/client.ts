/**
 * The NATS API client: all key operations, using only the public subjects. It needs no cluster map, because any node
 * can serve a request and knows the buckets and their defaults.
 */
import {
  type BucketId,
  type Clock,
  checkedOptions,
  isRingraftError,
  messageOf,
  RingraftError,
  wrongOption,
} from '../../base/index.js';
import type { Where } from '../../protocol/indexes/index.js';
import type { Bus } from '../../protocol/transport/index.js';
import {
  type BatchOperation,
  type BatchResult,
  batchResult,
  checkReadNumbers,
  checkSize,
  type FindOptions,
  type FoundItem,
  type Key,
  type KeyClient,
  type ManyKeys,
  ManyMethods,
  type Method,
  methods,
  noOptions,
  OpenSnapshots,
  type ReadOptions,
  readOperation,
  type ScanItem,
  type ScanOptions,
  type Settled,
  scanLimit,
  scanOptions,
  type TransactionOptions,
  type TransactionRequest,
  type TransactionResult,
  toBytes,
  transactionOptions,
  valueIn,
  type WriteOptions,
  writeOperation,
  wrongBatchOperation,
} from '../core/index.js';
import { checkBucketName } from './bucket-name.js';
import type { Exchange } from './exchange.js';
import { type FindingParts, findNumber, findPages } from './finding.js';
import { RequestGroups } from './groups.js';
import { KeyCall, type Place } from './key-call.js';
import type { KeyRequest } from './key-request.js';
import { scanPages } from './pages.js';
import type { RequestForms } from './request-forms.js';
import { TransactionCall } from './transaction-call.js';

export type RequestsParts = {
  readonly bus: Bus;
  readonly clock: Clock;
  readonly exchange: Exchange;
  readonly forms: RequestForms;
  readonly prefix: string;
  readonly timeoutMs: number;
  readonly ownsBus: boolean;
};

/**
 * The maximum number of buckets in the client's cache of `Place` objects, because callers may pass any number of bucket
 * names.
 */
const maxPlaces = 1000;
/** A placeholder: the node resolves the bucket name. */
const noBucketId = 0 as BucketId;

/**
 * Refuses a fraction, which protobuf would silently turn into another number. The node checks the quorum's upper bound.
 */
const isQuorum = (nodes = 1): boolean => Number.isInteger(nodes) && nodes >= 1 && nodes < 2 ** 32;

export class RequestsClient extends ManyMethods implements KeyClient {
  private readonly places = new Map<string, Place>();
  private readonly snapshots: OpenSnapshots;
  private closing: Promise<void> | undefined;

  constructor(private readonly parts: RequestsParts) {
    super();
    this.snapshots = new OpenSnapshots(parts.clock);
  }

  private placeOf(bucket: string): Place {
    const known = this.places.get(bucket);
    if (known !== undefined) return known;
    checkBucketName(bucket);
    const { prefix, forms, exchange, timeoutMs } = this.parts;
    const place: Place = {
      ...{ prefix, bucket, forms },
      ask: (apiCall, forMs) => exchange.ask(apiCall, forMs ?? timeoutMs),
    };
    if (this.places.size >= maxPlaces) this.places.clear();
    this.places.set(bucket, place);
    return place;
  }

  protected ask<T>(
    method: Method<T>,
    bucket: string,
    key: Key,
    value: Key,
    options: ReadOptions | WriteOptions,
  ): Promise<T> {
    const wrong = options === noOptions ? undefined : wrongOption(options, method.options.either);
    if (wrong !== undefined) return Promise.reject(wrong);
    const { exchange, timeoutMs } = this.parts;
    try {
      const apiCall = new KeyCall(this.placeOf(bucket), this.asked(method, key, value, options), method.convert);
      return exchange.ask(apiCall, options.timeoutMs ?? timeoutMs);
    } catch (error) {
      return Promise.reject(error);
    }
  }

  /** Validates and builds a request. Throws BAD_REQUEST or TOO_LARGE. */
  private asked(method: Method<unknown>, key: Key, value: Key, options: ReadOptions & WriteOptions): KeyRequest {
    const { kind, isRead, tellsOldValue } = method;
    const { maxPayloadBytes } = this.parts.bus;
    if (isRead) checkReadNumbers(options);
    else if (!isQuorum(options.writeQuorum)) {
      throw new RingraftError('BAD_REQUEST', `writeQuorum is a number of nodes from 1, not ${options.writeQuorum}`);
    } else if (tellsOldValue && (options.maxOldValueBytes ?? maxPayloadBytes) < maxPayloadBytes) {
      throw new RingraftError('BAD_REQUEST', 'maxOldValueBytes cannot be asked for on the public subjects');
    }
    const operation = isRead
      ? readOperation(noBucketId, key, options, kind)
      : writeOperation(kind, noBucketId, key, value, options, tellsOldValue);
    if (isRead && method.takes !== undefined) operation.value = toBytes(value, method.takes);
    checkSize(operation, maxPayloadBytes);
    return { name: method.name, operation, options };
  }

  private groups<T>(
    bucket: string,
    count: number,
    make: (at: number) => KeyRequest,
    convert: ConstructorParameters<typeof RequestGroups<T>>[3],
  ): Promise<Settled<T>[]> {
    const { bus, exchange, timeoutMs } = this.parts;
    exchange.checkOpen();
    return new RequestGroups<T>({ bus, exchange, place: this.placeOf(bucket), timeoutMs }, count, make, convert).run();
  }

  protected askMany<T>(
    method: Method<T>,
    bucket: string,
    { count, keyAt, valueAt }: ManyKeys,
    options: ReadOptions | WriteOptions,
  ): Promise<Settled<T>[]> {
    const make = (at: number): KeyRequest => this.asked(method, keyAt(at), valueAt(at), options);
    return this.groups(bucket, count, make, method.convert);
  }

  protected async askBatch(bucket: string, operations: readonly BatchOperation[]): Promise<Settled<BatchResult>[]> {
    const make = (at: number): KeyRequest => {
      const operation = operations[at] as BatchOperation;
      const wrong = wrongBatchOperation(operation);
      if (wrong !== undefined) throw wrong;
      return this.asked(methods[operation.op], operation.key, valueIn(operation), operation.options ?? noOptions);
    };
    const convert = (result: Parameters<typeof batchResult>[1], at: number): BatchResult =>
      batchResult((operations[at] as BatchOperation).op, result);
    return this.groups(bucket, operations.length, make, convert);
  }

  async transact(
    bucket: string,
    request: TransactionRequest,
    options: TransactionOptions = noOptions,
  ): Promise<TransactionResult> {
    checkedOptions(options, transactionOptions);
    const { exchange, timeoutMs } = this.parts;
    const apiCall = new TransactionCall(this.placeOf(bucket), request, options);
    try {
      return await exchange.ask(apiCall, options.timeoutMs ?? timeoutMs);
    } catch (error) {
      const recall = apiCall.recallAfter(error);
      if (recall === undefined) throw apiCall.explained(error);
      return exchange.ask(recall, options.timeoutMs ?? timeoutMs).catch((second: unknown) => {
        // A stored refusal is the outcome. After any other failure the first attempt may still have been committed.
        throw isRingraftError(second) && (second.mayRetry || ['DENIED', 'CLOSED'].includes(second.code))
          ? error
          : second;
      });
    }
  }

  async count(bucket: string, options: Omit<ScanOptions, 'keysOnly'> = {}): Promise<number> {
    const asked = checkedOptions(options, scanOptions);
    let keys = 0;
    // Count by scanning: a node's own count sends nothing until it is done, while pages show progress.
    for await (const _ of this.scan(bucket, { ...asked, keysOnly: true })) keys++;
    return keys;
  }

  scan(bucket: string, options: ScanOptions = {}): AsyncGenerator<ScanItem> {
    const { exchange, timeoutMs } = this.parts;
    const { snapshots } = this;
    return scanPages({ exchange, timeoutMs, snapshots, client: this, placeOf: () => this.placeOf(bucket) }, options);
  }

  private finding(bucket: string): FindingParts {
    const { exchange, timeoutMs } = this.parts;
    return { exchange, timeoutMs, placeOf: () => this.placeOf(bucket) };
  }

  find(bucket: string, where: Where, options: FindOptions = {}): AsyncGenerator<FoundItem> {
    return findPages(this.finding(bucket), where, options);
  }

  async findCount(bucket: string, where: Where, options: FindOptions = {}): Promise<number> {
    const count = await findNumber(this.finding(bucket), where, options, { count: true });
    return Math.min(count ?? 0, scanLimit(options));
  }

  async findRank(bucket: string, where: Where, key: Key, options: FindOptions = {}): Promise<number | undefined> {
    const rank = await findNumber(this.finding(bucket), where, options, { rank: toBytes(key, 'key') });
    return rank !== undefined && rank < scanLimit(options) ? rank : undefined;
  }

  close(): Promise<void> {
    this.closing ??= this.shutDown();
    return this.closing;
  }

  private async shutDown(): Promise<void> {
    const { bus, exchange, ownsBus } = this.parts;
    this.snapshots.releaseAll();
    exchange.close();
    if (!ownsBus) return;
    try {
      await bus.close();
    } catch (cause) {
      throw new RingraftError('UNREACHABLE', `the connection did not close cleanly: ${messageOf(cause)}`, { cause });
    }
  }
}
