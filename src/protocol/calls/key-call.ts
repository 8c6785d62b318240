/** A single-key call with checked options and captured arguments. */
import { bytesToMapKey } from '../../base/index.js';
import { ConsistencyLevel, OperationKind, type OperationResult } from '../wire/index.js';
import { Call, type KeyAccess } from './call.js';
import type { Method } from './methods.js';
import type { CurrentGet, GetOverlapState } from './overlapping-gets.js';
import { conflictError } from './results.js';
import { keyResultOf, keyTransactionOf, maxStandInBytes } from './transactions/key-transaction.js';
import type { TransactionRequest, TransactionResult } from './transactions/types.js';
import type { ReadOptions, WriteOptions } from './types.js';

const callOverheadBytes = 64;

/**
 * The internal option of the calls that keep a lease alive, and of the reads of a `getTogether`. They do not wait for
 * calls on their key. Outside a bulk group they do not wait for admission either.
 */
export const unorderedOption = Symbol('unordered');

/** Receives the result or the error. `index` is the call's position in its bulk group. */
export type OutcomeCallback<Value> = (value: Value, index: number) => void;

const isWeakRead = ({ servedLevel, merged }: OperationResult): boolean =>
  merged.length > 0 || servedLevel === ConsistencyLevel.One || servedLevel === ConsistencyLevel.Quorum;

const isLinearizable = (result: OperationResult): boolean =>
  !result.maybeStale && !isWeakRead(result) && result.servedLevel !== ConsistencyLevel.Lease;

/** Few calls need one, so it is not a field of every call. */
const standInRequests = new WeakMap<KeyCall, TransactionRequest | undefined>();

export class KeyCall extends Call {
  index = 0;
  overlap: GetOverlapState<OperationResult> | undefined = undefined;

  constructor(
    readonly method: Method<unknown>,
    readonly bucket: string,
    readonly key: Buffer,
    /** The operation's argument in wire form, or empty if it has none. */
    readonly value: Buffer,
    /** Checked against `method.options.either`. */
    readonly options: ReadOptions & WriteOptions,
    timeoutMs: number,
    private readonly onResult: OutcomeCallback<never>,
    private readonly onError: OutcomeCallback<Error>,
  ) {
    super(timeoutMs);
  }

  get isWrite(): boolean {
    return !this.method.isRead;
  }

  get access(): KeyAccess | readonly KeyAccess[] {
    return unorderedOption in this.options ? [] : this;
  }

  get bytes(): number {
    return this.key.length + this.value.length + (this.options.ifValue?.byteLength ?? 0) + callOverheadBytes;
  }

  override get idempotencyKey(): string | undefined {
    const { requestId } = this.options;
    return requestId === undefined
      ? undefined
      : `${this.bucket} ${this.key.length} ${bytesToMapKey(this.key)}${requestId}`;
  }

  override get isUrgent(): boolean {
    return (
      this.method.kind === OperationKind.RenewLease || (unorderedOption in this.options && this.bulkGroup === undefined)
    );
  }

  /** @internal */
  override get outlastsDisconnect(): boolean {
    return this.method.isOfLease || this.isUrgent;
  }

  override get mayBeStale(): boolean {
    const { consistency, available } = this.options;
    return this.method.isRead && !this.method.isOfLease && !(consistency === 'linearizable' && available === false);
  }

  override unorderedCopy(): Call {
    return new UnorderedRead(this);
  }

  override get asCurrentGet(): CurrentGet<OperationResult> | undefined {
    const { revision, readQuorum, consistency } = this.options;
    const isCurrent = revision == null && readQuorum == null && (consistency ?? 'linearizable') === 'linearizable';
    return isCurrent && this.method.kind === OperationKind.Get ? this : undefined;
  }

  /** Does nothing if the call is settled. A get outside a batch may be dispatched again instead of being settled. */
  succeed(result: OperationResult): void {
    const { overlap } = this;
    if (overlap === undefined || this.isSettled || !isLinearizable(result)) this.deliver(result);
    else if (!overlap.gets.tryDeliverResult(this, result, result.found ? result.revision : 0)) this.owner?.resend(this);
  }

  override get canRunAsTransaction(): boolean {
    return this.bytes <= maxStandInBytes && this.toTransaction() !== undefined;
  }

  toTransaction(): TransactionRequest | undefined {
    if (!standInRequests.has(this))
      standInRequests.set(this, keyTransactionOf(this.method, this.key, this.value, this.options));
    return standInRequests.get(this);
  }

  succeedAsTransaction(transactionResult: TransactionResult): void {
    const result = keyResultOf(transactionResult);
    if (transactionResult.succeeded) this.deliver(result);
    else this.fail(conflictError(result.revision));
  }

  copyOf(result: OperationResult): OperationResult {
    return { ...result, value: Buffer.from(result.value) };
  }

  deliver(result: OperationResult): void {
    if (this.isSettled) return;
    try {
      this.onResult(this.method.convert(result) as never, this.index);
    } catch (error) {
      this.fail(error as Error);
      return;
    }
    this.settle(undefined);
  }

  protected reject(error: Error): void {
    this.onError(error, this.index);
  }
}

const ignore = (): void => {};

class UnorderedRead extends KeyCall {
  constructor(private readonly read: KeyCall) {
    super(read.method, read.bucket, read.key, read.value, read.options, read.timeoutMs, ignore, ignore);
    this.traceparent = read.traceparent;
  }

  override get access(): readonly KeyAccess[] {
    return [];
  }

  override succeed(result: OperationResult): void {
    if (this.isSettled) return;
    this.settle(undefined);
    if (!isWeakRead(result)) return;
    this.read.transportHandle?.cancel();
    this.read.succeed({ ...result, maybeStale: true });
  }
}
