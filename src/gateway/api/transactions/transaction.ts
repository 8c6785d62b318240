/**
 * The `txn` endpoint: comparisons, then the operations of one of two branches, in one request.
 *
 * Invariant: the subject limits the keys that a request may name, because NATS permissions check only subjects. It
 * allows the keys of one bucket, those with a prefix, those of several buckets (transaction-scope.ts), or all keys if it
 * names no bucket.
 */

import { concatLists, isRingraftError, RingraftError } from '../../../base/index.js';
import {
  firstKeyOf,
  maxPipelinedTransactions,
  operationFields,
  type TransactionComparison,
  type TransactionOptions,
  type TransactionReceipt,
  type TransactionRequest,
  type TransactionWork,
  transactionOpNames,
} from '../../../protocol/calls/index.js';
import { requestOptions } from '../../../protocol/operations/index.js';
import type { BusMessage } from '../../../protocol/transport/index.js';
import {
  callOrderHeader,
  checkScopeSize,
  type OrderedCall,
  parseCallOrder,
  parseScope,
  parseSession,
  prefixOfTokens,
  resentHeader,
  scopeSeparator,
  streamedHeader,
  type TransactionScope,
} from '../../../protocol/wire/index.js';
import type { ForwardedTransaction } from '../../../router/index.js';
import { checkStreamedHeader } from '../batches/response-stream.js';
import type { PreparedRequest, RequestContext } from '../endpoint.js';
import { badRequest, quoted, type RequestFieldReader, requiredBytes } from '../requests/fields.js';
import { omitUndefined, parseOptions, timeoutOf } from '../requests/options.js';
import { BucketSession } from '../requests/session.js';
import type { EncodedResponse, WireForm } from '../responses/response.js';
import { type BatchItem, prepareIndependentBatch, prepareOrderedBatch } from './transaction-batches.js';
import { maxJsonBytesOf, transactionResponse } from './transaction-response.js';

/** The key prefix that the subject allows in each bucket. It is empty if the subject allows all buckets. */
type AllowedPrefixes = ReadonlyMap<string, Buffer>;

const stepsPerWeightUnit = 4;

/** Reads the key and bucket of one step. Throws DENIED if the subject does not allow them. */
function parseStepKey(
  fields: RequestFieldReader,
  allowedPrefixes: AllowedPrefixes,
): { readonly bucket: string; readonly key: Buffer } {
  const key = requiredBytes(fields, 'key');
  const bucket =
    fields.string('bucket') ?? (allowedPrefixes.size === 1 ? allowedPrefixes.keys().next().value : undefined);
  if (bucket === undefined) {
    throw badRequest(
      `${fields.nameOf('bucket')} is required, because the subject names ${allowedPrefixes.size === 0 ? 'no bucket' : 'several buckets'}`,
    );
  }
  if (allowedPrefixes.size === 0) return { bucket, key };
  const prefix = allowedPrefixes.get(bucket);
  if (prefix === undefined) {
    const buckets = `${allowedPrefixes.size === 1 ? 'bucket' : 'buckets'} ${[...allowedPrefixes.keys()].join(', ')}`;
    throw new RingraftError(
      'DENIED',
      `the transaction uses bucket ${quoted(bucket)}, but its subject allows only ${buckets}`,
    );
  }
  if (prefix.length > 0 && !key.subarray(0, prefix.length).equals(prefix)) {
    throw new RingraftError(
      'DENIED',
      `the subject of the transaction allows only keys that begin with ${quoted(prefix.toString())}`,
    );
  }
  return { bucket, key };
}

/** `bucket` and `prefix` are from the subject, and empty if it has none. Throws BAD_REQUEST or TOO_LARGE. */
function subjectLimitsOf(
  bucket: string,
  prefix: Buffer,
): { readonly allowedPrefixes: AllowedPrefixes; readonly scope?: TransactionScope } {
  if (bucket === '') return { allowedPrefixes: new Map() };
  // A stored scope has several buckets, so one bucket never contains it, whatever the prefix is.
  if (bucket !== scopeSeparator) return { allowedPrefixes: new Map([[bucket, prefix]]), scope: [] };
  const scope = parseScope(`${scopeSeparator}.${prefix}`);
  checkScopeSize(scope);
  return { allowedPrefixes: new Map(scope.map((part) => [part.bucket, prefixOfTokens(part.tokens)])), scope };
}

function parseComparison(fields: RequestFieldReader, allowedPrefixes: AllowedPrefixes): TransactionComparison {
  // Hot path: V8 gives an object that begins with a spread a new hidden class each time.
  const { bucket, key } = parseStepKey(fields, allowedPrefixes);
  const comparison = {
    bucket,
    key,
    is: fields.string('is') as TransactionComparison['is'],
    revision: fields.integer('revision', 0),
    value: fields.bytes('value'),
    number: fields.integer('number', Number.MIN_SAFE_INTEGER),
  };
  fields.finish();
  return omitUndefined<TransactionComparison>(comparison);
}

const optionsByOperation = new Map(
  Object.entries(operationFields).map(([op, fields]) => [op, requestOptions.filter(({ name }) => name in fields)]),
);

function parseOperation(fields: RequestFieldReader, allowedPrefixes: AllowedPrefixes): TransactionWork {
  const name = fields.string('op');
  const op = transactionOpNames.get(name ?? '');
  if (op === undefined) {
    const problem = name === undefined ? `${fields.nameOf('op')} is missing` : `unknown op ${quoted(name)}`;
    throw badRequest(`${problem}; in a transaction it must be one of ${[...transactionOpNames.keys()].join(', ')}`);
  }
  const { bucket, key } = parseStepKey(fields, allowedPrefixes);
  const work: Record<string, unknown> = { op, bucket, key };
  if (op === 'put' || op === 'append') work.value = requiredBytes(fields, 'value');
  if (op === 'incr') work.by = fields.integer('by', Number.MIN_SAFE_INTEGER) ?? 1;
  parseOptions(fields, optionsByOperation.get(op) ?? [], work);
  fields.finish();
  return work as TransactionWork;
}

/**
 * Reads the receipt, a value that is stored with the commit and returned to every retry. Only protobuf requests have
 * one, because in JSON it could make the response too large after the commit.
 */
function parseReceipt(fields: RequestFieldReader, allowedPrefixes: AllowedPrefixes): TransactionReceipt | undefined {
  const receiptFields = fields.nested?.('receipt');
  if (receiptFields === undefined) return undefined;
  const receipt = { ...parseStepKey(receiptFields, allowedPrefixes), value: requiredBytes(receiptFields, 'value') };
  receiptFields.finish();
  return receipt;
}

const parseList = <T>(
  fields: RequestFieldReader,
  name: string,
  allowedPrefixes: AllowedPrefixes,
  parseItem: (itemFields: RequestFieldReader, allowedPrefixes: AllowedPrefixes) => T,
): T[] => (fields.list(name) ?? []).map((openFields) => parseItem(openFields(), allowedPrefixes));

type TransactionParseContext = ReturnType<typeof subjectLimitsOf> & {
  readonly bucket: string;
  readonly form: WireForm;
  readonly isResent: boolean;
  /** The timeout of the batch, for a transaction without its own. */
  readonly timeoutMs?: number | undefined;
};
type ParsedTransaction = Pick<ForwardedTransaction, 'request' | 'options' | 'order' | 'session' | 'hasSessionId'> & {
  readonly weight: number;
  readonly hasSession: boolean;
  readonly hasMemorySession: boolean;
};

export function prepareTransaction(
  fields: RequestFieldReader,
  bucket: string,
  form: WireForm,
  prefix: Buffer,
  headers: BusMessage['headers'],
): PreparedRequest {
  const context = { bucket, form, isResent: headers?.[resentHeader] !== undefined, ...subjectLimitsOf(bucket, prefix) };
  const batch = (form === 'protobuf' && fields.list('batch')) || [];
  const isStreamed =
    form === 'protobuf' && headers?.[streamedHeader] !== undefined && (batch.length > 0 || !fields.hasUnreadFields());
  const orderText = headers?.[callOrderHeader];
  const orders = orderText === undefined ? undefined : parseCallOrder(orderText, Math.max(1, batch.length));
  const run = (requestContext: RequestContext, parsed: readonly ParsedTransaction[]) =>
    runInOrder(requestContext, context, parsed);
  if (batch.length === 0 && !isStreamed) {
    const parsed = parseTransaction(fields, context, orders?.[0]);
    const { weight, hasSession } = parsed;
    return {
      weight,
      hasSession,
      run: (requestContext) => run(requestContext, [parsed])[0] as Promise<EncodedResponse>,
    };
  }
  const batchContext = { ...context, timeoutMs: timeoutOf(fields) };
  fields.finish();
  if (isStreamed) checkStreamedHeader(headers, form);
  else if (orders === undefined) throw badRequest(`a batch of transactions requires the header ${callOrderHeader}`);
  if (batch.length > maxPipelinedTransactions) {
    throw new RingraftError(
      'TOO_LARGE',
      `a batch can have at most ${maxPipelinedTransactions} transactions, not ${batch.length}`,
    );
  }
  const items = batch.map((openFields, index): BatchItem<ParsedTransaction> => {
    try {
      return parseTransaction(openFields(), batchContext, orders?.[index]);
    } catch (error) {
      if (!isRingraftError(error)) throw error;
      return error;
    }
  });
  const hasSession = items.some((item) => !isRingraftError(item) && item.hasSession);
  return { hasSession, ...(isStreamed ? prepareIndependentBatch(items, run) : prepareOrderedBatch(items, run)) };
}

/** The attempts of a transaction may have different subjects, so its session belongs to the bucket of its first key. */
function readMemorySession(fields: RequestFieldReader, request: TransactionRequest): BucketSession | undefined {
  const text = fields.string('memorySession');
  if (text === undefined) return undefined;
  return new BucketSession(parseSession(text, 1), firstKeyOf(request, '')?.bucket ?? '');
}

/** Shards keep values on disk, and not in a session. */
const mayReturnValues = (request: TransactionRequest): boolean =>
  request.receipt !== undefined || concatLists(request.do ?? [], request.else ?? []).some(({ op }) => op === 'get');

function parseTransaction(
  fields: RequestFieldReader,
  context: TransactionParseContext,
  order: OrderedCall | undefined,
): ParsedTransaction {
  const { allowedPrefixes, bucket } = context;
  const request: TransactionRequest = {
    if: parseList(fields, 'if', allowedPrefixes, parseComparison),
    do: parseList(fields, 'then', allowedPrefixes, parseOperation),
    else: parseList(fields, 'else', allowedPrefixes, parseOperation),
    ...omitUndefined({ receipt: parseReceipt(fields, allowedPrefixes) }),
  };
  const session = BucketSession.read(fields, bucket);
  const memorySession = context.form === 'protobuf' ? readMemorySession(fields, request) : undefined;
  if (session !== undefined && memorySession !== undefined)
    throw badRequest('a transaction cannot have both a session and a memory_session');
  const sessionOnDisk = memorySession !== undefined && mayReturnValues(request) ? memorySession : session;
  const requestId = fields.string('requestId');
  const options = omitUndefined<TransactionOptions>({
    requestId: requestId ?? sessionOnDisk?.requestIdOf(0),
    timeoutMs: timeoutOf(fields) ?? context.timeoutMs,
  });
  fields.finish();
  const steps = [request.if, request.do, request.else].reduce((sum, list) => sum + (list?.length ?? 0), 0);
  return {
    request,
    options,
    order,
    session: memorySession?.placeOf(0),
    hasSessionId: requestId === undefined && sessionOnDisk !== undefined,
    hasSession: session !== undefined,
    hasMemorySession: memorySession !== undefined,
    weight: 1 + Math.ceil(steps / stepsPerWeightUnit),
  };
}

function runInOrder(
  { router, maxPayloadBytes, addWeight }: RequestContext,
  { bucket, form, isResent, scope: allowedScope, allowedPrefixes: subjectPrefixes }: TransactionParseContext,
  parsed: readonly ParsedTransaction[],
): Promise<EncodedResponse>[] {
  const transactions = parsed.map(({ request, options, order, session, hasSessionId, weight }) => {
    const maxJsonBytes = maxJsonBytesOf(request, form, maxPayloadBytes);
    // A resend that waits for its earlier copy does no work, and must not keep other transactions out.
    const onMergeChange = (isMerged: boolean): void => addWeight(isMerged ? -weight : weight);
    return {
      request,
      options,
      order,
      session,
      hasSessionId,
      isResent,
      maxJsonBytes,
      allowedScope,
      subjectPrefixes,
      onMergeChange,
    };
  });
  return router.forwarded
    .executeTransactions(bucket, transactions)
    .map(async (result, index) =>
      transactionResponse(form, await result, maxPayloadBytes, !parsed[index]?.hasMemorySession || null),
    );
}
