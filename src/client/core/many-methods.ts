/** The multi-key methods. Each key is a separate operation with its own outcome, and outcomes are in request order. */
import { bytesToMapKey, optionKinds, RingraftError, refuseExtraOptions } from '../../base/index.js';
import type {
  BatchOperation,
  BatchResult,
  DeleteResult,
  GetResult,
  Key,
  PutResult,
  ReadOptions,
  Settled,
  TransactionOptions,
  TransactionRequest,
  TransactionResult,
  WriteOptions,
} from '../../protocol/calls/index.js';
import {
  checkedBulkOptions,
  checkedPair,
  checkList,
  type Method,
  methods,
  noOptions,
  toBytes,
} from '../../protocol/calls/index.js';
import { KeyMethods } from './key-methods.js';

/** Keys and values by their position in the call. `keyAt` throws for an invalid entry. */
export type ManyKeys = {
  readonly count: number;
  readonly keyAt: (index: number) => Key;
  readonly valueAt: (index: number) => Key;
};

const noValue = (): Key => '';

export abstract class ManyMethods extends KeyMethods {
  protected abstract askMany<T>(
    method: Method<T>,
    bucket: string,
    keys: ManyKeys,
    options: ReadOptions | WriteOptions,
  ): Promise<Settled<T>[]>;

  protected abstract askBatch(bucket: string, operations: readonly BatchOperation[]): Promise<Settled<BatchResult>[]>;

  abstract transact(
    bucket: string,
    request: TransactionRequest,
    options?: TransactionOptions,
  ): Promise<TransactionResult>;

  abstract getTogether(
    bucket: string,
    keys: readonly Key[],
    options?: Pick<ReadOptions, 'timeoutMs'>,
  ): Promise<readonly (GetResult | undefined)[]>;

  async getMany(
    bucket: string,
    keys: readonly Key[],
    options: ReadOptions = noOptions,
  ): Promise<Settled<GetResult | undefined>[]> {
    // A revision belongs to one key, so the options are those of a read without one.
    const callOptions = checkedBulkOptions(keys, options, methods.exists.options.either);
    return this.askMany(methods.get, bucket, withoutValues(keys), callOptions);
  }

  async putMany(
    bucket: string,
    pairs: readonly (readonly [key: Key, value: Key])[],
    options: WriteOptions = noOptions,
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

  async deleteMany(
    bucket: string,
    keys: readonly Key[],
    options: WriteOptions = noOptions,
  ): Promise<Settled<DeleteResult>[]> {
    const callOptions = checkedBulkOptions(keys, options, methods.delete.options.either);
    return this.askMany(methods.delete, bucket, withoutValues(keys), callOptions);
  }

  async batch(
    bucket: string,
    operations: readonly BatchOperation[],
    ...extraArgs: []
  ): Promise<Settled<BatchResult>[]> {
    checkList(operations, 'operations');
    refuseExtraOptions('batch, whose operations have options of their own,', extraArgs);
    return this.askBatch(bucket, operations);
  }
}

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

const withoutValues = (keys: readonly Key[]): ManyKeys => ({
  count: keys.length,
  keyAt: (index) => keys[index] as Key,
  valueAt: noValue,
});
