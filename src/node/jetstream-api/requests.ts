/** Routes each JetStream API request to its handler. */

import { isRingraftError, type RingraftError } from '../../base/index.js';
import { flowControlRoot, flowControlVerb } from '../../protocol/config/index.js';
import { type BusMessage, overlaps } from '../../protocol/transport/index.js';
import type { ClusterMap, MapBucket } from '../../protocol/wire/index.js';
import { isOrdered } from '../watch/index.js';
import { type Answer, apiAnswer, directAnswer, jsonAnswer, messageAnswer, statusAnswer } from './answers.js';
import { apiVersion, lacksRequiredLevel } from './api-level.js';
import { getBatch } from './batch-gets.js';
import type { Consumers } from './consumers/consumers.js';
import { badRequest, invalidJson, levelRequired, noConsumer, type Refusal, refusalOf, unserved } from './errors.js';
import { MessageSearch } from './message-search.js';
import type { WriteOrder } from './ordering/write-order.js';
import { purgeStream } from './purges.js';
import { findMessage, isContradictory, type MessageQuery, queryOf, readStream, selectsNothing } from './reads.js';
import type { Body } from './request-fields.js';
import { configureStream, deleteStream } from './stream-commands.js';
import { infoOf, streamInfo, streamsIn } from './stream-info.js';
import { bucketOf, firstToken, type StreamParts, streamOf, subjectOf } from './streams.js';
import { refusedAck, write } from './writes.js';

/** The dependencies of the handlers. */
export type HandlerParts = StreamParts & {
  /** Undefined for a request on the default subjects. */
  readonly domain: string | undefined;
  readonly consumers: Consumers;
  readonly order: WriteOrder;
};

/** `rest` is the subject after the tokens of the operation, usually a stream name. */
type Handler = (asking: HandlerParts, rest: string, body: Body, message: BusMessage) => Promise<object | Refusal>;

/** The page sizes of listings, which are the same as in nats-server. */
const maxStreamsListed = 256;
const maxNames = 1024;

const writeRoot = '$KV.';
const directGet = 'DIRECT.GET';
const directGetRoot = `${directGet}.`;
const pullRoot = 'CONSUMER.MSG.NEXT.';
const messageGet = 'STREAM.MSG.GET';

type Page<Item> = {
  readonly total: number;
  readonly offset: number;
  readonly limit: number;
  readonly streams: readonly Item[];
};

const offsetIn = ({ offset }: Body): number => (typeof offset === 'number' && offset > 0 ? Math.floor(offset) : 0);

function pageOf(map: ClusterMap, body: Body, limit: number): Page<MapBucket> {
  const { subject } = body;
  const isWanted = ({ name }: MapBucket): boolean =>
    typeof subject !== 'string' || subject === '' || overlaps(subject, subjectOf(name, '>'));
  const all = streamsIn(map).filter(isWanted);
  const offset = offsetIn(body);
  return { total: all.length, offset, limit, streams: all.slice(offset, offset + limit) };
}

/** As in JetStream, a stream whose state cannot be read now is named in `missing`. */
async function listed(asking: HandlerParts, body: Body): Promise<object> {
  const { map } = await asking.client.map();
  const page = pageOf(map, body, maxStreamsListed);
  const missing: string[] = [];
  const describe = (bucket: MapBucket) =>
    infoOf(bucket, map, asking).catch((error: unknown) => {
      if (!isRingraftError(error)) throw error;
      missing.push(streamOf(bucket.name));
      return [];
    });
  const streams = (await Promise.all(page.streams.map(describe))).flat();
  return { ...page, streams, ...(missing.length > 0 && { missing }) };
}

async function named({ client }: HandlerParts, body: Body): Promise<Page<string>> {
  const page = pageOf((await client.map()).map, body, maxNames);
  return { ...page, streams: page.streams.map(({ name }) => streamOf(name)) };
}

async function consumerNames({ consumers }: HandlerParts, stream: string, body: Body): Promise<object | Refusal> {
  const names = await consumers.names(stream);
  if ('error' in names) return names;
  const offset = offsetIn(body);
  return { total: names.length, offset, limit: maxNames, consumers: names.slice(offset, offset + maxNames) };
}

async function createStream(asking: HandlerParts, stream: string, body: Body): Promise<object | Refusal> {
  const info = await configureStream(asking, 'STREAM.CREATE', stream, body);
  // nats-server says so even if the stream existed.
  return 'error' in info ? info : { ...info, did_create: true };
}

async function accountInfo(asking: HandlerParts): Promise<object> {
  const { domain } = asking;
  const limits = {
    max_memory: -1,
    max_storage: -1,
    max_streams: -1,
    max_consumers: -1,
    max_ack_pending: -1,
    memory_max_stream_bytes: -1,
    storage_max_stream_bytes: -1,
    max_bytes_required: false,
  };
  const usage = { memory: 0, storage: 0, reserved_memory: 0, reserved_storage: 0 };
  const streams = streamsIn((await asking.client.map()).map).length;
  return { ...usage, streams, consumers: 0, domain, limits, api: { level: apiVersion, total: 0, errors: 0 } };
}

/** The bucket named by the first token that is a key-value stream name. */
const bucketIn = (rest: string): string =>
  rest
    .split('.')
    .map(bucketOf)
    .find((name) => name !== undefined) ?? '<bucket>';

/** For each unsupported request, a message that says what to use instead. */
const refusals: Readonly<Record<string, (bucket: string) => string>> = {
  CONSUMER: () => 'only ephemeral consumers are supported, with CREATE, INFO, NAMES, DELETE and MSG.NEXT',
  'STREAM.MSG.DELETE': (bucket) =>
    `deleting a single message is not supported; delete its key instead, for example with kv.del.${bucket}`,
};

function refused(operation: string): Refusal {
  const [first, sentence] = Object.entries(refusals).find(([name]) => operation.startsWith(`${name}.`)) ?? [];
  const bucket = bucketIn(operation.slice((first ?? '').length));
  const text =
    sentence?.(bucket) ??
    'unsupported JetStream request: this domain is served by Ringraft, which has only key-value buckets';
  return unserved(operation, text);
}

const forConsumer =
  (verb: Parameters<Consumers['order']>[0]): Handler =>
  async ({ consumers, client }, rest) => {
    const answer = await consumers.order(verb, rest);
    // This rejects if the stream is missing too, which nats-server reports first.
    if (answer === noConsumer && verb !== 'FLOW') await client.bucketNamed(bucketIn(rest));
    return answer;
  };

const handlers: Readonly<Record<string, Handler>> = {
  INFO: accountInfo,
  'CONSUMER.CREATE': ({ consumers, domain }, rest, { config }, { replyTo = '' }) =>
    consumers.create(rest, config, flowControlRoot(domain), replyTo),
  'CONSUMER.NAMES': consumerNames,
  'CONSUMER.INFO': forConsumer('INFO'),
  'CONSUMER.DELETE': forConsumer('DELETE'),
  'CONSUMER.FLOW': forConsumer('FLOW'),
  'STREAM.INFO': streamInfo,
  'STREAM.LIST': (asking, _, body) => listed(asking, body),
  'STREAM.NAMES': (asking, _, body) => named(asking, body),
  'STREAM.CREATE': createStream,
  'STREAM.UPDATE': (asking, stream, body) => configureStream(asking, 'STREAM.UPDATE', stream, body),
  'STREAM.DELETE': deleteStream,
  'STREAM.PURGE': purgeStream,
};

/** Returns undefined if the body is not a JSON object. */
function bodyOf({ payload }: BusMessage): Body | undefined {
  if (payload.length === 0) return {};
  try {
    const body: unknown = JSON.parse(payload.toString());
    return typeof body === 'object' && body !== null && !Array.isArray(body) ? (body as Body) : undefined;
  } catch {
    return undefined;
  }
}

/** The query of a direct get, or the description of status 408. `subject` is the end of the request's subject. */
function directQueryOf(subject: string, message: BusMessage): MessageQuery | string {
  if (subject !== '' && message.payload.length === 0) return { last_by_subj: subject, isInSubject: true };
  const body = bodyOf(message);
  const query = body && queryOf(body);
  if (query === undefined || 'error' in query) return 'Malformed Request';
  if (subject !== '') {
    const selects = Object.keys(query).some((field) => field !== 'no_hdr' && field !== 'max_bytes');
    return selects ? 'Bad Request' : { ...query, last_by_subj: subject, isInSubject: true };
  }
  if (selectsNothing(query)) return 'Empty Request';
  return isContradictory(query) ? 'Bad Request' : query;
}

/** A direct get. The key's subject follows the stream name, where permissions can match it, or is in the body. */
async function directValue(asking: HandlerParts, rest: string, message: BusMessage): Promise<Answer> {
  if (lacksRequiredLevel(message.headers)) return statusAnswer(412, 'Required Api Level');
  const stream = firstToken(rest);
  const query = directQueryOf(rest.slice(stream.length + 1), message);
  if (typeof query === 'string') return statusAnswer(408, query);
  if (query.batch === undefined && query.multi_last === undefined) {
    const answer = directAnswer(stream, await findMessage(asking, directGet, stream, query));
    return query.no_hdr ? { ...answer, headers: {} } : answer;
  }
  const batch = await readStream(asking, directGet, stream, async (bucket) =>
    isOrdered(bucket)
      ? getBatch(new MessageSearch(asking, bucket), query)
      : unserved(directGet, 'batch and multi_last require an ordered bucket'),
  );
  return 'error' in batch ? directAnswer(stream, batch) : batch;
}

async function storedMessage(asking: HandlerParts, stream: string, body: Body): Promise<Answer> {
  const query = queryOf(body);
  if ('error' in query) return apiAnswer(messageGet, query);
  const isBatch = (query.batch ?? query.max_bytes ?? query.multi_last) !== undefined;
  if (isBatch || selectsNothing(query) || isContradictory(query))
    return apiAnswer(messageGet, badRequest('bad request'));
  return messageAnswer(messageGet, await findMessage(asking, messageGet, stream, query), query.no_hdr !== true);
}

const isDirect = (asked: string): boolean => asked.startsWith(directGetRoot);

export const isGet = (asked: string): boolean => isDirect(asked) || asked.startsWith(messageGet);

const searching = /"seq"\s*:\s*[1-9]|"(?:next_by_subj|start_time)"\s*:\s*"[^"]|"multi_last"\s*:\s*\[|[*>]|\\u003e/i;

/** Whether a get searches by sequence, time or wildcards, which costs much more than reading the last message of a key. */
export const isSearch = ({ subject, payload }: BusMessage): boolean =>
  subject.endsWith('>') || subject.includes('*') || (payload.length > 0 && searching.test(payload.toString('latin1')));

export const isPull = (asked: string): boolean => asked.startsWith(pullRoot);

async function pull({ consumers }: HandlerParts, rest: string, message: BusMessage): Promise<Answer | undefined> {
  const status = await consumers.pull(rest, message.replyTo ?? '', message.payload);
  return status && statusAnswer(status.code, status.description);
}

/** Whether it is a client's answer to flow control, which has no reply subject. */
export const isFlowControl = (asked: string): boolean => asked.startsWith(flowControlVerb);

/** Whether the request writes no key. Only a publish to a key's subject does. */
export const isRead = (asked: string): boolean => !asked.startsWith(writeRoot);

/**
 * `asked` is the subject without the API's prefix. Rejects with a RingraftError if the store refuses the request. Resolves
 * with undefined for a pull request that is not refused here.
 */
export function answerTo(asking: HandlerParts, asked: string, message: BusMessage): Promise<Answer | undefined> {
  if (!isRead(asked)) return write(asking, asked.slice(writeRoot.length), message).then(jsonAnswer);
  if (isDirect(asked)) return directValue(asking, asked.slice(directGetRoot.length), message);
  if (isPull(asked)) return pull(asking, asked.slice(pullRoot.length), message);
  return apiCall(asking, asked, message);
}

const operations = [messageGet, ...Object.keys(handlers)];

const operationOf = (asked: string): string | undefined =>
  operations.find((name) => `${asked}.`.startsWith(`${name}.`));

async function apiCall(asking: HandlerParts, asked: string, message: BusMessage): Promise<Answer> {
  const operation = operationOf(asked);
  if (operation === undefined) return jsonAnswer(refused(asked));
  if (lacksRequiredLevel(message.headers)) return apiAnswer(operation, levelRequired);
  const body = bodyOf(message);
  if (body === undefined) return apiAnswer(operation, invalidJson('the request must be an object'));
  const rest = asked.slice(operation.length + 1);
  const { [operation]: handler } = handlers;
  if (handler === undefined) return storedMessage(asking, rest, body);
  return apiAnswer(operation, await handler(asking, rest, body, message));
}

/** Encodes an error in the form that the request expects. */
export function errorAnswer(asked: string, error: RingraftError): Answer {
  const refusal = refusalOf(error);
  // A client would take a body for a message of the stream. Status 409 lets it ask again.
  if (isPull(asked)) return statusAnswer(409, refusal.error.description);
  if (isDirect(asked)) return directAnswer('', refusal);
  if (!isRead(asked)) return jsonAnswer(refusedAck(asked.slice(writeRoot.length), refusal));
  const operation = operationOf(asked);
  return operation === undefined ? jsonAnswer(refusal) : apiAnswer(operation, refusal);
}
