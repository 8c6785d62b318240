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
/** A larger result is replaced by TOO_LARGE. A response is sent once it holds twice as much. */
const maxResultBytes = 16 * 1024;
/** A client's single calls come in batches up to this size, and weigh as they would alone. A larger batch is a bulk call. */
const maxSingleCalls = 128;

const weightOf = (operations: number): number =>
  Math.max(Math.min(operations, maxSingleCalls), batchWeight(operations));

const refusingOldValue = (item: Items[number]): Items[number] =>
  isItem(item) && item.operation.tellsOldValue
    ? badRequest(`a streamed batch has no space for the value of ${item.operation.name}`)
    : item;

export function prepareStreamedBatch(fields: Fields, bucket: string, form: Form, headers: BusHeaders): Work {
  if (headers[streamedHeader] !== 'true') throw badRequest(`header ${streamedHeader} is true, or absent`);
  if (form !== 'protobuf') throw badRequest(`header ${streamedHeader} needs a protobuf body`);
  const items = parseItems(fields, headers).map(refusingOldValue);
  return {
    weight: weightOf(items.length),
    stream: (serving, sendEarly) => new StreamedBatch(serving, bucket, sendEarly).run(items),
  };
}

class StreamedBatch {
  /** The encoded results that have not been sent. Concatenated protobuf messages decode as one. */
  private pieces: Buffer[] = [];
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
    this.add(at, encodeError(error));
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
    const piece = isError ? encodeError(outcome) : this.encodeIfSmall(outcome);
    // The client repeats a read that did not fit, and it is counted then.
    if (piece !== undefined || !operation.isRead) {
      count(operation.name, clock.nowMs() - this.beganMs, isError ? outcome : undefined);
    }
    this.add(at, piece ?? encodeError(operation.isRead ? noSpace : doneWithoutSpace));
  }

  private encodeIfSmall(fields: AnswerFields): Buffer | undefined {
    if ((fields.value?.length ?? 0) > this.maxResultBytes) return undefined;
    const piece = encodePublicAnswer('KvBatchAnswer', { results: [fields] });
    return piece.length > this.maxResultBytes ? undefined : piece;
  }

  private add(at: number, piece: Buffer): void {
    this.pieces.push(piece);
    this.positions.push(at);
    this.bytes += piece.length;
    if (--this.open === 0) this.finish(this.response());
    else if (this.bytes >= 2 * this.maxResultBytes) this.sendKnown();
    else this.timer ??= this.serving.clock.after(lingerMs, () => this.sendKnown());
  }

  private sendKnown(): void {
    this.sendEarly(this.response(true), weightOf(this.open));
  }

  private response(more = false): Answer {
    const { pieces, positions } = this;
    this.timer?.cancel();
    this.timer = undefined;
    this.pieces = [];
    this.positions = [];
    this.bytes = 0;
    pieces.push(encodePublicAnswer('KvBatchAnswer', { positions, more }));
    return { payload: Buffer.concat(pieces), headers: headersOf('protobuf') };
  }
}

const encodeError = (error: RingraftError): Buffer =>
  encodePublicAnswer('KvBatchAnswer', { results: [{ error: errorFields(error) }] });
