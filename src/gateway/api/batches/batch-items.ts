/** The operations of every kind of batch: how they are parsed, and how those on one key are run in order. */
import { bytesToMapKey, isRingraftError, RingraftError } from '../../../base/index.js';
import { shortenRequestId } from '../../../protocol/calls/index.js';
import { type OperationName, operationNames } from '../../../protocol/operations/index.js';
import type { BusMessage } from '../../../protocol/transport/index.js';
import {
  callOrderHeader,
  keyBatchHeader,
  maxPublicBatchOperations,
  parseCallOrder,
  requestHeaders,
} from '../../../protocol/wire/index.js';
import type { OperationSink } from '../../../router/index.js';
import type { FindBucket, RequestContext } from '../endpoint.js';
import { keyOperations, type ParsedOperation } from '../operations.js';
import { badRequest, quoted, type RequestFieldReader } from '../requests/fields.js';
import { bodyFieldsWithHeaders, optionHeadersOf } from '../requests/header-fields.js';
import { timeoutOf } from '../requests/options.js';
import { BucketSession } from '../requests/session.js';

/** An invalid operation is an error in its position. */
export type BatchItems = readonly (ParsedOperation | RingraftError)[];

export const isValidItem = (item: ParsedOperation | RingraftError): item is ParsedOperation =>
  !(item instanceof RingraftError);

/** Whether the header is an option of the batch itself. Each operation takes the others as if it were sent alone. */
export const isBatchHeader = (name: string): boolean =>
  name === requestHeaders.timeoutMs || name === requestHeaders.session;

const isOperationHeader = (name: string): boolean => !isBatchHeader(name) && name !== keyBatchHeader;

/** What the operations of a batch take from the request. */
type SharedOptions = {
  readonly timeoutMs: number | undefined;
  readonly headers: BusMessage['headers'];
  readonly findBucket: FindBucket;
  /** For each key, the number of writes so far that have their request id from a header. */
  writeCounts?: Map<string, number>;
};

/** A shard would take a key's second write with the same request id for a retry of the first, and skip it. */
function distinguishRequestId(item: ParsedOperation, shared: SharedOptions): void {
  const { options } = item;
  if (options.requestId === undefined) return;
  const key = bytesToMapKey(item.key);
  shared.writeCounts ??= new Map();
  const count = shared.writeCounts.get(key) ?? 0;
  shared.writeCounts.set(key, count + 1);
  // No header contains a line break, so this is not the id of another batch.
  if (count > 0) options.requestId = shortenRequestId(`${options.requestId}\n${count}`);
}

function parseItem(openFields: () => RequestFieldReader, shared: SharedOptions): ParsedOperation | RingraftError {
  const { timeoutMs, findBucket } = shared;
  try {
    const body = openFields();
    const name = body.string('op');
    if (name === undefined) throw badRequest(`${body.nameOf('op')} is missing`);
    const operation = keyOperations.get(name as OperationName);
    if (operation === undefined)
      throw badRequest(`unknown op ${quoted(name)}; it must be one of ${operationNames.join(', ')}`);
    // The parser may skip a field that has been read, so another reader looks for this one.
    const hasOwnId =
      shared.headers?.[requestHeaders.requestId] !== undefined && openFields().string('requestId') !== undefined;
    const headers = hasOwnId
      ? optionHeadersOf(shared.headers, (header) => header !== requestHeaders.requestId)
      : shared.headers;
    const fields = headers === undefined ? body : bodyFieldsWithHeaders({ operation, body, headers, findBucket });
    const item = operation.parse(fields);
    fields.finish();
    if (headers?.[requestHeaders.requestId] !== undefined) distinguishRequestId(item, shared);
    if (timeoutMs !== undefined) item.options.timeoutMs ??= timeoutMs;
    return item;
  } catch (error) {
    if (!isRingraftError(error)) throw error;
    return error;
  }
}

/** Gives the operations of a request the order that its header states. Throws BAD_REQUEST. */
export function applyCallOrderHeader(items: BatchItems, headers: BusMessage['headers']): void {
  const orderText = headers?.[callOrderHeader];
  if (orderText === undefined) return;
  parseCallOrder(orderText, items.length).forEach((order, index) => {
    const item = items[index] as ParsedOperation | RingraftError;
    // A fence refuses writes, so the right to read must not suffice for one.
    if (isValidItem(item))
      item.order = order.needsFence && item.operation.isRead ? { ...order, needsFence: false } : order;
  });
}

/**
 * Call it after `applyCallOrderHeader`. A request id takes precedence, and renewals and revocations of leases are
 * repeated without deduplication. So are reads, unless `remembersReads`.
 */
export function applySession(item: ParsedOperation, session: BucketSession, index = 0, remembersReads = false): void {
  const { name, isRead, returnsOldValue } = item.operation;
  const { options } = item;
  const isRemembered = isRead
    ? remembersReads &&
      (name === 'get' || name === 'exists') &&
      options.revision === undefined &&
      item.order !== undefined
    : options.requestId === undefined && name !== 'renew' && name !== 'revoke';
  if (!isRemembered) return;
  const requestId = returnsOldValue ? session.requestIdOf(index) : undefined;
  if (requestId !== undefined) options.requestId = requestId;
  else item.session = session.placeOf(index);
}

const skippedError = new RingraftError('BUSY', 'an earlier operation of the batch has timed out; send this one again');

/** Throws if the batch as a whole is invalid. */
export function parseItems(
  fields: RequestFieldReader,
  bucket: string,
  headers: BusMessage['headers'],
  findBucket: FindBucket,
  remembersReads: boolean,
): { readonly items: BatchItems; readonly hasSession: boolean } {
  const timeoutMs = timeoutOf(fields);
  const openers = fields.list('ops');
  const session = BucketSession.read(fields, bucket, openers?.length);
  fields.finish();
  if (openers === undefined) throw badRequest(`${fields.nameOf('ops')} is missing`);
  if (openers.length > maxPublicBatchOperations) {
    throw new RingraftError(
      'TOO_LARGE',
      `a batch can have at most ${maxPublicBatchOperations} operations, not ${openers.length}`,
    );
  }
  const shared = { timeoutMs, headers: optionHeadersOf(headers, isOperationHeader), findBucket };
  const items = openers.map((openFields) => parseItem(openFields, shared));
  applyCallOrderHeader(items, headers);
  if (session === undefined) return { items, hasSession: false };
  // Another node may have a copy of an operation that has expired in the queue, and no later one may overtake it.
  let hasExpiredItem = false;
  items.forEach((item, index) => {
    if (!isValidItem(item)) hasExpiredItem ||= item.code === 'TIMEOUT';
    else if (hasExpiredItem) items[index] = skippedError;
    else applySession(item, session, index, remembersReads);
  });
  return { items, hasSession: true };
}

/** The operations of a batch on one key, of which at least one writes. */
export class SameKeyOperationChain {
  private needsFence = false;
  private writer: number | undefined;

  constructor(
    private readonly items: BatchItems,
    readonly positions: readonly number[],
  ) {}

  /** Runs some of the operations, and gives the sink their positions. The earlier ones must have ended. */
  run({ router, newWriterId }: RequestContext, bucket: string, sink: OperationSink, positions = this.positions): void {
    const operations = positions.map((position) => {
      const item = this.items[position] as ParsedOperation;
      if (item.order === undefined) {
        this.writer ??= newWriterId();
        item.order = { writer: this.writer, sequence: position + 1, needsFence: false };
      }
      if (this.needsFence && !item.operation.isRead) item.order = { ...item.order, needsFence: true };
      return item;
    });
    router.forwarded.executeInOrder(bucket, operations, {
      onResult: (result, index) => sink.onResult(result, positions[index] as number),
      onError: (error, index) => {
        this.needsFence ||= isRingraftError(error) && error.happened === 'unknown';
        sink.onError(error, positions[index] as number);
      },
    });
  }
}

/** The chain of each position that is part of one. */
export function sameKeyChainsOf(items: BatchItems): ReadonlyMap<number, SameKeyOperationChain> {
  const chains = new Map<number, SameKeyOperationChain>();
  const isWrite = (item: BatchItems[number] | undefined): boolean =>
    !!item && isValidItem(item) && !item.operation.isRead;
  if (!items.some(isWrite)) return chains;
  const byKey = new Map<string, number[]>();
  items.forEach((item, index) => {
    if (!isValidItem(item)) return;
    const key = bytesToMapKey(item.key);
    if (byKey.get(key)?.push(index) === undefined) byKey.set(key, [index]);
  });
  for (const positions of byKey.values()) {
    if (positions.length === 1 || !positions.some((index) => isWrite(items[index]))) continue;
    const chain = new SameKeyOperationChain(items, positions);
    for (const index of positions) chains.set(index, chain);
  }
  return chains;
}
