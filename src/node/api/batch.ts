/**
 * The `batch` endpoint: several operations on keys of one bucket in one request, with one outcome each in one response.
 *
 * Invariants:
 * 1. The outcome of a write is never lost for lack of space. Space for the short form of every outcome is reserved at
 *    the start, and a batch with too many operations for that is refused before anything is done.
 * 2. Values are read no faster than they are placed in the response, so a small request cannot make a node buffer
 *    gigabytes.
 * 3. A value that a write removed is never lost for lack of space either. Such writes share half of the space, reserved
 *    at the start, and one whose value exceeds its share does nothing.
 */
import { isRingraftError, RingraftError } from '../../base/index.js';
import type { BatchOperation, BatchResult, Settled } from '../../client/core/index.js';
import { type OperationName, operationNames } from '../../protocol/operations/index.js';
import { encodePublicAnswer, maxPublicBatch } from '../../protocol/wire/index.js';
import type { Serving, Work } from './endpoint.js';
import { badRequest, type Fields, quoted } from './fields.js';
import { type KeyOperation, keyOperations } from './operations.js';
import { timeoutOf } from './options.js';
import { type Answer, type AnswerFields, errorFields, type Form, headersOf, jsonFields } from './response.js';
import { surroundingBytes, tellingWithin } from './response-budget.js';

/** The maximum size of an outcome's short form, which has no key, value or error message. */
const shortFormBytes = 256;
/**
 * The number of value reads in the first round, which also runs all other operations. Each further round is twice as
 * large.
 */
const firstRoundGets = 64;

export type Item = { readonly operation: KeyOperation; readonly asked: BatchOperation };
type Outcome = AnswerFields | RingraftError;

const tellsOldValue = (item: Item | RingraftError): boolean => !isRingraftError(item) && item.operation.tellsOldValue;

const readsValues = ({ op }: BatchOperation): boolean => op === 'get' || op === 'history';

/** The size of the values that were read, which is a lower bound on their encoded size. */
const valueBytesOf = ({ value, versions = [] }: AnswerFields): number =>
  versions.reduce((sum, version) => sum + version.value.length, value?.length ?? 0);

export const noSpace = new RingraftError('TOO_LARGE', 'no room is left in the answer; ask for it alone');
/**
 * The error for a write that was done but whose result does not fit. The result may have a long causal context, or, for
 * a retry, an old value that was sized for an earlier attempt with more space.
 */
export const doneWithoutSpace = new RingraftError(
  'TOO_LARGE',
  'the write was done, but no room is left in the answer for its result',
  { happened: 'unknown' },
);

function parseItem(open: () => Fields, timeoutMs: number | undefined): Item | RingraftError {
  try {
    const fields = open();
    const name = fields.string('op');
    if (name === undefined) throw badRequest(`${fields.nameOf('op')} is missing`);
    const operation = keyOperations.get(name as OperationName);
    if (operation === undefined) throw badRequest(`unknown op ${quoted(name)}; there are ${operationNames.join(', ')}`);
    const asked = operation.parse(fields);
    fields.finish();
    if (timeoutMs === undefined) return { operation, asked };
    return { operation, asked: { ...asked, options: { timeoutMs, ...asked.options } } as BatchOperation };
  } catch (error) {
    if (!isRingraftError(error)) throw error;
    return error;
  }
}

/**
 * The number of batched operations that weigh as much as one request. They cost a node much less than separate
 * requests.
 */
export const operationsPerRequest = 4;

/** An invalid operation becomes an error in its position. Throws if the batch as a whole is invalid. */
export function parseItems(fields: Fields): readonly (Item | RingraftError)[] {
  const timeoutMs = timeoutOf(fields);
  const opens = fields.list('ops');
  fields.finish();
  if (opens === undefined) throw badRequest(`${fields.nameOf('ops')} is missing`);
  if (opens.length > maxPublicBatch) {
    throw new RingraftError('TOO_LARGE', `a batch has at most ${maxPublicBatch} operations, not ${opens.length}`);
  }
  return opens.map((open) => parseItem(open, timeoutMs));
}

export function prepareBatch(fields: Fields, bucket: string, form: Form): Work {
  const items = parseItems(fields);
  const weight = Math.max(1, Math.ceil(items.length / operationsPerRequest));
  return { weight, run: (serving) => new BatchRun(serving, bucket, form, items).run() };
}

class BatchRun {
  private readonly pieces: Buffer[] = [];
  private freeBytes: number;
  /** The kinds of operation of which a result has not fitted. Later rounds skip reads of these kinds. */
  private readonly overflowed = new Set<BatchOperation['op']>();
  /** The space reserved for each write that returns an old value. */
  private readonly reservedBytes: number;

  constructor(
    private readonly serving: Serving,
    private readonly bucket: string,
    private readonly form: Form,
    private readonly items: readonly (Item | RingraftError)[],
  ) {
    this.freeBytes = serving.maxPayloadBytes - surroundingBytes - items.length * shortFormBytes;
    if (this.freeBytes < 0) {
      const most = Math.floor((serving.maxPayloadBytes - surroundingBytes) / shortFormBytes);
      throw new RingraftError('TOO_LARGE', `an answer has room for ${most} operations, not ${items.length}`);
    }
    const telling = items.filter(tellsOldValue).length;
    this.reservedBytes = telling === 0 ? 0 : Math.floor(this.freeBytes / (2 * telling));
    this.freeBytes -= telling * this.reservedBytes;
  }

  async run(): Promise<Answer> {
    const first: number[] = [];
    const later: number[] = [];
    let gets = 0;
    for (const [at, item] of this.items.entries()) {
      if (isRingraftError(item)) this.settle(at, item);
      else if (readsValues(item.asked) && ++gets > firstRoundGets) later.push(at);
      else first.push(at);
    }
    this.settleAll(first, await this.ask(first));
    for (let begin = 0, size = 2 * firstRoundGets; begin < later.length; begin += size, size *= 2) {
      await Promise.all(later.slice(begin, begin + size).map((at) => this.readOn(at)));
    }
    return this.answer();
  }

  private ask(places: readonly number[]): Promise<Settled<BatchResult>[]> {
    const { client } = this.serving;
    const asked = places.map((at) => {
      const item = this.items[at] as Item;
      return tellsOldValue(item) ? tellingWithin(this.reservedBytes, this.form, item.asked) : item.asked;
    });
    return client.batch(this.bucket, asked);
  }

  /**
   * Runs one read of a later round. Its result is encoded on arrival, so that a large round retains no values. An error
   * becomes this item's outcome, so that the outcomes of writes are not lost.
   */
  private async readOn(at: number): Promise<void> {
    const { asked } = this.items[at] as Item;
    try {
      if (this.overflowed.has(asked.op)) throw noSpace;
      this.settle(at, this.outcome(at, { ok: true, result: await this.serving.client.run(this.bucket, asked) }));
    } catch (error) {
      if (!isRingraftError(error)) throw error;
      this.settle(at, error);
    }
  }

  private settleAll(places: readonly number[], results: readonly Settled<BatchResult>[]): void {
    for (const [index, at] of places.entries())
      this.settle(at, this.outcome(at, results[index] as Settled<BatchResult>));
  }

  private outcome(at: number, settled: Settled<BatchResult>): Outcome {
    try {
      if (!settled.ok) throw settled.error;
      const { operation, asked } = this.items[at] as Item;
      const shown = operation.show(settled.result, this.serving.clock.wallMs());
      return { key: asked.key as Buffer, ...shown };
    } catch (error) {
      if (!isRingraftError(error)) throw error;
      return error;
    }
  }

  private settle(at: number, outcome: Outcome): void {
    const item = this.items[at] as Item | RingraftError;
    if (isRingraftError(outcome) && (isRingraftError(item) || !item.operation.isRead))
      this.serving.onLostWrite?.(outcome);
    if (tellsOldValue(item)) this.freeBytes += this.reservedBytes;
    const valueBytes = isRingraftError(outcome) ? 0 : valueBytesOf(outcome);
    const whole = valueBytes - shortFormBytes > this.freeBytes ? undefined : this.encode(outcome);
    const more = Math.max(0, (whole?.length ?? valueBytes) - shortFormBytes);
    if (whole !== undefined && more <= this.freeBytes) {
      this.freeBytes -= more;
      this.pieces[at] = whole;
    } else {
      if (valueBytes > 0 && !isRingraftError(item)) this.overflowed.add(item.asked.op);
      const piece = this.shortened(item, outcome);
      this.freeBytes -= Math.max(0, piece.length - shortFormBytes);
      this.pieces[at] = piece;
    }
  }

  /**
   * Encodes an outcome without its key or error message. If even that is too large, encodes an error that says whether
   * the operation happened.
   */
  private shortened(item: Item | RingraftError, outcome: Outcome): Buffer {
    const isRead = isRingraftError(item) || item.operation.isRead;
    const isValueRead =
      isRead &&
      !isRingraftError(outcome) &&
      (outcome.value !== undefined || valueBytesOf(outcome) > this.freeBytes + shortFormBytes);
    const short = isValueRead ? undefined : this.encode(outcome, true);
    if (short !== undefined && short.length - shortFormBytes <= this.freeBytes) return short;
    if (!isRingraftError(outcome)) return this.encode(isRead ? noSpace : doneWithoutSpace);
    return this.encode(new RingraftError(outcome.code, '', { happened: outcome.happened }));
  }

  private encode(outcome: Outcome, isShort = false): Buffer {
    let fields: object;
    if (isRingraftError(outcome)) {
      const error = errorFields(outcome);
      fields = { error: isShort ? { ...error, message: '' } : error };
    } else {
      const { key: _, ...rest } = outcome;
      const shown = isShort ? rest : outcome;
      fields = this.form === 'protobuf' ? shown : jsonFields(shown);
    }
    // Concatenated protobuf messages decode as one message with all their results.
    if (this.form === 'protobuf') return encodePublicAnswer('KvBatchAnswer', { results: [fields] });
    return Buffer.from(`${JSON.stringify(fields)},`);
  }

  private answer(): Answer {
    const headers = headersOf(this.form);
    if (this.form === 'protobuf') return { payload: Buffer.concat(this.pieces), headers };
    const results = Buffer.concat(this.pieces);
    const list = results.subarray(0, Math.max(0, results.length - 1));
    return { payload: Buffer.concat([Buffer.from('{"results":['), list, Buffer.from(']}')]), headers };
  }
}
