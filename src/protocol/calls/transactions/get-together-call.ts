/** The place of a `getTogether` in the order of its keys. Its own reads have no order, and run while it holds that place. */
import { bytesToMapKey, type Clock, isRingraftError, RingraftError } from '../../../base/index.js';
import { Call, type KeyAccess } from '../call.js';
import { CallDeadline } from '../call-deadline.js';
import type { GetResult } from '../types.js';
import { maxItemsPerTransactionList } from './fields.js';
import { toEntry } from './get-together.js';
import type { TransactionRequest, TransactionResult } from './types.js';

type Entries = readonly (GetResult | undefined)[];

export class GetTogetherCall extends Call {
  readonly access: readonly KeyAccess[];

  constructor(
    readonly bucket: string,
    private readonly keys: readonly Buffer[],
    timeoutMs: number,
    private readonly read: (stepMs: () => number, checkDeadline: () => void) => Promise<Entries>,
    private readonly resolve: (entries: Entries) => void,
    protected readonly reject: (error: Error) => void,
  ) {
    super(timeoutMs);
    const distinctKeys = new Map(keys.map((key) => [bytesToMapKey(key), key]));
    this.access = Array.from(distinctKeys.values(), (key) => ({ bucket, key, isWrite: false }));
  }

  /** It must not occupy a slot that its own reads wait for. */
  override get isUrgent(): boolean {
    return !this.isInMixedBatch;
  }

  /** Outside a batch, its own reads count. */
  get bytes(): number {
    return this.isInMixedBatch ? this.keys.reduce((sum, key) => sum + key.length, 0) : 0;
  }

  override get canRunAsTransaction(): boolean {
    return this.keys.length <= maxItemsPerTransactionList;
  }

  toTransaction(): TransactionRequest {
    return { do: this.keys.map((key) => ({ op: 'get', key })) };
  }

  succeedAsTransaction({ results }: TransactionResult): void {
    this.succeed(results.map(toEntry));
  }

  start(clock: Clock): void {
    const checkDeadline = (): void => {
      if (clock.nowMs() < this.deadlineMs) return;
      throw new RingraftError(
        'TIMEOUT',
        `getTogether timed out because its keys kept changing for ${Math.round(this.timeoutMs)} ms; retry, or use a snapshot scan`,
      );
    };
    const deadline = new CallDeadline(clock, this.timeoutMs, this.deadlineMs - this.timeoutMs);
    // A long list is a bulk call. As in `getMany`, each read has the whole timeout, less the wait for the keys.
    const bulkTimeoutMs = Math.min(this.timeoutMs, Math.ceil(this.deadlineMs - this.admittedMs));
    const stepMs = this.access.length > maxItemsPerTransactionList ? () => bulkTimeoutMs : deadline.nextStepMs;
    this.read(stepMs, checkDeadline)
      .catch(deadline.rethrowWithCallTimeout)
      .then(
        (entries) => this.succeed(entries),
        (error: Error) => this.fail(error),
      );
  }

  /** A transaction that only reads has changed nothing, whatever became of it. */
  override fail(error: Error): void {
    if (!isRingraftError(error) || error.happened === 'no') super.fail(error);
    else
      super.fail(new RingraftError(error.code, error.message, { happened: 'no', fields: error.fields, cause: error }));
  }

  private succeed(entries: Entries): void {
    if (this.isSettled) return;
    this.resolve(entries);
    this.settle(undefined);
  }
}
