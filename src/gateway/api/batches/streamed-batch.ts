/**
 * A batch whose results are sent as they become known, in one or more responses. A client uses it for independent calls,
 * so a shard without a leader or a locked key must not delay the other results.
 *
 * Invariant: the operations on one key take effect in the order of the request.
 */
import { isRingraftError, RingraftError } from '../../../base/index.js';
import type { BusHeaders } from '../../../protocol/transport/index.js';
import { encodePublicResponse } from '../../../protocol/wire/index.js';
import type { OperationSink } from '../../../router/index.js';
import type { FindBucket, PreparedRequest, RequestContext, SendEarly } from '../endpoint.js';
import type { KeyOperationOutcome, ParsedOperation } from '../operations.js';
import { badRequest, type RequestFieldReader } from '../requests/fields.js';
import { type EncodedResponse, errorFields, type ResponseFields, type WireForm } from '../responses/response.js';
import { batchWeight, resultTooLargeError, writeResultTooLargeError } from './batch.js';
import { type BatchItems, isValidItem, parseItems, sameKeyChainsOf } from './batch-items.js';
import { checkStreamedHeader, maxStreamedResultBytes, ResponseStream, type StreamFormat } from './response-stream.js';

/** The size of a result without its value and lists. */
const resultOverheadBytes = 64;
/** A client's single calls come in batches up to this size, and weigh as they would alone. A larger batch is a bulk call. */
const maxFullWeightOperations = 128;

const weightOf = (operations: number): number =>
  Math.max(Math.min(operations, maxFullWeightOperations), batchWeight(operations));

const rejectOldValueWrite = (item: BatchItems[number]): BatchItems[number] =>
  isValidItem(item) && item.operation.returnsOldValue
    ? badRequest(`a streamed batch cannot return the value of ${item.operation.name}; send it separately`)
    : item;

export function prepareStreamedBatch(
  fields: RequestFieldReader,
  bucket: string,
  form: WireForm,
  headers: BusHeaders,
  findBucket: FindBucket,
): PreparedRequest {
  checkStreamedHeader(headers, form);
  const { items, hasSession } = parseItems(fields, bucket, headers, findBucket, true);
  return {
    weight: weightOf(items.length),
    stream: (context, sendEarly) => new StreamedBatch(context, sendEarly).run(bucket, items.map(rejectOldValueWrite)),
    hasSession,
  };
}

const format: StreamFormat<object> = {
  encode: (results, positions, more) => encodePublicResponse('KvBatchAnswer', { results, positions, more }),
  weightOf,
};

class StreamedBatch {
  private readonly stream: ResponseStream<object>;
  private readonly startedMs: number;

  constructor(
    private readonly context: RequestContext,
    sendEarly: SendEarly,
  ) {
    this.stream = new ResponseStream(context, sendEarly, format);
    this.startedMs = context.clock.nowMs();
  }

  /** Resolves with the last response. */
  run(bucket: string, items: BatchItems): Promise<EncodedResponse> {
    return this.stream.run(items.length, (reject) => {
      const { context } = this;
      const sink: OperationSink = {
        onResult: (result, position) => {
          const item = items[position] as ParsedOperation;
          this.addOutcome(position, item, item.operation.outcomeOf(result, context.clock));
        },
        onError: (error, position) =>
          isRingraftError(error) ? this.addOutcome(position, items[position] as ParsedOperation, error) : reject(error),
      };
      const chains = sameKeyChainsOf(items);
      items.forEach((item, position) => {
        if (!isValidItem(item)) this.refuse(position, item);
        else if (!chains.has(position)) context.router.forwarded.execute(bucket, item, sink, position);
      });
      for (const chain of new Set(chains.values())) chain.run(context, bucket, sink);
    });
  }

  private refuse(position: number, error: RingraftError): void {
    this.context.onItemError(error);
    this.addError(position, error);
  }

  private addOutcome(position: number, { operation }: ParsedOperation, outcome: KeyOperationOutcome): void {
    const { clock, countOperation } = this.context;
    const isError = outcome instanceof RingraftError;
    if (isError) this.context.onItemError(outcome, operation.isRead);
    const bytes = isError ? 0 : sizeOf(outcome);
    const fits = bytes <= this.stream.maxResultBytes;
    // The client repeats a read that did not fit, and it is counted then.
    if (fits || !operation.isRead)
      countOperation(operation.name, clock.nowMs() - this.startedMs, isError ? outcome : undefined);
    if (isError) this.addError(position, outcome);
    else if (fits) this.stream.add(position, outcome, bytes);
    else this.addError(position, operation.isRead ? resultTooLargeError : writeResultTooLargeError);
  }

  private addError(position: number, error: RingraftError): void {
    const result = { error: errorFields(error) };
    this.stream.add(position, result, encodedSize(result));
  }
}

const encodedSize = (result: object): number => encodePublicResponse('KvBatchAnswer', { results: [result] }).length;

/** Encodes only a result with lists, or one that may be near the limit. */
function sizeOf(fields: ResponseFields): number {
  const valueBytes = fields.value?.length ?? 0;
  const isSimple = valueBytes < 1024 && (fields.context ?? fields.versions ?? fields.keys) === undefined;
  return isSimple || valueBytes > maxStreamedResultBytes ? valueBytes + resultOverheadBytes : encodedSize(fields);
}
