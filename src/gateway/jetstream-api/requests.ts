/** Routes each JetStream API request to its handler. */

import { isRingraftError, type RingraftError } from '../../base/index.js';
import { isOrdered } from '../../node/watch/index.js';
import { flowControlPrefix, flowControlVerb } from '../../protocol/config/index.js';
import { type BusMessage, overlapsSubject } from '../../protocol/transport/index.js';
import type { ClusterMap, MapBucket } from '../../protocol/wire/index.js';
import { apiVersion, requiresHigherLevel } from './api-level.js';
import { getBatch } from './batch-gets.js';
import type { ConsumerRegistry } from './consumers/consumer-registry.js';
import {
  apiLevelRequired,
  badRequest,
  consumerNotFound,
  invalidJson,
  type JetStreamRefusal,
  refusalFromError,
  unsupported,
} from './errors.js';
import { MessageSearch } from './message-search.js';
import { purgeStream } from './purges.js';
import {
  findMessage,
  isContradictory,
  type MessageQuery,
  parseMessageQuery,
  selectsNothing,
  withStreamBucket,
} from './reads.js';
import { parseBodyOrBlank, parseOptionalBody, parseRequestBody, type RequestBody } from './request-body.js';
import {
  apiResponse,
  directGetResponse,
  type JetStreamResponse,
  jsonResponse,
  messageResponse,
  statusResponse,
} from './responses.js';
import { configureStream, deleteStream } from './stream-commands.js';
import { handleStreamInfo, streamBucketsIn, streamInfoOf } from './stream-info.js';
import { bucketNameOfStream, firstToken, type JetStreamDeps, streamNameOf, subjectOf } from './streams.js';
import { handleWrite, refusedAck, type WriteDeps } from './writes.js';

/** The dependencies of the handlers. */
export type JetStreamHandlerDeps = JetStreamDeps & WriteDeps & { readonly consumers: ConsumerRegistry };

/** `subjectSuffix` is the subject after the tokens of the operation, usually a stream name. */
type Handler = (
  deps: JetStreamHandlerDeps,
  subjectSuffix: string,
  body: RequestBody,
  message: BusMessage,
) => Promise<object | JetStreamRefusal>;

/** The page sizes of listings, which are the same as in nats-server. */
const maxStreamsListed = 256;
const maxNames = 1024;

const writePrefix = '$KV.';
const directGetOperation = 'DIRECT.GET';
const directGetPrefix = `${directGetOperation}.`;
const pullPrefix = 'CONSUMER.MSG.NEXT.';
const messageGetOperation = 'STREAM.MSG.GET';

type StreamListPage<Item> = {
  readonly total: number;
  readonly offset: number;
  readonly limit: number;
  readonly streams: readonly Item[];
};

const offsetIn = ({ offset }: RequestBody): number =>
  typeof offset === 'number' && offset > 0 ? Math.floor(offset) : 0;

function streamListPageOf(map: ClusterMap, body: RequestBody, limit: number): StreamListPage<MapBucket> {
  const { subject } = body;
  const matchesSubject = ({ name }: MapBucket): boolean =>
    typeof subject !== 'string' || subject === '' || overlapsSubject(subject, subjectOf(name, '>'));
  const matchingBuckets = streamBucketsIn(map).filter(matchesSubject);
  const offset = offsetIn(body);
  return { total: matchingBuckets.length, offset, limit, streams: matchingBuckets.slice(offset, offset + limit) };
}

/** As in JetStream, a stream whose state cannot be read now is named in `missing`. */
async function listStreams(deps: JetStreamHandlerDeps, body: RequestBody): Promise<object> {
  const map = await deps.router.latestMap();
  const page = streamListPageOf(map, body, maxStreamsListed);
  const missing: string[] = [];
  const describe = (bucket: MapBucket) =>
    streamInfoOf(bucket, map, deps).catch((error: unknown) => {
      if (!isRingraftError(error)) throw error;
      missing.push(streamNameOf(bucket.name));
      return [];
    });
  const streams = (await Promise.all(page.streams.map(describe))).flat();
  return { ...page, streams, ...(missing.length > 0 && { missing }) };
}

async function listStreamNames({ router }: JetStreamHandlerDeps, body: RequestBody): Promise<StreamListPage<string>> {
  const page = streamListPageOf(await router.latestMap(), body, maxNames);
  return { ...page, streams: page.streams.map(({ name }) => streamNameOf(name)) };
}

async function consumerNames(
  { consumers }: JetStreamHandlerDeps,
  stream: string,
  body: RequestBody,
): Promise<object | JetStreamRefusal> {
  const names = await consumers.listConsumerNames(stream);
  if ('error' in names) return names;
  const offset = offsetIn(body);
  return { total: names.length, offset, limit: maxNames, consumers: names.slice(offset, offset + maxNames) };
}

async function createStream(
  deps: JetStreamHandlerDeps,
  stream: string,
  body: RequestBody,
): Promise<object | JetStreamRefusal> {
  const info = await configureStream(deps, 'STREAM.CREATE', stream, body);
  // nats-server says so even if the stream existed.
  return 'error' in info ? info : { ...info, did_create: true };
}

async function accountInfo(deps: JetStreamHandlerDeps): Promise<object> {
  const { domain } = deps;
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
  const streams = streamBucketsIn(await deps.router.latestMap()).length;
  return { ...usage, streams, consumers: 0, domain, limits, api: { level: apiVersion, total: 0, errors: 0 } };
}

/** The bucket named by the first token that is a key-value stream name. */
const bucketIn = (subjectSuffix: string): string =>
  subjectSuffix
    .split('.')
    .map(bucketNameOfStream)
    .find((name) => name !== undefined) ?? '<bucket>';

/** For each unsupported request, a message that says what to use instead. */
const unsupportedMessages: Readonly<Record<string, (bucket: string) => string>> = {
  CONSUMER: () => 'only ephemeral consumers are supported, with CREATE, INFO, NAMES, DELETE and MSG.NEXT',
  'STREAM.MSG.DELETE': (bucket) =>
    `deleting a single message is not supported; delete its key instead, for example with kv.del.${bucket}`,
};

function unsupportedRefusal(operation: string): JetStreamRefusal {
  const [prefix, messageFor] =
    Object.entries(unsupportedMessages).find(([name]) => operation.startsWith(`${name}.`)) ?? [];
  const bucket = bucketIn(operation.slice((prefix ?? '').length));
  const text =
    messageFor?.(bucket) ??
    'unsupported JetStream request: this domain is served by Ringraft, which has only key-value buckets';
  return unsupported(operation, text);
}

const consumerHandler =
  (verb: Parameters<ConsumerRegistry['executeCommand']>[0]): Handler =>
  async ({ consumers, router }, subjectSuffix) => {
    const response = await consumers.executeCommand(verb, subjectSuffix);
    // This rejects if the stream is missing too, which nats-server reports first.
    if (response === consumerNotFound && verb !== 'FLOW') await router.bucketNamed(bucketIn(subjectSuffix));
    return response;
  };

const consumerCreator =
  (isDurable: boolean): Handler =>
  ({ consumers, domain }, subjectSuffix, { config, action }, { replyTo = '' }) =>
    consumers.create(subjectSuffix, config, flowControlPrefix(domain), replyTo, {
      isDurable,
      isUpdate: action === 'update',
    });

const handlers: Readonly<Record<string, Handler>> = {
  INFO: accountInfo,
  'CONSUMER.CREATE': consumerCreator(false),
  'CONSUMER.DURABLE.CREATE': consumerCreator(true),
  'CONSUMER.NAMES': consumerNames,
  'CONSUMER.INFO': consumerHandler('INFO'),
  'CONSUMER.DELETE': consumerHandler('DELETE'),
  'CONSUMER.FLOW': consumerHandler('FLOW'),
  'STREAM.INFO': handleStreamInfo,
  'STREAM.LIST': (deps, _, body) => listStreams(deps, body),
  'STREAM.NAMES': (deps, _, body) => listStreamNames(deps, body),
  'STREAM.CREATE': createStream,
  'STREAM.UPDATE': (deps, stream, body) => configureStream(deps, 'STREAM.UPDATE', stream, body),
  'STREAM.DELETE': deleteStream,
  'STREAM.PURGE': purgeStream,
};

/** The operations for which nats-server takes more than an object. */
const bodyParsers: Readonly<Record<string, typeof parseRequestBody>> = {
  INFO: () => ({}),
  'CONSUMER.NAMES': parseOptionalBody,
  'STREAM.INFO': parseOptionalBody,
  'STREAM.LIST': parseOptionalBody,
  'STREAM.NAMES': parseOptionalBody,
  // nats-server ignores other text here too, and so purges everything for a filter that lacks its braces.
  'STREAM.PURGE': parseBodyOrBlank,
};

/** The query of a direct get, or the description of status 408. `subject` is the end of the request's subject. */
function parseDirectQuery(subject: string, message: BusMessage): MessageQuery | string {
  if (subject !== '' && message.payload.length === 0) return { last_by_subj: subject, isInSubject: true };
  const body = parseBodyOrBlank(message.payload.toString());
  const query = body && parseMessageQuery(body);
  if (query === undefined || 'error' in query) return 'Malformed Request';
  if (subject !== '') {
    const hasSelector = Object.keys(query).some((field) => field !== 'no_hdr' && field !== 'max_bytes');
    return hasSelector ? 'Bad Request' : { ...query, last_by_subj: subject, isInSubject: true };
  }
  if (selectsNothing(query)) return 'Empty Request';
  return isContradictory(query) ? 'Bad Request' : query;
}

/** A direct get. The key's subject follows the stream name, where permissions can match it, or is in the body. */
async function handleDirectGet(
  deps: JetStreamHandlerDeps,
  subjectSuffix: string,
  message: BusMessage,
): Promise<JetStreamResponse> {
  if (requiresHigherLevel(message.headers)) return statusResponse(412, 'Required Api Level');
  const stream = firstToken(subjectSuffix);
  const query = parseDirectQuery(subjectSuffix.slice(stream.length + 1), message);
  if (typeof query === 'string') return statusResponse(408, query);
  if (query.batch === undefined && query.multi_last === undefined) {
    const response = directGetResponse(stream, await findMessage(deps, directGetOperation, stream, query));
    return query.no_hdr ? { ...response, headers: {} } : response;
  }
  const batch = await withStreamBucket(deps, directGetOperation, stream, async (bucket) =>
    isOrdered(bucket)
      ? getBatch(new MessageSearch(deps, bucket), query)
      : unsupported(directGetOperation, 'batch and multi_last require an ordered bucket'),
  );
  return 'error' in batch ? directGetResponse(stream, batch) : batch;
}

async function handleMessageGet(
  deps: JetStreamHandlerDeps,
  stream: string,
  body: RequestBody,
): Promise<JetStreamResponse> {
  const query = parseMessageQuery(body);
  if ('error' in query) return apiResponse(messageGetOperation, query);
  const isBatch = (query.batch ?? query.max_bytes ?? query.multi_last) !== undefined;
  if (isBatch || selectsNothing(query) || isContradictory(query))
    return apiResponse(messageGetOperation, badRequest('bad request'));
  return messageResponse(
    messageGetOperation,
    await findMessage(deps, messageGetOperation, stream, query),
    query.no_hdr !== true,
  );
}

const isDirectGet = (apiSubject: string): boolean => apiSubject.startsWith(directGetPrefix);

export const isGet = (apiSubject: string): boolean =>
  isDirectGet(apiSubject) || apiSubject.startsWith(messageGetOperation);

const searchPattern = /"seq"\s*:\s*[1-9]|"(?:next_by_subj|start_time)"\s*:\s*"[^"]|"multi_last"\s*:\s*\[|[*>]|\\u003e/i;

/** Whether a get searches by sequence, time or wildcards, which costs much more than reading the last message of a key. */
export const isSearch = ({ subject, payload }: BusMessage): boolean =>
  subject.endsWith('>') ||
  subject.includes('*') ||
  (payload.length > 0 && searchPattern.test(payload.toString('latin1')));

export const isPull = (apiSubject: string): boolean => apiSubject.startsWith(pullPrefix);

async function handlePull(
  { consumers }: JetStreamHandlerDeps,
  subjectSuffix: string,
  message: BusMessage,
): Promise<JetStreamResponse | undefined> {
  const status = await consumers.pull(subjectSuffix, message.replyTo ?? '', message.payload);
  return status && statusResponse(status.code, status.description);
}

/** Whether it is a client's answer to flow control, which has no reply subject. */
export const isFlowControl = (apiSubject: string): boolean => apiSubject.startsWith(flowControlVerb);

/** Whether the request writes no key. Only a publish to a key's subject does. */
export const isNonWriteRequest = (apiSubject: string): boolean => !apiSubject.startsWith(writePrefix);

/**
 * `apiSubject` is the subject without the API's prefix. Rejects with a RingraftError if the store refuses the request. Resolves
 * with undefined for a pull request that is not refused here.
 */
export function handleRequest(
  deps: JetStreamHandlerDeps,
  apiSubject: string,
  message: BusMessage,
): Promise<JetStreamResponse | undefined> {
  if (!isNonWriteRequest(apiSubject))
    return handleWrite(deps, apiSubject.slice(writePrefix.length), message).then(jsonResponse);
  if (isDirectGet(apiSubject)) return handleDirectGet(deps, apiSubject.slice(directGetPrefix.length), message);
  if (isPull(apiSubject)) return handlePull(deps, apiSubject.slice(pullPrefix.length), message);
  return handleApiCall(deps, apiSubject, message);
}

const operations = [messageGetOperation, ...Object.keys(handlers)];

const operationOf = (apiSubject: string): string | undefined =>
  operations.find((name) => `${apiSubject}.`.startsWith(`${name}.`));

async function handleApiCall(
  deps: JetStreamHandlerDeps,
  apiSubject: string,
  message: BusMessage,
): Promise<JetStreamResponse> {
  const operation = operationOf(apiSubject);
  if (operation === undefined) return jsonResponse(unsupportedRefusal(apiSubject));
  if (requiresHigherLevel(message.headers)) return apiResponse(operation, apiLevelRequired);
  const body = (bodyParsers[operation] ?? parseRequestBody)(message.payload.toString());
  if (body === undefined) return apiResponse(operation, invalidJson('the request must be an object'));
  const subjectSuffix = apiSubject.slice(operation.length + 1);
  const { [operation]: handler } = handlers;
  if (handler === undefined) return handleMessageGet(deps, subjectSuffix, body);
  return apiResponse(operation, await handler(deps, subjectSuffix, body, message));
}

/** Under overload one error refuses thousands of requests, and encoding it would be much of their cost. */
let lastError: { error: RingraftError; target: string; response: JetStreamResponse } | undefined;

export function errorResponse(apiSubject: string, error: RingraftError): JetStreamResponse {
  // The response does not depend on the key.
  let target = isDirectGet(apiSubject) ? directGetPrefix : apiSubject;
  if (!isNonWriteRequest(apiSubject)) target = writePrefix + firstToken(apiSubject.slice(writePrefix.length));
  if (lastError?.error !== error || lastError.target !== target) {
    const response = encodeError(apiSubject, error);
    lastError = { error, target, response: { ...response, headers: Object.freeze(response.headers) } };
  }
  return lastError.response;
}

/** Encodes an error in the form that the request expects. */
function encodeError(apiSubject: string, error: RingraftError): JetStreamResponse {
  const refusal = refusalFromError(error);
  // A client would take a body for a message of the stream. Status 409 lets it ask again.
  if (isPull(apiSubject)) return statusResponse(409, refusal.error.description);
  if (isDirectGet(apiSubject)) return directGetResponse('', refusal);
  if (!isNonWriteRequest(apiSubject)) return jsonResponse(refusedAck(apiSubject.slice(writePrefix.length), refusal));
  const operation = operationOf(apiSubject);
  return operation === undefined ? jsonResponse(refusal) : apiResponse(operation, refusal);
}
