/** The multi-key methods. Each key is a separate operation with its own outcome, and outcomes are in request order. */
import { bytesToMapKey, optionKinds, RingraftError, refuseExtraOptions } from '../../base/index.js';
import {
  type Abortable,
  abortSignal,
  type BatchOperation,
  type BatchResult,
  BulkOutcomes,
  type Caller,
  type CaptureMode,
  type ClientTransport,
  captureBytes,
  checkedBulkOptions,
  checkedPair,
  checkList,
  type DeleteResult,
  type GetResult,
  GetTogetherCall,
  getTogether,
  getTogetherOptions,
  type Key,
  type KeyCall,
  type Method,
  methods,
  noOptions,
  type PutResult,
  type ReadOptions,
  type Settled,
  type TogetherReader,
  toBytes,
  unorderedOption,
  validateBatchFields,
  type WriteOptions,
} from '../../protocol/calls/index.js';
import { batchMethods, wireValueOf } from './batch.js';
import type { CallIntake } from './intake.js';

type Options = ReadOptions & WriteOptions & Abortable;

/** Keys and values by their position in the call. `keyAt` throws for an invalid entry. */
type ManyKeys = {
  readonly count: number;
  readonly keyAt: (index: number) => Key;
  readonly valueAt: (index: number) => Key;
};

const noValue = (): Key => '';

const withoutValues = (keys: readonly Key[]): ManyKeys => ({
  count: keys.length,
  keyAt: (index) => keys[index] as Key,
  valueAt: noValue,
});

/** Under one request id, a second write of a key would get the response of the first and be lost. */
function refuseConflictingPairs(pairs: readonly (readonly [key: Key, value: Key])[]): void {
  const isBytes = optionKinds.textOrBytes.accepts;
  const values = new Map<string, Buffer>();
  for (const pair of pairs.filter((entry) => Array.isArray(entry) && entry.every(isBytes) && entry.length === 2)) {
    const [key, value] = [toBytes(pair[0], 'key'), toBytes(pair[1], 'value')];
    if (values.get(bytesToMapKey(key))?.equals(value) === false) {
      const message = `the key ${JSON.stringify(key.toString())} is given twice with different values; with a request id, each key can be written only once`;
      throw new RingraftError('BAD_REQUEST', message, { fields: { option: 'requestId' } });
    }
    values.set(bytesToMapKey(key), value);
  }
}

export class BulkCalls {
  constructor(
    private readonly caller: Caller,
    private readonly intake: CallIntake,
    private readonly transport: Pick<ClientTransport, 'findBulkError' | 'checkBulk'>,
  ) {}

  async getMany(bucket: string, keys: readonly Key[], options: ReadOptions): Promise<Settled<GetResult | undefined>[]> {
    // A revision belongs to one key, so the options are those of a read without one.
    const callOptions = checkedBulkOptions(keys, options, methods.exists.options.either);
    return this.askMany(methods.get, bucket, withoutValues(keys), callOptions);
  }

  async putMany(
    bucket: string,
    pairs: readonly (readonly [key: Key, value: Key])[],
    options: WriteOptions,
  ): Promise<Settled<PutResult>[]> {
    const callOptions = checkedBulkOptions(pairs, options, methods.put.options.either);
    if (callOptions.requestId !== undefined) refuseConflictingPairs(pairs);
    const pairAt = (index: number): readonly [Key, Key] => pairs[index] as readonly [Key, Key];
    const keys = {
      count: pairs.length,
      keyAt: (index: number) => checkedPair(pairAt(index))[0],
      valueAt: (index: number) => pairAt(index)[1],
    };
    return this.askMany(methods.put, bucket, keys, callOptions);
  }

  async deleteMany(bucket: string, keys: readonly Key[], options: WriteOptions): Promise<Settled<DeleteResult>[]> {
    const callOptions = checkedBulkOptions(keys, options, methods.delete.options.either);
    return this.askMany(methods.delete, bucket, withoutValues(keys), callOptions);
  }

  async batch(bucket: string, operations: readonly BatchOperation[], extraArgs: []): Promise<Settled<BatchResult>[]> {
    checkList(operations, 'operations');
    refuseExtraOptions('batch, whose operations have options of their own,', extraArgs);
    return this.askBatch(bucket, operations);
  }

  /** Unlike the others, it is a single call with a single outcome. */
  getTogether(
    bucket: string,
    keys: readonly Key[],
    options: Pick<ReadOptions, 'timeoutMs'>,
  ): Promise<readonly (GetResult | undefined)[]> {
    return new Promise((resolve, reject) => {
      const checked: Options = checkedBulkOptions(keys, options, getTogetherOptions);
      const capturedKeys = keys.map((key) => captureBytes(key, 'key'));
      const callOptions = { [abortSignal]: checked[abortSignal], [unorderedOption]: true };
      const readerFor = (stepMs: () => number): TogetherReader => ({
        getMany: (keySubset) =>
          this.getMany(bucket, keySubset, {
            ...callOptions,
            timeoutMs: stepMs(),
            consistency: 'linearizable',
            available: false,
          }),
        transact: (request) => this.caller.transact(bucket, request, { ...callOptions, timeoutMs: stepMs() }),
      });
      const read = (stepMs: () => number, checkDeadline: () => void) =>
        getTogether(readerFor(stepMs), capturedKeys, checkDeadline);
      this.caller.submit(
        new GetTogetherCall(bucket, capturedKeys, this.caller.timeoutOf(checked), read, resolve, reject),
        callOptions,
      );
    });
  }

  private askMany<T>(method: Method<T>, bucket: string, keys: ManyKeys, options: Options): Promise<Settled<T>[]> {
    const { caller } = this;
    this.intake.checkOpen();
    const callOptions = caller.prepareOptions(method, options);
    const outcomes = this.submitAll<T>(keys.count, (index, { onResult, onError }, capture) =>
      caller.createCall(
        method,
        bucket,
        keys.keyAt(index),
        keys.valueAt(index),
        callOptions,
        onResult,
        onError,
        capture,
      ),
    );
    return this.transport.checkBulk?.(bucket, outcomes, { method, options }) ?? outcomes;
  }

  private askBatch(bucket: string, operations: readonly BatchOperation[]): Promise<Settled<BatchResult>[]> {
    const { caller } = this;
    this.intake.checkOpen();
    const outcomes = this.submitAll<BatchResult>(operations.length, (index, { onResult, onError }, capture) => {
      const operation = operations[index] as BatchOperation;
      const validationError = validateBatchFields(operation);
      if (validationError !== undefined) throw validationError;
      const { op, key, options = noOptions } = operation;
      const method = batchMethods[op];
      const callOptions = caller.prepareOptions(method, options);
      return caller.createCall(method, bucket, key, wireValueOf(operation), callOptions, onResult, onError, capture);
    });
    return this.transport.checkBulk?.(bucket, outcomes) ?? outcomes;
  }

  private submitAll<T>(
    count: number,
    callAt: (index: number, outcomes: BulkOutcomes<T>, capture: CaptureMode) => KeyCall,
  ): Promise<Settled<T>[]> {
    const { caller, intake } = this;
    const outcomes = new BulkOutcomes<T>(count, this.transport.findBulkError);
    const backlog = intake.backlogFor(outcomes, count);
    for (let index = 0; index < count; index++) {
      let call: KeyCall;
      try {
        // A backlog copies the bytes itself.
        call = callAt(index, outcomes, backlog === undefined ? caller.settings.capture : 'allButBytes');
      } catch (error) {
        outcomes.onError(error as Error, index);
        continue;
      }
      call.index = index;
      call.bulkGroup = outcomes;
      caller.submit(call, call.options as Options, backlog);
    }
    if (backlog !== undefined) intake.start(backlog);
    return outcomes.promise;
  }
}
