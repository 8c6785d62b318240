/**
 * The `txn` endpoint: comparisons, then the operations of one of two branches, in one request.
 *
 * Invariant: the subject limits the keys that a request may name, because NATS permissions check only subjects. It
 * allows the keys of one bucket, those with a prefix, those of several buckets (transaction-scope.ts), or all keys if it
 * names no bucket.
 */
import { isRingraftError, RingraftError } from '../../base/index.js';
import {
  type CallOrder,
  callOrder,
  forwarded,
  maxPipelinedTransactions,
  type TransactionComparison,
  type TransactionOptions,
  type TransactionReceipt,
  type TransactionRequest,
  type TransactionWork,
  transactionWords,
} from '../../client/core/index.js';
import { inOrder } from '../../client/routing/index.js';
import type { BusMessage } from '../../protocol/transport/index.js';
import {
  checkScopeSize,
  orderHeader,
  parseOrder,
  parseScope,
  prefixOfTokens,
  resentHeader,
  scopeMark,
  type TransactionScope,
} from '../../protocol/wire/index.js';
import type { Serving, Work } from './endpoint.js';
import { badRequest, type Fields, quoted, requiredBytes } from './fields.js';
import { conditions, defined, timeoutOf } from './options.js';
import type { Answer, Form } from './response.js';
import { batchAnswer, maxJsonBytesOf, transactionAnswer } from './transaction-response.js';

/** The key prefix that the subject allows in each bucket. It is empty if the subject allows all buckets. */
type Allowed = ReadonlyMap<string, Buffer>;

const stepsPerRequest = 4;

/** Reads the key and bucket of one step. Throws DENIED if the subject does not allow them. */
function keyOf(fields: Fields, allowed: Allowed): { readonly bucket: string; readonly key: Buffer } {
  const key = requiredBytes(fields, 'key');
  const bucket = fields.string('bucket') ?? (allowed.size === 1 ? allowed.keys().next().value : undefined);
  if (bucket === undefined) {
    throw badRequest(
      `${fields.nameOf('bucket')} is required, because the subject names ${allowed.size === 0 ? 'no bucket' : 'several buckets'}`,
    );
  }
  if (allowed.size === 0) return { bucket, key };
  const prefix = allowed.get(bucket);
  if (prefix === undefined) {
    const buckets = `${allowed.size === 1 ? 'bucket' : 'buckets'} ${[...allowed.keys()].join(', ')}`;
    throw new RingraftError(
      'DENIED',
      `the transaction uses bucket ${quoted(bucket)}, but its subject allows only ${buckets}`,
    );
  }
  if (!key.subarray(0, prefix.length).equals(prefix)) {
    throw new RingraftError(
      'DENIED',
      `the subject of the transaction allows only keys that begin with ${quoted(prefix.toString())}`,
    );
  }
  return { bucket, key };
}

/** `bucket` and `prefix` are from the subject, and empty if it has none. Throws BAD_REQUEST or TOO_LARGE. */
function limitsOf(bucket: string, prefix: Buffer): { readonly allowed: Allowed; readonly scope?: TransactionScope } {
  if (bucket === '') return { allowed: new Map() };
  // A stored scope has several buckets, so one bucket never contains it, whatever the prefix is.
  if (bucket !== scopeMark) return { allowed: new Map([[bucket, prefix]]), scope: [] };
  const scope = parseScope(`${scopeMark}.${prefix}`);
  checkScopeSize(scope);
  return { allowed: new Map(scope.map((part) => [part.bucket, prefixOfTokens(part.tokens)])), scope };
}

function comparisonOf(fields: Fields, allowed: Allowed): TransactionComparison {
  const comparison = {
    ...keyOf(fields, allowed),
    is: fields.string('is') as TransactionComparison['is'],
    revision: fields.integer('revision', 0),
    value: fields.bytes('value'),
    number: fields.integer('number', Number.MIN_SAFE_INTEGER),
  };
  fields.finish();
  return defined<TransactionComparison>(comparison);
}

function workOf(fields: Fields, allowed: Allowed): TransactionWork {
  const name = fields.string('op');
  const op = transactionWords.get(name ?? '');
  if (op === undefined) {
    const said = name === undefined ? `${fields.nameOf('op')} is missing` : `unknown op ${quoted(name)}`;
    throw badRequest(`${said}; in a transaction it must be one of ${[...transactionWords.keys()].join(', ')}`);
  }
  const takesValue = op === 'put' || op === 'append';
  const work = {
    op,
    ...keyOf(fields, allowed),
    ...(takesValue ? { value: requiredBytes(fields, 'value') } : {}),
    ...(op === 'incr' ? { by: fields.integer('by', Number.MIN_SAFE_INTEGER) ?? 1 } : {}),
    ...(op === 'get' || op === 'delete' ? {} : defined({ ttlMs: fields.integer('ttlMs', 1) })),
    ...(takesValue || op === 'incr' ? defined({ keepTtl: fields.boolean('keepTtl') }) : {}),
    ...(op === 'get' ? {} : conditions(fields)),
  };
  fields.finish();
  return work as TransactionWork;
}

/**
 * Reads the receipt, a value that is stored with the commit and returned to every retry. Only protobuf requests have
 * one, because in JSON it could make the response too large after the commit.
 */
function receiptOf(fields: Fields, allowed: Allowed): TransactionReceipt | undefined {
  const part = fields.part?.('receipt');
  if (part === undefined) return undefined;
  const receipt = { ...keyOf(part, allowed), value: requiredBytes(part, 'value') };
  part.finish();
  return receipt;
}

const listOf = <T>(fields: Fields, name: string, allowed: Allowed, read: (part: Fields, allowed: Allowed) => T): T[] =>
  (fields.list(name) ?? []).map((open) => read(open(), allowed));

type Context = ReturnType<typeof limitsOf> & {
  readonly bucket: string;
  readonly form: Form;
  readonly isResent: boolean;
};
type Parsed = { readonly weight: number; readonly run: (serving: Serving) => Promise<Answer> };

export function prepareTransaction(
  fields: Fields,
  bucket: string,
  form: Form,
  prefix: Buffer,
  headers: BusMessage['headers'],
): Work {
  const context = { ...limitsOf(bucket, prefix), bucket, form, isResent: headers?.[resentHeader] !== undefined };
  const batch = (form === 'protobuf' && fields.list('batch')) || [];
  const text = headers?.[orderHeader];
  const orders = text === undefined ? undefined : parseOrder(text, Math.max(1, batch.length));
  if (batch.length === 0) return parseTransaction(fields, context, orders?.[0]);
  fields.finish();
  if (orders === undefined) throw badRequest(`a batch of transactions requires the header ${orderHeader}`);
  if (batch.length > maxPipelinedTransactions) {
    throw new RingraftError(
      'TOO_LARGE',
      `a batch can have at most ${maxPipelinedTransactions} transactions, not ${batch.length}`,
    );
  }
  return parseBatch(batch, context, orders);
}

/** The batch stops at a transaction that is refused here, as at any other whose outcome is not stored. */
function parseBatch(batch: readonly (() => Fields)[], context: Context, orders: readonly CallOrder[]): Work {
  const parsed: Parsed[] = [];
  let refusals: PromiseRejectedResult[] = [];
  try {
    for (const [at, open] of batch.entries()) parsed.push(parseTransaction(open(), context, orders[at]));
  } catch (error) {
    if (!isRingraftError(error)) throw error;
    const skipped = new RingraftError('BUSY', 'an earlier transaction of the batch was refused; send this one again');
    refusals = batch.slice(parsed.length).map((_, at) => ({ status: 'rejected', reason: at === 0 ? error : skipped }));
  }
  return {
    weight: parsed.reduce((sum, { weight }) => sum + weight, 1),
    run: async (serving) => {
      const outcomes = await Promise.allSettled(inOrder(serving.client, () => parsed.map(({ run }) => run(serving))));
      return batchAnswer([...outcomes, ...refusals], serving.maxPayloadBytes);
    },
  };
}

function parseTransaction(fields: Fields, context: Context, order: CallOrder | undefined): Parsed {
  const { allowed, scope, bucket, form, isResent } = context;
  const request: TransactionRequest = {
    if: listOf(fields, 'if', allowed, comparisonOf),
    do: listOf(fields, 'then', allowed, workOf),
    else: listOf(fields, 'else', allowed, workOf),
    ...defined({ receipt: receiptOf(fields, allowed) }),
  };
  const given = defined<TransactionOptions>({ requestId: fields.string('requestId'), timeoutMs: timeoutOf(fields) });
  const options = { ...given, [callOrder]: order, [forwarded]: { isResent } };
  fields.finish();
  const steps = [request.if, request.do, request.else].reduce((sum, list) => sum + (list?.length ?? 0), 0);
  return {
    weight: 1 + Math.ceil(steps / stepsPerRequest),
    run: async ({ client, maxPayloadBytes }) => {
      const maxJsonBytes = maxJsonBytesOf(request, form, maxPayloadBytes);
      const done = await client.transact(bucket, request, options, maxJsonBytes, scope);
      return transactionAnswer(form, done, maxPayloadBytes);
    },
  };
}
