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
 * 5. Text that was read becomes base64 only in place of an error, and only in space that no other result needs.
 */
import { isUtf8 } from 'node:buffer';
import { isRingraftError, RingraftError } from '../../../base/index.js';
import { isBucketGone, type Settled } from '../../../protocol/calls/index.js';
import type { BusMessage } from '../../../protocol/transport/index.js';
import { encodePublicResponse, type OperationResult } from '../../../protocol/wire/index.js';
import type { OperationSink } from '../../../router/index.js';
import type { FindBucket, PreparedRequest, RequestContext } from '../endpoint.js';
import { type KeyOperationOutcome, type ParsedOperation, ringraftErrorOrRethrow } from '../operations.js';
import type { RequestFieldReader } from '../requests/fields.js';
import {
  type EncodedResponse,
  encodeJson,
  errorFields,
  headersOf,
  jsonFields,
  maxOldValueBytesIn,
  type ResponseFields,
  responseOverheadBytes,
  type WireForm,
} from '../responses/response.js';
import {
  type BatchItems,
  isValidItem,
  parseItems,
  type SameKeyOperationChain,
  sameKeyChainsOf,
} from './batch-items.js';

/** The maximum size of an outcome's short form, which has no key, value or error message. */
export const maxShortOutcomeBytes = 256;
/**
 * The number of value reads in the first round, which also runs all other operations that need not wait for a later
 * read. Each further round is twice as large.
 */
const firstRoundGets = 64;

const returnsOldValue = (item: ParsedOperation | RingraftError): boolean =>
  !isRingraftError(item) && item.operation.returnsOldValue;

const readsValues = ({ method: { name } }: ParsedOperation): boolean => name === 'get' || name === 'history';

/**
 * A lower bound on the encoded size of the values that were read. It allows for base64, because encoding a round of
 * large values that do not fit would fill the heap with garbage within one turn of the event loop.
 */
function minValueBytesOf({ value, versions = [] }: ResponseFields, form: WireForm): number {
  const minBytesOf = (bytes: Buffer): number =>
    form === 'protobuf' || isUtf8(bytes) ? bytes.length : Math.ceil((4 * bytes.length) / 3);
  return versions.reduce((sum, version) => sum + minBytesOf(version.value), value ? minBytesOf(value) : 0);
}

export const resultTooLargeError = new RingraftError(
  'TOO_LARGE',
  'the result does not fit into the response of the batch; request it separately',
);
/**
 * The error for a write that was done but whose result does not fit. The result may have a long causal context, or, for
 * a retry, an old value that was sized for an earlier attempt with more space.
 */
export const writeResultTooLargeError = new RingraftError(
  'TOO_LARGE',
  'the write succeeded, but its result does not fit into the response of the batch; use smaller batches',
  { happened: 'unknown' },
);

/**
 * The number of batched operations that weigh as much as one request. They cost a node much less than separate
 * requests.
 */
export const operationsPerWeightUnit = 4;

export const batchWeight = (operations: number): number => Math.max(1, Math.ceil(operations / operationsPerWeightUnit));

export function prepareBatch(
  fields: RequestFieldReader,
  bucket: string,
  form: WireForm,
  headers: BusMessage['headers'],
  findBucket: FindBucket,
): PreparedRequest {
  const { items, hasSession } = parseItems(fields, bucket, headers, findBucket, false);
  return {
    weight: batchWeight(items.length),
    hasSession,
    run: (context) => new BatchRun(context, bucket, form, items).run(),
  };
}

type OnSettled = (position: number, settled: Settled<OperationResult>) => void;

export class BatchRun {
  private readonly chains: ReadonlyMap<number, SameKeyOperationChain>;
  private readonly encodedOutcomes: Buffer[] = [];
  private freeBytes: number;
  /** The kinds of operation of which a result has not fitted. Later rounds skip reads of these kinds. */
  private readonly overflowedOps = new Set<string>();
  /** By position, the reads that did not fit as text, encoded with base64. Together they are smaller than a message. */
  private readonly base64Reads = new Map<number, Buffer>();
  private base64ReadBytes = 0;
  /** The space reserved for each write that returns an old value. */
  private readonly bytesPerOldValue: number;

  constructor(
    private readonly context: RequestContext,
    private readonly bucket: string,
    private readonly form: WireForm,
    private readonly items: BatchItems,
  ) {
    this.freeBytes = context.maxPayloadBytes - responseOverheadBytes - items.length * maxShortOutcomeBytes;
    if (this.freeBytes < 0) {
      const maxOperations = Math.floor((context.maxPayloadBytes - responseOverheadBytes) / maxShortOutcomeBytes);
      throw new RingraftError(
        'TOO_LARGE',
        `a response can hold the results of at most ${maxOperations} operations, not ${items.length}; split the batch`,
      );
    }
    const oldValueWrites = items.filter(isValidItem).filter(returnsOldValue);
    this.bytesPerOldValue = oldValueWrites.length === 0 ? 0 : Math.floor(this.freeBytes / (2 * oldValueWrites.length));
    this.freeBytes -= oldValueWrites.length * this.bytesPerOldValue;
    for (const { options } of oldValueWrites)
      options.maxOldValueBytes = maxOldValueBytesIn(this.bytesPerOldValue, form);
    this.chains = sameKeyChainsOf(items);
  }

  async run(): Promise<EncodedResponse> {
    const [firstRound = [], ...laterRounds] = this.planRounds();
    const unchainedIndexes = firstRound.filter((position) => !this.chains.has(position));
    const results: Settled<OperationResult>[] = [];
    const storeResult: OnSettled = (position, settled) => {
      results[position] = settled;
    };
    const [unchainedResults] = await Promise.all([
      this.runUnchained(unchainedIndexes.map((position) => this.items[position] as ParsedOperation)),
      this.runRound(
        firstRound.filter((position) => this.chains.has(position)),
        storeResult,
      ),
    ]);
    unchainedResults.forEach(
      (settled, groupIndex) => void storeResult(unchainedIndexes[groupIndex] as number, settled),
    );
    const bucketGoneErrors = results.flatMap((settled) =>
      !settled.ok && isBucketGone(settled.error) ? [settled.error] : [],
    );
    if (bucketGoneErrors[0] !== undefined && bucketGoneErrors.length === firstRound.length) throw bucketGoneErrors[0];
    results.forEach((settled, position) => void this.storeEncodedOutcome(position, this.toOutcome(position, settled)));
    // These results are encoded on arrival, so that a large round retains no values.
    for (const round of laterRounds)
      await this.runRound(round, (position, settled) =>
        this.storeEncodedOutcome(position, this.toOutcome(position, settled)),
      );
    return this.buildResponse();
  }

  /** A bucket that cannot be looked up fails the whole batch, unless the chains that run meanwhile may still find it. */
  private runUnchained(operations: readonly ParsedOperation[]): Promise<Settled<OperationResult>[]> {
    const results = this.context.router.forwarded.executeInBulk(this.bucket, operations);
    if (this.chains.size === 0) return results;
    return results.catch((error: Error) => operations.map(() => ({ ok: false, error })));
  }

  /** Runs a key's batch, whose values are expected to fit, in one round. Its results omit the key. */
  async runOnKey(onEnd: (position: number, error: RingraftError | undefined) => void): Promise<EncodedResponse> {
    await this.runRound(
      this.planRounds()
        .flat()
        .sort((a, b) => a - b),
      (position, settled) => {
        const outcome = this.toOutcome(position, settled, false);
        onEnd(position, isRingraftError(outcome) ? outcome : undefined);
        this.storeEncodedOutcome(position, outcome);
      },
    );
    return this.buildResponse();
  }

  /** Settles the invalid operations, and returns the positions of the others. */
  private planRounds(): number[][] {
    const rounds: number[][] = [[]];
    const lastRounds = new Map<SameKeyOperationChain | undefined, number[]>();
    let freeGets = firstRoundGets;
    for (const [position, item] of this.items.entries()) {
      if (!isValidItem(item)) {
        this.storeEncodedOutcome(position, item);
        continue;
      }
      const chain = this.chains.get(position);
      const isValueRead = readsValues(item);
      if (isValueRead && freeGets-- === 0) freeGets += firstRoundGets * 2 ** (rounds.push([]) - 1);
      const round = (isValueRead ? rounds.at(-1) : (lastRounds.get(chain) ?? rounds[0])) as number[];
      round.push(position);
      if (chain !== undefined) lastRounds.set(chain, round);
    }
    return rounds;
  }

  /** An error becomes the outcome of its operation, so that the outcomes of writes are not lost. */
  private runRound(positions: readonly number[], onSettled: OnSettled): Promise<void> {
    const { context, bucket } = this;
    return new Promise((resolve, reject) => {
      let pendingCount = positions.length;
      if (pendingCount === 0) resolve();
      const settle: OnSettled = (position, settled) => {
        onSettled(position, settled);
        if (--pendingCount === 0) resolve();
      };
      const sink: OperationSink = {
        onResult: (result, position) => settle(position, { ok: true, result }),
        onError: (error, position) => (isRingraftError(error) ? settle(position, { ok: false, error }) : reject(error)),
      };
      const groups = new Map<SameKeyOperationChain, number[]>();
      for (const position of positions) {
        const item = this.items[position] as ParsedOperation;
        const chain = this.chains.get(position);
        if (item.operation.isRead && this.overflowedOps.has(item.method.name))
          sink.onError(resultTooLargeError, position);
        else if (chain === undefined) context.router.forwarded.execute(bucket, item, sink, position);
        else if (groups.get(chain)?.push(position) === undefined) groups.set(chain, [position]);
      }
      for (const [chain, group] of groups) chain.run(context, bucket, sink, group);
    });
  }

  private toOutcome(position: number, settled: Settled<OperationResult>, hasKey = true): KeyOperationOutcome {
    if (!settled.ok) return ringraftErrorOrRethrow(settled.error);
    const { operation, key } = this.items[position] as ParsedOperation;
    const outcome = operation.outcomeOf(settled.result, this.context.clock);
    return hasKey && !isRingraftError(outcome) ? { key, ...outcome } : outcome;
  }

  private storeEncodedOutcome(position: number, outcome: KeyOperationOutcome): void {
    const item = this.items[position] as ParsedOperation | RingraftError;
    // The client repeats a read that did not fit.
    if (isRingraftError(outcome) && outcome !== resultTooLargeError)
      this.context.onItemError(outcome, isValidItem(item) && item.operation.isRead);
    if (returnsOldValue(item)) this.freeBytes += this.bytesPerOldValue;
    const valueBytes = isRingraftError(outcome) ? 0 : minValueBytesOf(outcome, this.form);
    const fullForm = valueBytes - maxShortOutcomeBytes > this.freeBytes ? undefined : this.encode(outcome);
    const extraBytes = Math.max(0, (fullForm?.length ?? valueBytes) - maxShortOutcomeBytes);
    if (fullForm !== undefined && extraBytes <= this.freeBytes) {
      this.freeBytes -= extraBytes;
      this.encodedOutcomes[position] = fullForm;
    } else {
      if (valueBytes > 0 && !isRingraftError(item)) this.overflowedOps.add(item.method.name);
      const chunk = this.encodeShortened(position, outcome);
      this.freeBytes -= Math.max(0, chunk.length - maxShortOutcomeBytes);
      this.encodedOutcomes[position] = chunk;
    }
  }

  /**
   * Encodes an outcome without its key or error message. If even that is too large, encodes an error that says whether
   * the operation happened.
   */
  private encodeShortened(position: number, outcome: KeyOperationOutcome): Buffer {
    const item = this.items[position] as ParsedOperation | RingraftError;
    const isRead = isRingraftError(item) || item.operation.isRead;
    const isValueRead =
      isRead &&
      !isRingraftError(outcome) &&
      (outcome.value !== undefined || minValueBytesOf(outcome, this.form) > this.freeBytes + maxShortOutcomeBytes);
    const maxTextBytes = isRead ? Number.POSITIVE_INFINITY : this.freeBytes + maxShortOutcomeBytes;
    const shortForm = isValueRead ? undefined : this.encode(outcome, true, maxTextBytes);
    if (shortForm !== undefined && shortForm.length - maxShortOutcomeBytes <= this.freeBytes) return shortForm;
    if (isRingraftError(outcome))
      return this.encode(new RingraftError(outcome.code, '', { happened: outcome.happened }));
    if (isRead && this.form !== 'protobuf') this.keepAsBase64(position, outcome);
    return this.encode(isRead ? resultTooLargeError : writeResultTooLargeError);
  }

  private keepAsBase64(position: number, outcome: ResponseFields): void {
    const maxBytes = Math.min(this.freeBytes, this.context.maxPayloadBytes - this.base64ReadBytes);
    if (minValueBytesOf(outcome, this.form) > maxBytes) return;
    const chunk = this.encode(outcome, false, 0);
    if (chunk.length > maxBytes) return;
    this.base64Reads.set(position, chunk);
    this.base64ReadBytes += chunk.length;
  }

  /** JSON above `maxTextBytes` uses base64 where that is shorter. */
  private encode(outcome: KeyOperationOutcome, isShort = false, maxTextBytes = Number.POSITIVE_INFINITY): Buffer {
    let fields: object;
    if (isRingraftError(outcome)) {
      const error = errorFields(outcome);
      fields = { error: isShort ? { ...error, message: '' } : error };
    } else {
      const { key: _, ...withoutKey } = outcome;
      const responseFields = isShort ? withoutKey : outcome;
      fields = this.form === 'protobuf' ? responseFields : jsonFields(responseFields);
    }
    // Concatenated protobuf messages decode as one message with all their results.
    if (this.form === 'protobuf') return encodePublicResponse('KvBatchAnswer', { results: [fields] });
    return encodeJson(fields, maxTextBytes, ',');
  }

  private buildResponse(): EncodedResponse {
    const headers = headersOf(this.form);
    if (this.form === 'protobuf') return { payload: Buffer.concat(this.encodedOutcomes), headers };
    for (const [position, chunk] of this.base64Reads) {
      if (chunk.length > this.freeBytes) continue;
      this.freeBytes -= chunk.length;
      this.encodedOutcomes[position] = chunk;
    }
    const results = Buffer.concat(this.encodedOutcomes);
    const list = results.subarray(0, Math.max(0, results.length - 1));
    return { payload: Buffer.concat([Buffer.from('{"results":['), list, Buffer.from(']}')]), headers };
  }
}
