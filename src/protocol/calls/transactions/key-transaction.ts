/** Expresses a single-key operation as a transaction with the same effect, and converts the result back. */
import { emptyBytes, isRingraftError } from '../../../base/index.js';
import { blankResult, ConsistencyLevel, type OperationResult } from '../../wire/index.js';
import type { Method } from '../methods.js';
import { levelOf } from '../results.js';
import type { ReadOptions, WriteOptions } from '../types.js';
import { checkOneCondition, checkTransaction, operationFields } from './fields.js';
import {
  type TransactionOutcome,
  type TransactionRequest,
  type TransactionResult,
  type TransactionWork,
  transactionOpNames,
} from './types.js';

/** The limit on what a stand-in writes, and on what it reads. A shard stores a transaction's result on disk. */
export const maxStandInBytes = 16 * 1024;

const opNames = new Map([...transactionOpNames, ['exists', 'get'], ['getdel', 'delete']] as const);

/**
 * Returns undefined if no transaction does the same, or the options are invalid. A request id is among the options that
 * rule it out, because a repeat of the call could not use a transaction's stored outcome.
 */
export function keyTransactionOf(
  { name, takes, tellsOldValue }: Method<unknown>,
  key: Buffer,
  value: Buffer,
  options: ReadOptions & WriteOptions,
): TransactionRequest | undefined {
  const op = opNames.get(name);
  if (op === undefined || key.length === 0) return undefined;
  const { ifAbsent, ifRevision, ifValue, consistency, available: _available, timeoutMs: _timeoutMs, ...rest } = options;
  const fields = Object.entries(rest).filter(([, option]) => option !== undefined);
  if (!fields.every(([field]) => field in operationFields[op])) return undefined;
  const argument = takes === 'amount' ? { by: Number(value.toString()) } : takes && { value };
  const work = { ...Object.fromEntries(fields), op, key, ...argument, bucket: undefined } as TransactionWork;
  const get = { op: 'get', key } as const;
  const revision = ifAbsent === true ? 0 : ifRevision;
  const hasCondition = revision !== undefined || ifValue !== undefined;
  if (hasCondition && op === 'get') return undefined;
  // A shard evaluates a comparison in its turn, whereas the condition of an operation needs a read beforehand.
  const request = {
    do: tellsOldValue ? [get, work] : [work],
    ...(hasCondition && { if: [{ key, revision, value: ifValue }], else: [get] }),
  };
  try {
    levelOf(consistency);
    checkOneCondition(options);
    checkTransaction(request, undefined);
    return request;
  } catch (error) {
    if (!isRingraftError(error)) throw error;
    return undefined;
  }
}

/** If the condition has failed, this is the state of the key. */
export function keyResultOf({ results }: TransactionResult): OperationResult {
  const {
    found,
    revision = 0,
    expiresAtMs = 0,
    number,
    bytes,
    maybeStale = false,
  } = results.at(-1) as TransactionOutcome;
  return Object.assign(blankResult(), {
    found,
    revision,
    expiresAtMs,
    value: results[0]?.value ?? emptyBytes,
    number: number ?? bytes ?? 0,
    servedLevel: maybeStale ? ConsistencyLevel.One : ConsistencyLevel.Linearizable,
    maybeStale,
  });
}
