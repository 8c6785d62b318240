/**
 * The `watch` endpoints: a long poll for changes, whose response carries the resume token for the next request. With a
 * credit, the request gets further responses (`watch-stream.ts`).
 */
import { emptyBytes } from '../../../base/index.js';
import {
  type EventSink,
  hasIdentity,
  type PageFormat,
  type WatchResponseEvent,
  type WatchResult,
} from '../../../node/watch/index.js';
import type { BusMessage } from '../../../protocol/transport/index.js';
import {
  encodePublicResponse,
  lineageHeader,
  maxHeaderTokenLength,
  maxPermissionAgeMs,
  streamHeader,
  strictLineage,
  tokenBytesPerShard,
  updatesOnlyHeader,
  versionsHeader,
  type WatchedVersionMode,
  WildcardFilter,
  watchedVersionModes,
} from '../../../protocol/wire/index.js';
import type { LongPollHandle, PreparedRequest, RequestContext } from '../endpoint.js';
import { badRequest, quoted, type RequestFieldReader } from '../requests/fields.js';
import { timeoutOf } from '../requests/options.js';
import {
  bytesField,
  type EncodedResponse,
  encodeJson,
  formatByteList,
  headersOf,
  responseOverheadBytes,
  type WireForm,
} from '../responses/response.js';
import { prepareDescribe } from './description.js';
import { EncodedEventCache } from './encoded-event-cache.js';
import { parseStreamOffer } from './watch-stream.js';

/** The minimum share of a message that is reserved for the resume token, which takes a few bytes per shard. */
const minResumeTokenShare = 0.1;
const maxHeartbeatSubjectLength = 200;
/** The maximum length of a resume token in a header, unless the request asks for lineage (docs/client-authors.md). */
const defaultMaxHeaderTokenLength = 4096;

function parseHeartbeatSubject(fields: RequestFieldReader): string | undefined {
  const heartbeatSubject = fields.string('beat');
  if (
    heartbeatSubject === undefined ||
    (/^[^\s.*>]+(\.[^\s.*>]+)*$/.test(heartbeatSubject) && heartbeatSubject.length <= maxHeartbeatSubjectLength)
  )
    return heartbeatSubject;
  throw badRequest(
    `${fields.nameOf('beat')} must be a subject without wildcards of at most ${maxHeartbeatSubjectLength} characters, not ${quoted(heartbeatSubject)}`,
  );
}

/**
 * Whether the request asks for resume tokens with lineage, which identify the history of the cluster and bucket that
 * they belong to. Undefined if the request does not say.
 */
function parseLineage(fields: RequestFieldReader, headers: BusMessage['headers']): boolean | undefined {
  const field = fields.boolean('lineage');
  const header = headers?.[lineageHeader];
  if (header === undefined) return field;
  if (header !== 'true' && header !== 'false' && header !== strictLineage) {
    throw badRequest(`header ${lineageHeader} must be true, false or ${strictLineage}`);
  }
  if (field === (header === 'false'))
    throw badRequest(`the field lineage contradicts header ${lineageHeader}; send only one of them`);
  return header !== 'false';
}

function parseUpdatesOnly(headers: BusMessage['headers'], since: string | undefined): boolean {
  const header = headers?.[updatesOnlyHeader] ?? 'false';
  if (header !== 'true' && header !== 'false') throw badRequest(`header ${updatesOnlyHeader} must be true or false`);
  if (header === 'true' && since !== undefined)
    throw badRequest(
      `header ${updatesOnlyHeader} cannot be combined with a resume token; send it only with the first request`,
    );
  return header === 'true';
}

function parseVersions(headers: BusMessage['headers']): WatchedVersionMode | undefined {
  const header = headers?.[versionsHeader];
  const versions = watchedVersionModes.find((candidate) => candidate === header);
  if (versions === header) return versions;
  throw badRequest(`header ${versionsHeader} must be one of ${watchedVersionModes.join(', ')}`);
}

export function prepareWatch(
  fields: RequestFieldReader,
  bucketName: string,
  form: WireForm,
  _prefix: Buffer,
  headers: BusMessage['headers'],
): PreparedRequest {
  if (fields.boolean('describe') === true) {
    const timeoutMs = timeoutOf(fields);
    // `describe` waits only briefly, so the keepalive subject (`heartbeatSubject`) is accepted but unused.
    parseHeartbeatSubject(fields);
    fields.finish();
    return prepareDescribe(bucketName, form, timeoutMs);
  }
  const patterns = fields.string('filter');
  const filter = patterns === undefined ? undefined : WildcardFilter.parse(patterns);
  const requestedPrefix = fields.bytes('prefix') ?? emptyBytes;
  const prefix = filter?.narrowPrefix(requestedPrefix) ?? requestedPrefix;
  const isExact = fields.boolean('exact') === true;
  const since = fields.string('since');
  const timeoutMs = Math.min(timeoutOf(fields) ?? maxPermissionAgeMs, maxPermissionAgeMs);
  const isFresh = fields.boolean('fresh') === true;
  const isFromNow = parseUpdatesOnly(headers, since);
  const versions = parseVersions(headers);
  const isForSite = fields.boolean('forSite') === true;
  const settledToken = fields.string('settled');
  const heartbeatSubject = parseHeartbeatSubject(fields);
  const requestedLineage = parseLineage(fields, headers);
  const isStrict = headers?.[lineageHeader] === strictLineage;
  // A watch with heartbeats gets lineage only if it asks, or if its token has one (docs/client-authors.md).
  const hasLineage = requestedLineage ?? (heartbeatSubject === undefined || hasIdentity(since ?? ''));
  const streamOffer = parseStreamOffer(headers);
  const maxTokenLength = requestedLineage === true ? maxHeaderTokenLength : defaultMaxHeaderTokenLength;
  fields.finish();
  if (filter !== undefined && (isExact || isForSite)) {
    throw badRequest(
      `${fields.nameOf('filter')} cannot be combined with ${fields.nameOf(isExact ? 'exact' : 'forSite')}`,
    );
  }
  if (streamOffer !== undefined && (isForSite || isStrict))
    throw badRequest(`header ${streamHeader} cannot be used by a mirror`);
  if (isExact && prefix.length === 0)
    throw badRequest(`${fields.nameOf('exact')} requires the key to watch as the prefix`);
  // The request's fields are not retained while the watcher waits, because there may be thousands of watchers.
  const wait = ({ router, watches, keepalives, maxPayloadBytes }: RequestContext, request: LongPollHandle): void => {
    if (heartbeatSubject !== undefined) request.attachKeepalive(keepalives.acquire(heartbeatSubject));
    if (streamOffer !== undefined) request.openStream(streamOffer);
    const tokenBytes = Math.max(maxPayloadBytes * minResumeTokenShare, watches.shardCount * tokenBytesPerShard);
    const maxBytes = maxPayloadBytes - tokenBytes - responseOverheadBytes;
    const pageFormat = pageFormatOf(form, maxBytes, hasLineage, form === 'raw' ? maxTokenLength : undefined);
    const query = {
      selection: { prefix, isExact, filter },
      since,
      timeoutMs,
      isFresh,
      isFromNow,
      versions,
      isStrict,
      hasHeartbeats: heartbeatSubject !== undefined,
      isForSite,
      settledToken,
      pageFormat,
    };
    router.bucketNamed(bucketName).then(
      (bucket) => watches.watch({ bucket, ...query }, request),
      (error) => request.fail(error),
    );
  };
  return { weight: 1, wait };
}

const pageFormats = new Map<string, PageFormat<EncodedResponse>>();

/** Returns one shared object per format, because waiting watchers are grouped by its identity. */
function pageFormatOf(
  form: WireForm,
  maxBytes: number,
  hasLineage: boolean,
  maxTokenLength?: number,
): PageFormat<EncodedResponse> {
  const name = `${form} ${maxBytes} ${hasLineage} ${maxTokenLength}`;
  let pageFormat = pageFormats.get(name);
  if (pageFormat === undefined) {
    const eventCache = new EncodedEventCache((event) => encodeEvent(form, event, maxBytes));
    pageFormat = {
      newSink: () => new EventPage(form, maxBytes, eventCache),
      hasLineage,
      ...(maxTokenLength !== undefined && { maxTokenLength }),
    };
    pageFormats.set(name, pageFormat);
  }
  return pageFormat;
}

function encodeEvent(
  form: WireForm,
  { op, key, value, revision, expiresAtMs, siblings, isLeased, version }: WatchResponseEvent,
  maxBytes: number,
): Buffer {
  const expiry = expiresAtMs > 0 ? expiresAtMs : undefined;
  if (form === 'protobuf') {
    const event = { op, key, value, revision, expiresAtMs: expiry, leased: isLeased, siblings };
    return encodePublicResponse('KvWatchAnswer', {
      events: [version === undefined ? event : { ...event, ...version }],
    });
  }
  const lifetime = { ...(expiry && { expiresAtMs }), ...(isLeased && { leased: true }), ...version };
  const valueField = value === undefined ? {} : bytesField('value', value);
  const revisionFields = revision === 0 ? { siblings: siblings && formatByteList(siblings) } : { revision };
  return encodeJson({ op, ...bytesField('key', key), ...valueField, ...revisionFields, ...lifetime }, maxBytes, ',');
}

/** Collects events until the message is full. */
class EventPage implements EventSink<EncodedResponse> {
  private encodedEvents: Buffer[] = [];
  private bytes = 0;

  constructor(
    private readonly form: WireForm,
    private readonly maxBytes: number,
    private readonly eventCache: EncodedEventCache,
  ) {}

  get count(): number {
    return this.encodedEvents.length;
  }

  clear(): void {
    this.encodedEvents = [];
    this.bytes = 0;
  }

  add(event: WatchResponseEvent): boolean {
    let encodedEvent = this.eventCache.getOrEncode(event);
    if (this.bytes + encodedEvent.length > this.maxBytes) {
      if (this.count > 0) return false;
      // The event does not fit even alone, so it is sent without its value. The watcher can get the key.
      const { value: _, siblings: __, ...eventWithoutValue } = event;
      encodedEvent = encodeEvent(this.form, eventWithoutValue, this.maxBytes);
    }
    this.encodedEvents.push(encodedEvent);
    this.bytes += encodedEvent.length;
    return true;
  }

  finish(result: WatchResult): EncodedResponse {
    const {
      since,
      isCaughtUp: caughtUp,
      isReset,
      resetReason,
      gap,
      merge,
      isLeaderUnreachable,
      otherNodes,
      sequence,
    } = result;
    const headers = headersOf(this.form);
    const trailerFields = {
      since,
      caughtUp,
      ...(isReset ? { reset: true, resetReason } : {}),
      ...(merge === undefined ? {} : { merge }),
      ...(gap && { gap }),
      ...(sequence && { sequence }),
      ...(isLeaderUnreachable === true && { noLeader: true, otherNodes: [...(otherNodes ?? [])] }),
    };
    if (this.form === 'protobuf') {
      return {
        payload: Buffer.concat([...this.encodedEvents, encodePublicResponse('KvWatchAnswer', trailerFields)]),
        headers,
      };
    }
    const list = Buffer.concat(this.encodedEvents);
    const trailer = Buffer.from(`],${JSON.stringify(trailerFields).slice(1)}`);
    const payload = Buffer.concat([
      Buffer.from('{"events":['),
      list.subarray(0, Math.max(0, list.length - 1)),
      trailer,
    ]);
    return { payload, headers };
  }
}
