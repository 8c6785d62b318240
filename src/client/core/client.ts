/**
 * A program's connection to one cluster, with a method for each operation in src/protocol/operations. A call passes the
 * `Caller`, the intake, the scheduler and the transport, which is a `Router` or the NATS API.
 */
import { checkedOptions, RingraftError } from '../../base/index.js';
import {
  type AppendResult,
  type BatchOperation,
  type BatchResult,
  Caller,
  type CallSettings,
  type Change,
  type ClientTransport,
  type ContainsResult,
  type DeleteResult,
  type DoneResult,
  encodeAmount,
  encodeChanges,
  type FindOptions,
  type FoundItem,
  type GetResult,
  type HistoryResult,
  type IncrementResult,
  type Key,
  type KeyFacts,
  type Keys,
  type LeaseResult,
  type LifetimeFallback,
  type LookUpResult,
  type MembersResult,
  type Method,
  methods,
  noOptions,
  type OldValueResult,
  type PutResult,
  type Ranges,
  type ReadOptions,
  type ScanItem,
  type ScanOptions,
  type Settled,
  type StepSource,
  type TouchResult,
  type TransactionOptions,
  type TransactionRequest,
  type TransactionResult,
  toLookUpResult,
  transactionIdempotencyKey,
  validateBatchFields,
  type WriteOptions,
} from '../../protocol/calls/index.js';
import type { Where } from '../../protocol/indexes/index.js';
import { batchMethods, wireValueOf } from './batch.js';
import { BulkCalls } from './bulk-calls.js';
import type { FailFast } from './fail-fast.js';
import { CallIntake, type Scheduler } from './intake.js';

const lookUpMethod: Method<LookUpResult> = { ...methods.get, convert: toLookUpResult };

/** Adds the TTL to the options, for a method that takes the TTL as an argument. */
function withTtl(
  { name, options: acceptedOptions }: Method<unknown>,
  ttlMs: number | undefined,
  options: WriteOptions,
): WriteOptions {
  const callOptions = checkedOptions(options, acceptedOptions.either);
  if (callOptions.ttlMs !== undefined && callOptions.ttlMs !== ttlMs) {
    throw new RingraftError('BAD_REQUEST', `ttlMs must be passed to ${name} as an argument, not as an option`);
  }
  return ttlMs === undefined ? callOptions : { ...callOptions, ttlMs };
}

/** All operations on keys, which both transports offer. */
export type KeyClient = Omit<Client, 'transport' | 'intake' | 'enableFailFast' | 'beginClose'>;

export class Client<OwnTransport extends ClientTransport = ClientTransport> implements Keys, Ranges {
  readonly intake: CallIntake;
  private readonly caller: Caller;
  private readonly bulkCalls: BulkCalls;
  private closePromise: Promise<void> | undefined;

  /** Range reads pass neither the scheduler nor the transport's `send`, because each paces its own pages. */
  constructor(
    readonly transport: OwnTransport,
    private readonly scheduler: Scheduler,
    private readonly ranges: Ranges,
    settings: CallSettings,
  ) {
    this.intake = new CallIntake(scheduler);
    this.caller = new Caller(settings, this.intake);
    this.bulkCalls = new BulkCalls(this.caller, this.intake, transport);
  }

  get(bucket: string, key: Key, options: ReadOptions = noOptions): Promise<GetResult | undefined> {
    return this.caller.ask(methods.get, bucket, key, '', options);
  }

  /** Like `get`, but also reports how the read was served when the key does not exist. */
  lookUp(bucket: string, key: Key, options: ReadOptions = noOptions): Promise<LookUpResult> {
    return this.caller.ask(lookUpMethod, bucket, key, '', options);
  }

  exists(bucket: string, key: Key, options: ReadOptions = noOptions): Promise<KeyFacts | undefined> {
    return this.caller.ask(methods.exists, bucket, key, '', options);
  }

  history(bucket: string, key: Key, options: ReadOptions = noOptions): Promise<HistoryResult | undefined> {
    return this.caller.history(bucket, key, options);
  }

  put(bucket: string, key: Key, value: Key, options: WriteOptions = noOptions): Promise<PutResult> {
    return this.caller.ask(methods.put, bucket, key, value, options);
  }

  delete(bucket: string, key: Key, options: WriteOptions = noOptions): Promise<DeleteResult> {
    return this.caller.ask(methods.delete, bucket, key, '', options);
  }

  /**
   * Atomically deletes a key and returns its value, so only one of several concurrent callers gets it. `revision` is
   * that of the deletion. Resolves with undefined if the key does not exist.
   */
  getdel(bucket: string, key: Key, options: WriteOptions = noOptions): Promise<OldValueResult | undefined> {
    return this.caller.ask(methods.getdel, bucket, key, '', options);
  }

  /**
   * Adds to an integer stored as decimal text. A missing key counts as 0, and an existing TTL is kept. Rejects with
   * BAD_REQUEST if the value is not an integer or the result would exceed +-(2^53 - 1).
   */
  async incr(bucket: string, key: Key, by = 1, options: WriteOptions = noOptions): Promise<IncrementResult> {
    return this.caller.ask(methods.incr, bucket, key, encodeAmount(by), options);
  }

  /**
   * Appends to a value. A missing key counts as empty, and an existing TTL is kept. TOO_LARGE if the result exceeds the
   * limit.
   */
  append(bucket: string, key: Key, value: Key, options: WriteOptions = noOptions): Promise<AppendResult> {
    return this.caller.ask(methods.append, bucket, key, value, options);
  }

  /** Sets the key's TTL, counted from now; undefined removes the TTL. Like every write, it creates a new revision. */
  async touch(
    bucket: string,
    key: Key,
    ttlMs: number | undefined,
    options: WriteOptions = noOptions,
  ): Promise<TouchResult> {
    return this.caller.ask(methods.touch, bucket, key, '', withTtl(methods.touch, ttlMs, options));
  }

  /**
   * Creates a lease. Its name must have a `{tag}`, which all keys attached to it share (option `lease` of `put`). The
   * attached keys are deleted when the lease is revoked or is not renewed for `ttlMs`. Rejects with CONFLICT if a lease
   * of that name exists.
   */
  async grant(bucket: string, name: Key, ttlMs: number, options: WriteOptions = noOptions): Promise<PutResult> {
    return this.caller.ask(methods.grant, bucket, name, '', withTtl(methods.grant, ttlMs, options));
  }

  /**
   * Restarts the lease's TTL. LEASE_OVER if there is no such lease, or if `ifRevision` is not the revision of its
   * grant.
   */
  renew(bucket: string, name: Key, options: WriteOptions = noOptions): Promise<PutResult> {
    return this.caller.ask(methods.renew, bucket, name, '', options);
  }

  /** Ends a lease. Resolves once all attached keys are deleted. */
  revoke(bucket: string, name: Key, options: WriteOptions = noOptions): Promise<DeleteResult> {
    return this.caller.ask(methods.revoke, bucket, name, '', options);
  }

  /** Describes a lease; undefined if there is no such lease, or if `ifRevision` is not the revision of its grant. */
  lease(
    bucket: string,
    name: Key,
    options: ReadOptions & Pick<WriteOptions, 'ifRevision'> = noOptions,
  ): Promise<LeaseResult | undefined> {
    return this.caller.ask(methods.lease, bucket, name, '', options);
  }

  /** Adds a member to a set. Only leaderless buckets have sets and flags. */
  add(bucket: string, key: Key, member: Key, options: WriteOptions = noOptions): Promise<DoneResult> {
    return this.caller.ask(methods.add, bucket, key, member, options);
  }

  /**
   * Removes a member from a set. It cancels only the additions that the coordinating node, or `context`, has observed.
   */
  remove(bucket: string, key: Key, member: Key, options: WriteOptions = noOptions): Promise<DoneResult> {
    return this.caller.ask(methods.remove, bucket, key, member, options);
  }

  contains(bucket: string, key: Key, member: Key, options: ReadOptions = noOptions): Promise<ContainsResult> {
    return this.caller.ask(methods.contains, bucket, key, member, options);
  }

  /** The members of a set in byte order; empty if the key does not exist. */
  members(bucket: string, key: Key, options: ReadOptions = noOptions): Promise<MembersResult> {
    return this.caller.ask(methods.members, bucket, key, '', options);
  }

  /** Applies many changes to one set or map atomically, in one write. */
  async edit(
    bucket: string,
    key: Key,
    changes: readonly Change[],
    options: WriteOptions = noOptions,
  ): Promise<DoneResult> {
    return this.caller.ask(methods.edit, bucket, key, encodeChanges(changes), options);
  }

  /** Turns a flag on. It wins over a concurrent `disable`. */
  enable(bucket: string, key: Key, options: WriteOptions = noOptions): Promise<DoneResult> {
    return this.caller.ask(methods.enable, bucket, key, '', options);
  }

  disable(bucket: string, key: Key, options: WriteOptions = noOptions): Promise<DoneResult> {
    return this.caller.ask(methods.disable, bucket, key, '', options);
  }

  /** Runs a single operation given in the form that `batch` takes. Rejects if the operation fails. */
  async run(bucket: string, operation: BatchOperation): Promise<BatchResult> {
    const validationError = validateBatchFields(operation);
    if (validationError !== undefined) throw validationError;
    const { op, key, options = noOptions } = operation;
    return this.caller.ask(batchMethods[op], bucket, key, wireValueOf(operation), options);
  }

  getMany(
    bucket: string,
    keys: readonly Key[],
    options: ReadOptions = noOptions,
  ): Promise<Settled<GetResult | undefined>[]> {
    return this.bulkCalls.getMany(bucket, keys, options);
  }

  putMany(
    bucket: string,
    pairs: readonly (readonly [key: Key, value: Key])[],
    options: WriteOptions = noOptions,
  ): Promise<Settled<PutResult>[]> {
    return this.bulkCalls.putMany(bucket, pairs, options);
  }

  deleteMany(
    bucket: string,
    keys: readonly Key[],
    options: WriteOptions = noOptions,
  ): Promise<Settled<DeleteResult>[]> {
    return this.bulkCalls.deleteMany(bucket, keys, options);
  }

  /** Runs operations of any kind and returns their outcomes in request order. A batch is not atomic. */
  batch(bucket: string, operations: readonly BatchOperation[], ...extraArgs: []): Promise<Settled<BatchResult>[]> {
    return this.bulkCalls.batch(bucket, operations, extraArgs);
  }

  /** Reads several keys as of one moment, and returns them in request order. */
  getTogether(
    bucket: string,
    keys: readonly Key[],
    options: Pick<ReadOptions, 'timeoutMs'> = noOptions,
  ): Promise<readonly (GetResult | undefined)[]> {
    return this.bulkCalls.getTogether(bucket, keys, options);
  }

  transact(
    bucket: string,
    request: TransactionRequest,
    options: TransactionOptions = noOptions,
  ): Promise<TransactionResult> {
    return this.caller.transact(bucket, request, options);
  }

  scan(bucket: string, options?: ScanOptions): AsyncIterable<ScanItem> {
    return this.ranges.scan(bucket, options);
  }

  count(bucket: string, options?: Omit<ScanOptions, 'keysOnly'>): Promise<number> {
    return this.ranges.count(bucket, options);
  }

  find(bucket: string, where: Where, options?: FindOptions): AsyncIterable<FoundItem> {
    return this.ranges.find(bucket, where, options);
  }

  findCount(bucket: string, where: Where, options?: FindOptions): Promise<number> {
    return this.ranges.findCount(bucket, where, options);
  }

  findRank(bucket: string, where: Where, key: Key, options?: FindOptions): Promise<number | undefined> {
    return this.ranges.findRank(bucket, where, key, options);
  }

  /** The `max_payload` of the NATS server. */
  get maxPayloadBytes(): number {
    return this.transport.maxPayloadBytes;
  }

  /** Whether the connection to NATS is up at the moment. */
  isConnected(): boolean {
    return this.transport.isConnected();
  }

  /** See `ClientTransport.lifetimeFallback`. */
  lifetimeFallback(bucket: string, key: Buffer, steps: StepSource): Promise<LifetimeFallback | undefined> | undefined {
    return this.transport.lifetimeFallback(bucket, key, steps);
  }

  /** The error to report for a function that commits by transactions under this request id. */
  errorForRepeatedRequest(requestId: string | undefined, error: unknown): unknown {
    if (requestId === undefined) return error;
    return this.scheduler.repeatedWrites.withUncertainOutcome(transactionIdempotencyKey(requestId), error);
  }

  enableFailFast(failFast: FailFast): void {
    this.intake.enableFailFast(failFast);
  }

  /** From now on only earlier writes start, and calls on leases, which a store needs to clean up before `close`. */
  beginClose(): void {
    this.intake.beginClose();
  }

  /**
   * Rejects the operations in flight with CLOSED (`happened: 'unknown'` for sent writes), and closes the connection if
   * the client owns it.
   */
  close(): Promise<void> {
    this.closePromise ??= this.shutDown();
    return this.closePromise;
  }

  private async shutDown(): Promise<void> {
    this.beginClose();
    const writes = this.scheduler.waitForUnsentWrites(this.transport.hasUnsentWrites);
    if (writes !== undefined) await writes;
    this.scheduler.close();
    await this.transport.close();
  }
}
