/** The router's state of one single-key call. It is on the hot path, so its fields are mutable. */
import { type Happened, RingraftError } from '../base/index.js';
import type { Cancellable, KeyCall } from '../protocol/calls/index.js';
import { type MapBucket, type OperationResult, OrderRefusal } from '../protocol/wire/index.js';
import { CallScope } from './call-scope.js';
import type { OutcomeSink, PendingOperation } from './pipeline/pending-operation.js';

export type RoutedCallOwner = {
  onFailure(routedCall: RoutedCall, error: Error): void;
  cancel(pending: PendingOperation): Happened;
};

/** The field `option` says that the shard has recorded the refusal, so that every copy of the request stops at this read. */
const unrememberedReadError = ({ appliedIndex }: OperationResult): RingraftError =>
  new RingraftError('TOO_LARGE', 'the session cannot remember this value; read it without a sequence', {
    fields: appliedIndex > 0 ? { option: 'session' } : {},
  });

export class RoutedCall implements OutcomeSink, Cancellable {
  /** The bucket that had the call's bucket name when its operation was built. */
  bucket: MapBucket | undefined = undefined;
  pending: PendingOperation | undefined = undefined;
  /** Whether a fence must be set before the call is sent. */
  needsFence: boolean;
  private lazyScope: CallScope | undefined = undefined;

  constructor(
    private readonly keyCalls: RoutedCallOwner,
    readonly call: KeyCall,
  ) {
    call.transportHandle = this;
    this.needsFence = call.needsFence && call.isWrite;
  }

  /** Created on first use, because most calls are a single operation. */
  get scope(): CallScope {
    this.lazyScope ??= new CallScope();
    return this.lazyScope;
  }

  get isBulk(): boolean {
    return this.call.bulkGroup !== undefined;
  }

  onDelay(): void {
    this.call.release();
  }

  succeed(_pending: PendingOperation, result: OperationResult): void {
    if (result.code === OrderRefusal.ReadTooLarge) this.reject(unrememberedReadError(result));
    else this.resolve(result);
  }

  fail(_pending: PendingOperation, error: RingraftError): void {
    this.keyCalls.onFailure(this, error);
  }

  resolve(result: OperationResult): void {
    this.call.succeed(result);
  }

  reject(error: Error): void {
    this.call.fail(error);
  }

  cancel(): Happened {
    const happened = this.pending === undefined ? 'no' : this.keyCalls.cancel(this.pending);
    return this.scope.cancel() === 'no' ? happened : 'unknown';
  }
}
