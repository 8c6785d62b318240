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
 * 4. The operations on one key take effect in the order of the request.
 */
import { isRingraftError, RingraftError } from '../../base/index.js';
import { type BatchOperation, type BatchResult, isGone, type Settled } from '../../client/core/index.js';
import type { BusMessage } from '../../protocol/transport/index.js';
import { encodePublicAnswer } from '../../protocol/wire/index.js';
import { chainsOf, type Item, type Items, isItem, type KeyChain, parseItems } from './batch-items.js';
import type { Serving, Work } from './endpoint.js';
import type { Fields } from './fields.js';
import { type Answer, type AnswerFields, errorFields, type Form, headersOf, jsonFields } from './response.js';
import { surroundingBytes, tellingWithin } from './response-budget.js';

/** The maximum size of an outcome's short form, which has no key, value or error message. */
export const shortFormBytes = 256;
/**
 * The number of value reads in the first round, which also runs all other operations that need not wait for a later
 * read. Each further round is twice as large.
 */
const firstRoundGets = 64;

type Outcome = AnswerFields | RingraftError;

const tellsOldValue = (item: Item | RingraftError): boolean => !isRingraftError(item) && item.operation.tellsOldValue;

const readsValues = ({ op }: BatchOperation): boolean => op === 'get' || op === 'history';

/** The size of the values that were read, which is a lower bound on their encoded size. */
const valueBytesOf = ({ value, versions = [] }: AnswerFields): number =>
  versions.reduce((sum, version) => sum + version.value.length, value?.length ?? 0);

export const noSpace = new RingraftError(
  'TOO_LARGE',
  'the result does not fit into the response of the batch; request it separately',
);
/**
 * The error for a write that was done but whose result does not fit. The result may have a long causal context, or, for
 * a retry, an old value that was sized for an earlier attempt with more space.
 */
export const doneWithoutSpace = new RingraftError(
  'TOO_LARGE',
  'the write succeeded, but its result does not fit into the response of the batch; use smaller batches',
  { happened: 'unknown' },
);

/**
 * The number of batched operations that weigh as much as one request. They cost a node much less than separate
 * requests.
 */
export const operationsPerRequest = 4;

export const batchWeight = (operations: number): number => Math.max(1, Math.ceil(operations / operationsPerRequest));

export function prepareBatch(fields: Fields, bucket: string, form: Form, headers: BusMessage['headers']): Work {
  const items = parseItems(fields, headers);
  return { weight: batchWeight(items.length), run: (serving) => new BatchRun(serving, bucket, form, items).run() };
}

type OnSettled = (at: number, settled: Settled<BatchResult>) => void;

export class BatchRun {
  private readonly items: Items;
  private readonly chains: ReadonlyMap<number, KeyChain>;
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
    items: Items,
  ) {
    this.freeBytes = serving.maxPayloadBytes - surroundingBytes - items.length * shortFormBytes;
    if (this.freeBytes < 0) {
      const most = Math.floor((serving.maxPayloadBytes - surroundingBytes) / shortFormBytes);
      throw new RingraftError(
        'TOO_LARGE',
        `a response can hold the results of at most ${most} operations, not ${items.length}; split the batch`,
      );
    }
    const telling = items.filter(tellsOldValue).length;
    this.reservedBytes = telling === 0 ? 0 : Math.floor(this.freeBytes / (2 * telling));
    this.freeBytes -= telling * this.reservedBytes;
    this.items = items.map((item) =>
      isItem(item) && tellsOldValue(item)
        ? { ...item, asked: tellingWithin(this.reservedBytes, form, item.asked) }
        : item,
    );
    this.chains = chainsOf(this.items);
  }

  async run(): Promise<Answer> {
    const [first = [], ...later] = this.rounds();
    const single = first.filter((at) => !this.chains.has(at));
    const results: Settled<BatchResult>[] = [];
    const keep: OnSettled = (at, settled) => {
      results[at] = settled;
    };
    const [ofSingle] = await Promise.all([
      this.runSingle(single.map((at) => (this.items[at] as Item).asked)),
      this.runRound(
        first.filter((at) => this.chains.has(at)),
        keep,
      ),
    ]);
    ofSingle.forEach((settled, index) => void keep(single[index] as number, settled));
    const gone = results.flatMap((settled) => (!settled.ok && isGone(settled.error) ? [settled.error] : []));
    if (gone[0] !== undefined && gone.length === first.length) throw gone[0];
    results.forEach((settled, at) => void this.settle(at, this.outcome(at, settled)));
    // These results are encoded on arrival, so that a large round retains no values.
    for (const round of later) await this.runRound(round, (at, settled) => this.settle(at, this.outcome(at, settled)));
    return this.answer();
  }

  /** A bucket that cannot be looked up fails the whole batch, unless the chains that run meanwhile may still find it. */
  private runSingle(operations: readonly BatchOperation[]): Promise<Settled<BatchResult>[]> {
    const results = this.serving.client.batch(this.bucket, operations);
    if (this.chains.size === 0) return results;
    return results.catch((error: Error) => operations.map(() => ({ ok: false, error })));
  }

  /** Runs a key's batch, whose values are expected to fit, in one round. Its results omit the key. */
  async runOnKey(onEnd: (at: number, error: RingraftError | undefined) => void): Promise<Answer> {
    await this.runRound(
      this.rounds()
        .flat()
        .sort((one, other) => one - other),
      (at, settled) => {
        const outcome = this.outcome(at, settled, false);
        onEnd(at, isRingraftError(outcome) ? outcome : undefined);
        this.settle(at, outcome);
      },
    );
    return this.answer();
  }

  /** Settles the invalid operations, and returns the positions of the others. */
  private rounds(): number[][] {
    const rounds: number[][] = [[]];
    const lastRounds = new Map<KeyChain | undefined, number[]>();
    let freeGets = firstRoundGets;
    for (const [at, item] of this.items.entries()) {
      if (!isItem(item)) {
        this.settle(at, item);
        continue;
      }
      const chain = this.chains.get(at);
      const isValueRead = readsValues(item.asked);
      if (isValueRead && freeGets-- === 0) freeGets += firstRoundGets * 2 ** (rounds.push([]) - 1);
      const round = (isValueRead ? rounds.at(-1) : (lastRounds.get(chain) ?? rounds[0])) as number[];
      round.push(at);
      if (chain !== undefined) lastRounds.set(chain, round);
    }
    return rounds;
  }

  /** An error becomes the outcome of its operation, so that the outcomes of writes are not lost. */
  private async runRound(positions: readonly number[], onSettled: OnSettled): Promise<void> {
    const { serving, bucket } = this;
    const groups = new Map<KeyChain | undefined, number[]>();
    for (const at of positions) {
      const { operation, asked } = this.items[at] as Item;
      const chain = this.chains.get(at);
      if (operation.isRead && this.overflowed.has(asked.op)) onSettled(at, { ok: false, error: noSpace });
      else if (groups.get(chain)?.push(at) === undefined) groups.set(chain, [at]);
    }
    const ends = [...groups].flatMap(([chain, group]) => {
      const results =
        chain?.run(serving, bucket, group) ??
        group.map((at) => serving.client.run(bucket, (this.items[at] as Item).asked));
      return group.map((at, index) =>
        (results[index] as Promise<BatchResult>).then(
          (result) => onSettled(at, { ok: true, result }),
          (error: Error) => onSettled(at, { ok: false, error }),
        ),
      );
    });
    await Promise.all(ends);
  }

  private outcome(at: number, settled: Settled<BatchResult>, hasKey = true): Outcome {
    try {
      if (!settled.ok) throw settled.error;
      const { operation, asked } = this.items[at] as Item;
      const shown = operation.show(settled.result, this.serving.clock.wallMs());
      return hasKey ? { key: asked.key as Buffer, ...shown } : shown;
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
