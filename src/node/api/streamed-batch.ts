/**
 * A batch whose results are sent as they become known, in one or more responses. A client uses it for independent calls,
 * so a shard without a leader or a locked key must not delay the other results.
 *
 * Invariants:
 * 1. Every operation gets exactly one result. Only the last response lacks `more`.
 * 2. A known result waits at most `lingerMs` for others.
 * 3. Less than two messages of results are held at a time, however large the values are.
 */
import { isRingraftError, RingraftError, type Timer } from '../../base/index.js';
import { encodePublicAnswer, streamedHeader } from '../../protocol/wire/index.js';
import { doneWithoutSpace, type Item, noSpace, parseItems } from './batch.js';
import type { SendEarly, Serving, Work } from './endpoint.js';
import { badRequest, type Fields } from './fields.js';
import { type Answer, type AnswerFields, errorFields, type Form, headersOf } from './response.js';

const lingerMs = 10;
/** A larger result is replaced by TOO_LARGE. A response is sent once it holds twice as much. */
const maxResultBytes = 16 * 1024;

export function prepareStreamedBatch(fields: Fields, bucket: string, form: Form, header: string): Work {
  if (header !== 'true') throw badRequest(`header ${streamedHeader} is true, or absent`);
  if (form !== 'protobuf') throw badRequest(`header ${streamedHeader} needs a protobuf body`);
  const items = parseItems(fields);
  return {
    weight: Math.max(1, items.length),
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
  run(items: readonly (Item | RingraftError)[]): Promise<Answer> {
    if (items.length === 0) {
      // With an empty batch, a client tests whether NATS passes on a second response. Between accounts it may not.
      this.sendKnown();
      return Promise.resolve(this.response());
    }
    this.open = items.length;
    return new Promise((resolve) => {
      this.finish = resolve;
      for (let at = 0; at < items.length; at++) this.start(at, items[at] as Item | RingraftError);
    });
  }

  private start(at: number, item: Item | RingraftError): void {
    if (isRingraftError(item)) {
      this.serving.count(undefined, 0, item);
      this.serving.onLostWrite?.(item);
      this.add(at, encodeError(item));
      return;
    }
    const { client, clock } = this.serving;
    const { operation, asked } = item;
    if (operation.tellsOldValue) {
      this.settle(at, item, badRequest(`a streamed batch has no space for the value of ${operation.name}`));
      return;
    }
    const fail = (error: unknown): void => {
      if (!isRingraftError(error)) throw error;
      this.settle(at, item, error);
    };
    void client.run(this.bucket, asked).then((result) => {
      let shown: AnswerFields;
      try {
        shown = operation.show(result, clock.wallMs());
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
    this.sendEarly(this.response(true), Math.max(1, this.open));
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
