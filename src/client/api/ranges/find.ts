/** Secondary index queries over the NATS API: paged results, counts and the rank of a key. */
import { asBuffer, emptyBytes, RingraftError, stringifyExactJson } from '../../../base/index.js';
import {
  abortSignalOf,
  copyCheckedRangeOptions,
  type FindOptions,
  type FoundItem,
  findOptions,
  type Key,
  type OpenSnapshots,
  scanLimit,
  startEagerly,
  toScanItem,
} from '../../../protocol/calls/index.js';
import { parseWhere, type Where } from '../../../protocol/indexes/index.js';
import type { Bus, BusMessage } from '../../../protocol/transport/index.js';
import {
  countWeight,
  encodePublicRequest,
  requestHeaders,
  responseHeaders,
  scanWeight,
} from '../../../protocol/wire/index.js';
import type { ApiBucketTarget } from '../bucket-target.js';
import { CancellableRead } from '../cancellation.js';
import { checkedResponse, DualFormCall, protobufHeaders } from '../dual-form-call.js';
import type { ApiCall, OutgoingMessage } from '../exchange/api-call.js';
import type { Exchange } from '../exchange/exchange.js';
import { subjectSuffixOf } from '../watch/watch-call.js';
import { parseScanPage, type ScanResponsePage, withPrefixAdvice } from './scan-call.js';

/** The maximum number of items in a page, with values and with keys only. */
const maxPageItems = 1000;
const maxPageKeys = 5000;

type FindParameters = Pick<FindOptions, 'prefix' | 'reverse' | 'keysOnly' | 'after' | 'consistency' | 'available'> & {
  readonly where: Where;
  readonly limit?: number;
  readonly count?: true;
  readonly rank?: Buffer;
};

class FindCall<T> extends DualFormCall implements ApiCall<T> {
  readonly isWrite = false;
  readonly isRepeatable = true;
  readonly weight: number;
  readonly timeoutFactor = 4;
  protected readonly subject: string;

  constructor(
    { prefix, bucket, requestForms }: ApiBucketTarget,
    private readonly parameters: FindParameters,
    private readonly parseResult: (message: BusMessage, subject: string, bucket: string) => T,
  ) {
    super(requestForms, bucket);
    const { limit } = parameters;
    this.weight = limit === undefined ? countWeight : scanWeight(limit);
    this.subject = `${prefix}.find.${bucket}`;
  }

  protected buildBodyForm(timeoutMs: number): OutgoingMessage {
    const { where, prefix, ...options } = this.parameters;
    const fields = { ...options, where: stringifyExactJson(where), prefix: asBytes(prefix), timeoutMs };
    return { subject: this.subject, payload: encodePublicRequest('KvFindRequest', fields), headers: protobufHeaders };
  }

  protected buildKeyForm(timeoutMs: number): OutgoingMessage | string {
    const { where, prefix, rank, ...options } = this.parameters;
    const subjectSuffix = subjectSuffixOf({ prefix: asBytes(prefix), isExact: false });
    if (subjectSuffix === undefined) return 'this prefix cannot be part of a subject';
    const headers: Record<string, string> = { [requestHeaders.timeoutMs]: String(timeoutMs) };
    for (const [name, value] of Object.entries(options)) {
      if (value !== undefined) headers[requestHeaders[name as keyof typeof options]] = String(value);
    }
    if (rank !== undefined) headers[`${requestHeaders.rank}-B64`] = rank.toString('base64');
    return { subject: `${this.subject}.${subjectSuffix}`, payload: Buffer.from(stringifyExactJson(where)), headers };
  }

  parseResponse(message: BusMessage): T {
    return this.parseResult(message, this.subject, this.bucket);
  }
}

const asBytes = (key: Key | undefined): Buffer =>
  key === undefined ? emptyBytes : typeof key === 'string' ? Buffer.from(key) : asBuffer(key);

/** Parses a count or a rank. Returns undefined if the key to rank is not among the results. */
function parseCountOrRank(message: BusMessage, subject: string, bucket: string): number | undefined {
  const response = checkedResponse('KvAnswer', message, subject, bucket);
  if (response === undefined) {
    return message.headers?.[responseHeaders.found] === 'false' ? undefined : Number(message.payload.toString());
  }
  return response.found === false ? undefined : (response.rank ?? response.count ?? 0);
}

export type FindQueryDeps = {
  readonly bus: Bus;
  readonly exchange: Exchange;
  readonly snapshots: OpenSnapshots;
  /** The default timeout of a request. */
  readonly timeoutMs: number;
  readonly checkOpen: () => void;
  /** Throws NOT_FOUND for an invalid bucket name. */
  readonly getBucketTarget: () => ApiBucketTarget;
};

const rethrowWithAdvice = (error: unknown): never => {
  throw withPrefixAdvice(error);
};

function toFindParameters(where: Where, options: FindOptions): FindParameters {
  const { prefix, reverse, keysOnly, after, consistency, available, everyPlace } = options;
  if (everyPlace === true)
    throw new RingraftError(
      'BAD_REQUEST',
      'everyPlace is not supported by the NATS API; it requires the direct client',
    );
  scanLimit(options);
  const { index, conditions } = parseWhere(where);
  // Any level other than `one` is served as linearizable.
  const level = consistency && (consistency === 'one' ? 'one' : 'linearizable');
  const optionEntries = Object.entries({ prefix, reverse, keysOnly, after, consistency: level, available });
  return { where: { [index]: conditions }, ...Object.fromEntries(optionEntries.filter(([, value]) => value != null)) };
}

export const findPages = (deps: FindQueryDeps, where: Where, rawOptions: FindOptions): AsyncGenerator<FoundItem> =>
  startEagerly(() => {
    const options = copyCheckedRangeOptions(rawOptions, findOptions);
    return iterateItems(deps, toFindParameters(where, options), options);
  });

async function* iterateItems(
  deps: FindQueryDeps,
  parameters: FindParameters,
  options: FindOptions,
): AsyncGenerator<FoundItem> {
  const { exchange, timeoutMs, checkOpen, getBucketTarget } = deps;
  checkOpen();
  const target = getBucketTarget();
  let remainingItems = scanLimit(options);
  let { after } = options;
  for (
    let requestTimeoutMs = options.timeoutMs ?? timeoutMs;
    remainingItems > 0;
    requestTimeoutMs = options.stallTimeoutMs ?? requestTimeoutMs
  ) {
    const limit = Math.min(remainingItems, options.keysOnly === true ? maxPageKeys : maxPageItems);
    const apiCall = new FindCall<ScanResponsePage>(
      target,
      { ...parameters, ...(after === undefined ? {} : { after }), limit },
      parseScanPage,
    );
    const { pairs, resumeAfter, level } = await exchange
      .request(apiCall, requestTimeoutMs, abortSignalOf(options))
      .catch(rethrowWithAdvice);
    options.onLevel?.(level);
    for (const pair of pairs) yield toScanItem(pair);
    remainingItems -= pairs.length;
    if (resumeAfter === undefined) return;
    after = resumeAfter.toString();
  }
  if (after !== undefined && after !== options.after) options.onMore?.(after);
}

/** Counts the matches, or those before the key `rank`, within the limit. */
export async function findCountOrRank(
  { bus, exchange, snapshots, timeoutMs, checkOpen, getBucketTarget }: FindQueryDeps,
  where: Where,
  rawOptions: FindOptions,
  aggregate: Pick<FindParameters, 'count' | 'rank'>,
): Promise<number | undefined> {
  const options = copyCheckedRangeOptions(rawOptions, findOptions);
  const parameters = { ...toFindParameters(where, options), ...aggregate };
  checkOpen();
  const target = getBucketTarget();
  const call = new CancellableRead(bus, target.prefix, new FindCall(target, parameters, parseCountOrRank));
  const responsePromise = exchange.request(call, options.timeoutMs ?? timeoutMs, abortSignalOf(options));
  const countOrRank = await snapshots.during(responsePromise, call.end).catch(rethrowWithAdvice).finally(call.end);
  const limit = scanLimit(options);
  if (aggregate.count === true) return Math.min(countOrRank ?? 0, limit);
  return countOrRank !== undefined && countOrRank < limit ? countOrRank : undefined;
}
