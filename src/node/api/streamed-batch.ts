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
import { isRingraftError, RingraftError, type Timer } from '../../base/index.js';
import type { BatchResult } from '../../client/core/index.js';
import type { BusHeaders } from '../../protocol/transport/index.js';
import { encodePublicAnswer, streamedHeader } from '../../protocol/wire/index.js';
import { batchWeight, doneWithoutSpace, noSpace } from './batch.js';
import { chainsOf, type Item, type Items, isItem, parseItems } from './batch-items.js';
import type { SendEarly, Serving, Work } from './endpoint.js';
import { badRequest, type Fields } from './fields.js';
import { type Answer, type AnswerFields, errorFields, type Form, headersOf } from './response.js';

const lingerMs = 10;
/** The size of a result without its value and lists. */
const maxScalarBytes = 64;
/** A larger result is replaced by TOO_LARGE. A response is sent once it holds twice as much. */
const maxResultBytes = 16 * 1024;
/** A client's single calls come in batches up to this size, and weigh as they would alone. A larger batch is a bulk call. */
const maxSingleCalls = 128;

const weightOf = (operations: number): number =>
  Math.max(Math.min(operations, maxSingleCalls), batchWeight(operations));

const refusingOldValue = (item: Items[number]): Items[number] =>
  isItem(item) && item.operation.tellsOldValue
    ? badRequest(`a streamed batch cannot return the value of ${item.operation.name}; send it separately`)
    : item;

export function prepareStreamedBatch(fields: Fields, bucket: string, form: Form, headers: BusHeaders): Work {
  if (headers[streamedHeader] !== 'true') throw badRequest(`header ${streamedHeader} must be true, or absent`);
  if (form !== 'protobuf') throw badRequest(`header ${streamedHeader} requires a protobuf body`);
  const items = parseItems(fields, headers).map(refusingOldValue);
  return {
    weight: weightOf(items.length),
    stream: (serving, sendEarly) => new StreamedBatch(serving, bucket, sendEarly).run(items),
  };
}

class StreamedBatch {
  /** The results that have not been sent, and an upper bound of their size. */
  private results: object[] = [];
  private positions: number[] = [];
  private bytes = 0;
  private open = 0;
  private timer: Timer | undefined;
  private finish: (last: Answer) => void = () => {};
  private readonly beganMs: number;
  private readonly maxResultBytes: number;

  constructor(
    private readonly serving: Serving,
    private readonly bucket: string,
    private readonly sendEarly: SendEarly,
  ) {
    this.beganMs = serving.clock.nowMs();
    this.maxResultBytes = Math.min(maxResultBytes, serving.maxPayloadBytes / 4);
  }

  /** Resolves with the last response. */
  run(items: Items): Promise<Answer> {
    if (items.length === 0) {
      // With an empty batch, a client tests whether NATS passes on a second response. Between accounts it may not.
      this.sendKnown();
      return Promise.resolve(this.response());
    }
    this.open = items.length;
    return new Promise((resolve) => {
      this.finish = resolve;
      const { serving } = this;
      const chains = chainsOf(items);
      items.forEach((item, at) => {
        if (!isItem(item)) this.refuse(at, item);
        else if (!chains.has(at)) this.follow(at, item, serving.client.run(this.bucket, item.asked));
      });
      for (const chain of new Set(chains.values())) {
        const results = chain.run(serving, this.bucket);
        for (const [index, at] of chain.positions.entries())
          this.follow(at, items[at] as Item, results[index] as Promise<BatchResult>);
      }
    });
  }

  private refuse(at: number, error: RingraftError): void {
    this.serving.count(undefined, 0, error);
    this.serving.onLostWrite?.(error);
    this.addError(at, error);
  }

  private follow(at: number, item: Item, running: Promise<BatchResult>): void {
    const fail = (error: unknown): void => {
      if (!isRingraftError(error)) throw error;
      this.settle(at, item, error);
    };
    void running.then((result) => {
      let shown: AnswerFields;
      try {
        shown = item.operation.show(result, this.serving.clock.wallMs());
      } catch (error) {
        fail(error);
        return;
      }
      this.settle(at, item, shown);
    }, fail);
  }

  private settle(at: number, { operation }: Item, outcome: AnswerFields | RingraftError): void {
    const { clock, count } = this.serving;
    const isError = outcome instanceof RingraftError;
    if (isError && !operation.isRead) this.serving.onLostWrite?.(outcome);
    const bytes = isError ? 0 : sizeOf(outcome);
    const fits = bytes <= this.maxResultBytes;
    // The client repeats a read that did not fit, and it is counted then.
    if (fits || !operation.isRead) count(operation.name, clock.nowMs() - this.beganMs, isError ? outcome : undefined);
    if (isError) this.addError(at, outcome);
    else if (fits) this.add(at, outcome, bytes);
    else this.addError(at, operation.isRead ? noSpace : doneWithoutSpace);
  }

  private addError(at: number, error: RingraftError): void {
    const result = { error: errorFields(error) };
    this.add(at, result, encodedSize(result));
  }

  private add(at: number, result: object, bytes: number): void {
    this.results.push(result);
    this.positions.push(at);
    this.bytes += bytes;
    if (--this.open === 0) this.finish(this.response());
    else if (this.bytes >= 2 * this.maxResultBytes) this.sendKnown();
    else this.timer ??= this.serving.clock.after(lingerMs, () => this.sendKnown());
  }

  private sendKnown(): void {
    this.sendEarly(this.response(true), weightOf(this.open));
  }

  private response(more = false): Answer {
    const { results, positions } = this;
    this.timer?.cancel();
    this.timer = undefined;
    this.results = [];
    this.positions = [];
    this.bytes = 0;
    return {
      payload: encodePublicAnswer('KvBatchAnswer', { results, positions, more }),
      headers: headersOf('protobuf'),
    };
  }
}

const encodedSize = (result: object): number => encodePublicAnswer('KvBatchAnswer', { results: [result] }).length;

/** Encodes only a result with lists, or one that may be near the limit. */
function sizeOf(fields: AnswerFields): number {
  const valueBytes = fields.value?.length ?? 0;
  const isSimple = valueBytes < 1024 && (fields.context ?? fields.versions ?? fields.keys) === undefined;
  return isSimple || valueBytes > maxResultBytes ? valueBytes + maxScalarBytes : encodedSize(fields);
}
