/**
 * A batch whose results are sent as they become known, in one or more responses. A client uses it for independent calls,
 * so a shard without a leader or a locked key must not delay the other results.
 *
 * Invariants:
 * 1. Every operation gets exactly one result. Only the last response lacks `more`.
 * 2. A known result waits at most `lingerMs` for others.
 * 3. Less than two messages of results are held at a time, however large the values are.
 * 4. The operations on one key take effect in the order of the request.
 */
import { isRingraftError, RingraftError, type Timer } from '../../../base/index.js';
import type { OperationSink } from '../../../client/routing/index.js';
import type { BusHeaders } from '../../../protocol/transport/index.js';
import { encodePublicResponse, streamedHeader } from '../../../protocol/wire/index.js';
import type { FindBucket, PreparedRequest, RequestContext, SendEarly } from '../endpoint.js';
import type { KeyOperationOutcome, ParsedOperation } from '../operations.js';
import { badRequest, type RequestFieldReader } from '../requests/fields.js';
import {
  type EncodedResponse,
  errorFields,
  headersOf,
  type ResponseFields,
  type WireForm,
} from '../responses/response.js';
import { batchWeight, resultTooLargeError, writeResultTooLargeError } from './batch.js';
import { type BatchItems, isValidItem, parseItems, sameKeyChainsOf } from './batch-items.js';

const lingerMs = 10;
/** The size of a result without its value and lists. */
const resultOverheadBytes = 64;
/** A larger result is replaced by TOO_LARGE. A response is sent once it holds twice as much. */
const maxResultBytes = 16 * 1024;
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
  if (headers[streamedHeader] !== 'true') throw badRequest(`header ${streamedHeader} must be true, or absent`);
  if (form !== 'protobuf') throw badRequest(`header ${streamedHeader} requires a protobuf body`);
  const { items, hasSession } = parseItems(fields, bucket, headers, findBucket, true);
  return {
    weight: weightOf(items.length),
    stream: (context, sendEarly) => new StreamedBatch(context, sendEarly).run(bucket, items.map(rejectOldValueWrite)),
    hasSession,
  };
}

class StreamedBatch {
  /** The results that have not been sent, and an upper bound of their size. */
  private results: object[] = [];
  private positions: number[] = [];
  private bytes = 0;
  private pendingCount = 0;
  private timer: Timer | undefined;
  private resolveLastResponse: (lastResponse: EncodedResponse) => void = () => {};
  private readonly startedMs: number;
  private readonly maxResultBytes: number;

  constructor(
    private readonly context: RequestContext,
    private readonly sendEarly: SendEarly,
  ) {
    this.startedMs = context.clock.nowMs();
    this.maxResultBytes = Math.min(maxResultBytes, context.maxPayloadBytes / 4);
  }

  /** Resolves with the last response. */
  run(bucket: string, items: BatchItems): Promise<EncodedResponse> {
    if (items.length === 0) {
      // With an empty batch, a client tests whether NATS passes on a second response. Between accounts it may not.
      this.sendPartialResults();
      return Promise.resolve(this.takeResponse());
    }
    this.pendingCount = items.length;
    return new Promise((resolve, reject) => {
      this.resolveLastResponse = resolve;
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
        else if (!chains.has(position)) context.client.execute(bucket, item, sink, position);
      });
      for (const chain of new Set(chains.values())) chain.run(context, bucket, sink);
    });
  }

  private refuse(position: number, error: RingraftError): void {
    this.context.countOperation(undefined, 0, error);
    this.context.onLostWrite?.(error);
    this.addError(position, error);
  }

  private addOutcome(position: number, { operation }: ParsedOperation, outcome: KeyOperationOutcome): void {
    const { clock, countOperation } = this.context;
    const isError = outcome instanceof RingraftError;
    if (isError && !operation.isRead) this.context.onLostWrite?.(outcome);
    const bytes = isError ? 0 : sizeOf(outcome);
    const fits = bytes <= this.maxResultBytes;
    // The client repeats a read that did not fit, and it is counted then.
    if (fits || !operation.isRead)
      countOperation(operation.name, clock.nowMs() - this.startedMs, isError ? outcome : undefined);
    if (isError) this.addError(position, outcome);
    else if (fits) this.add(position, outcome, bytes);
    else this.addError(position, operation.isRead ? resultTooLargeError : writeResultTooLargeError);
  }

  private addError(position: number, error: RingraftError): void {
    const result = { error: errorFields(error) };
    this.add(position, result, encodedSize(result));
  }

  private add(position: number, result: object, bytes: number): void {
    this.results.push(result);
    this.positions.push(position);
    this.bytes += bytes;
    if (--this.pendingCount === 0) this.resolveLastResponse(this.takeResponse());
    else if (this.bytes >= 2 * this.maxResultBytes) this.sendPartialResults();
    else this.timer ??= this.context.clock.after(lingerMs, () => this.sendPartialResults());
  }

  private sendPartialResults(): void {
    this.sendEarly(this.takeResponse(true), weightOf(this.pendingCount));
  }

  private takeResponse(more = false): EncodedResponse {
    const { results, positions } = this;
    this.timer?.cancel();
    this.timer = undefined;
    this.results = [];
    this.positions = [];
    this.bytes = 0;
    return {
      payload: encodePublicResponse('KvBatchAnswer', { results, positions, more }),
      headers: headersOf('protobuf'),
    };
  }
}

const encodedSize = (result: object): number => encodePublicResponse('KvBatchAnswer', { results: [result] }).length;

/** Encodes only a result with lists, or one that may be near the limit. */
function sizeOf(fields: ResponseFields): number {
  const valueBytes = fields.value?.length ?? 0;
  const isSimple = valueBytes < 1024 && (fields.context ?? fields.versions ?? fields.keys) === undefined;
  return isSimple || valueBytes > maxResultBytes ? valueBytes + resultOverheadBytes : encodedSize(fields);
}
