/** Secondary index queries over the NATS API: paged results, counts and the rank of a key. */
import { asBuffer, emptyBytes, RingraftError } from '../../base/index.js';
import { parseWhere, type Where } from '../../protocol/indexes/index.js';
import type { Bus, BusMessage } from '../../protocol/transport/index.js';
import {
  answerHeaders,
  countWeight,
  encodePublicRequest,
  requestHeaders,
  scanWeight,
} from '../../protocol/wire/index.js';
import {
  captureRange,
  eagerly,
  type FindOptions,
  type FoundItem,
  findOptions,
  type Key,
  type OpenSnapshots,
  scanLimit,
  signalIn,
  toScanItem,
} from '../core/index.js';
import type { ApiCall, Outgoing } from './api-call.js';
import { CancellableRead } from './cancellation.js';
import type { Exchange } from './exchange.js';
import { checkedResponse, FormCall, protobufHeaders } from './form-call.js';
import type { Place } from './key-call.js';
import { type Page, readPage, withPrefixAdvice } from './scan-call.js';
import { behindBucket } from './watch-call.js';

/** The maximum number of items in a page, with values and with keys only. */
const pageItems = 1000;
const pageKeys = 5000;

type FindParameters = Pick<FindOptions, 'prefix' | 'reverse' | 'keysOnly' | 'after' | 'consistency' | 'available'> & {
  readonly where: Where;
  readonly limit?: number;
  readonly count?: true;
  readonly rank?: Buffer;
};

class FindCall<T> extends FormCall implements ApiCall<T> {
  readonly isWrite = false;
  readonly isRepeatable = true;
  readonly weight: number;
  readonly timeoutFactor = 4;
  protected readonly subject: string;

  constructor(
    { prefix, bucket, forms }: Place,
    private readonly asked: FindParameters,
    private readonly readAnswer: (message: BusMessage, subject: string, bucket: string) => T,
  ) {
    super(forms, bucket);
    const { limit } = asked;
    this.weight = limit === undefined ? countWeight : scanWeight(limit);
    this.subject = `${prefix}.find.${bucket}`;
  }

  protected bodyForm(timeoutMs: number): Outgoing {
    const { where, prefix, ...options } = this.asked;
    const fields = { ...options, where: JSON.stringify(where), prefix: asBytes(prefix), timeoutMs };
    return { subject: this.subject, payload: encodePublicRequest('KvFindRequest', fields), headers: protobufHeaders };
  }

  protected keyForm(timeoutMs: number): Outgoing | string {
    const { where, prefix, rank, ...options } = this.asked;
    const inSubject = behindBucket({ prefix: asBytes(prefix), isExact: false });
    if (inSubject === undefined) return 'this prefix cannot be part of a subject';
    const headers: Record<string, string> = { [requestHeaders.timeoutMs]: String(timeoutMs) };
    for (const [name, value] of Object.entries(options)) {
      if (value !== undefined) headers[requestHeaders[name as keyof typeof options]] = String(value);
    }
    if (rank !== undefined) headers[`${requestHeaders.rank}-B64`] = rank.toString('base64');
    return { subject: `${this.subject}.${inSubject}`, payload: Buffer.from(JSON.stringify(where)), headers };
  }

  read(message: BusMessage): T {
    return this.readAnswer(message, this.subject, this.bucket);
  }
}

const asBytes = (key: Key | undefined): Buffer =>
  key === undefined ? emptyBytes : typeof key === 'string' ? Buffer.from(key) : asBuffer(key);

/** Parses a count or a rank. Returns undefined if the key to rank is not among the results. */
function readNumber(message: BusMessage, subject: string, bucket: string): number | undefined {
  const answer = checkedResponse('KvAnswer', message, subject, bucket);
  if (answer === undefined) {
    return message.headers?.[answerHeaders.found] === 'false' ? undefined : Number(message.payload.toString());
  }
  return answer.found === false ? undefined : (answer.rank ?? answer.count ?? 0);
}

export type FindingParts = {
  readonly bus: Bus;
  readonly exchange: Exchange;
  readonly snapshots: OpenSnapshots;
  /** The default timeout of a request. */
  readonly timeoutMs: number;
  readonly checkOpen: () => void;
  /** Throws NOT_FOUND for an invalid bucket name. */
  readonly placeOf: () => Place;
};

const denied = (error: unknown): never => {
  throw withPrefixAdvice(error);
};

function askedBy(where: Where, options: FindOptions): FindParameters {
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
  const given = Object.entries({ prefix, reverse, keysOnly, after, consistency: level, available });
  return { where: { [index]: conditions }, ...Object.fromEntries(given.filter(([, value]) => value != null)) };
}

export const findPages = (parts: FindingParts, where: Where, given: FindOptions): AsyncGenerator<FoundItem> =>
  eagerly(() => {
    const options = captureRange(given, findOptions);
    return itemsOf(parts, askedBy(where, options), options);
  });

async function* itemsOf(parts: FindingParts, asked: FindParameters, options: FindOptions): AsyncGenerator<FoundItem> {
  const { exchange, timeoutMs, checkOpen, placeOf } = parts;
  checkOpen();
  const place = placeOf();
  let left = scanLimit(options);
  let { after } = options;
  for (let forMs = options.timeoutMs ?? timeoutMs; left > 0; forMs = options.stallTimeoutMs ?? forMs) {
    const limit = Math.min(left, options.keysOnly === true ? pageKeys : pageItems);
    const apiCall = new FindCall<Page>(place, { ...asked, ...(after === undefined ? {} : { after }), limit }, readPage);
    const { pairs, resumeAfter, level } = await exchange.ask(apiCall, forMs, signalIn(options)).catch(denied);
    options.onLevel?.(level);
    for (const pair of pairs) yield toScanItem(pair);
    left -= pairs.length;
    if (resumeAfter === undefined) return;
    after = resumeAfter.toString();
  }
  if (after !== undefined && after !== options.after) options.onMore?.(after);
}

/** Counts the matches, or those before the key `rank`, within the limit. */
export async function findNumber(
  { bus, exchange, snapshots, timeoutMs, checkOpen, placeOf }: FindingParts,
  where: Where,
  given: FindOptions,
  more: Pick<FindParameters, 'count' | 'rank'>,
): Promise<number | undefined> {
  const options = captureRange(given, findOptions);
  const asked = { ...askedBy(where, options), ...more };
  checkOpen();
  const place = placeOf();
  const call = new CancellableRead(bus, place.prefix, new FindCall(place, asked, readNumber));
  const response = exchange.ask(call, options.timeoutMs ?? timeoutMs, signalIn(options));
  const found = await snapshots.during(response, call.end).catch(denied).finally(call.end);
  const limit = scanLimit(options);
  if (more.count === true) return Math.min(found ?? 0, limit);
  return found !== undefined && found < limit ? found : undefined;
}
