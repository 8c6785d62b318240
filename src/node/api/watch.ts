/**
 * The `watch` endpoints: a long poll for changes, whose response carries the resume token for the next request. With a
 * credit, the request gets further responses (`watch-stream.ts`).
 */
import { emptyBytes } from '../../base/index.js';
import type { BusMessage } from '../../protocol/transport/index.js';
import {
  encodePublicAnswer,
  lineageHeader,
  maxTokenInHeader,
  streamHeader,
  strictLineage,
  tokenBytesPerShard,
  updatesOnlyHeader,
  versionsHeader,
  type WatchedVersions,
  WildcardFilter,
  watchedVersions,
} from '../../protocol/wire/index.js';
import { type EventSink, hasIdentity, type Pages, type WatchAnswer, type WatchEvent } from '../watch/index.js';
import { descriptionWork } from './description.js';
import { EncodedEvents } from './encoded-events.js';
import type { Serving, WaitingRequest, Work } from './endpoint.js';
import { badRequest, type Fields, quoted } from './fields.js';
import { timeoutOf } from './options.js';
import { type Answer, bytesField, type Form, headersOf, shownList } from './response.js';
import { surroundingBytes } from './response-budget.js';
import { streamOfferIn } from './watch-stream.js';

const usualTimeoutMs = 30_000;
/** The minimum share of a message that is reserved for the resume token, which takes a few bytes per shard. */
const tokenShare = 0.1;
const maxBeatLength = 200;
/**
 * The maximum length of a resume token in a header, unless the request asks for lineage. The `ringraft/kv` client of
 * release 0.2 would send a longer token in a request body, a form that NATS denies to an application that is limited to
 * some keys.
 */
const maxUnaskedTokenInHeader = 4096;

function beatOf(fields: Fields): string | undefined {
  const beat = fields.string('beat');
  if (beat === undefined || (/^[^\s.*>]+(\.[^\s.*>]+)*$/.test(beat) && beat.length <= maxBeatLength)) return beat;
  throw badRequest(
    `${fields.nameOf('beat')} must be a subject without wildcards of at most ${maxBeatLength} characters, not ${quoted(beat)}`,
  );
}

/**
 * Whether the request asks for resume tokens with lineage, which identify the history of the cluster and bucket that
 * they belong to. Undefined if the request does not say.
 */
function lineageOf(fields: Fields, headers: BusMessage['headers']): boolean | undefined {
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

function isFromNowIn(headers: BusMessage['headers'], since: string | undefined): boolean {
  const header = headers?.[updatesOnlyHeader] ?? 'false';
  if (header !== 'true' && header !== 'false') throw badRequest(`header ${updatesOnlyHeader} must be true or false`);
  if (header === 'true' && since !== undefined)
    throw badRequest(
      `header ${updatesOnlyHeader} cannot be combined with a resume token; send it only with the first request`,
    );
  return header === 'true';
}

function versionsIn(headers: BusMessage['headers']): WatchedVersions | undefined {
  const header = headers?.[versionsHeader];
  const versions = watchedVersions.find((word) => word === header);
  if (versions === header) return versions;
  throw badRequest(`header ${versionsHeader} must be one of ${watchedVersions.join(', ')}`);
}

export function prepareWatch(
  fields: Fields,
  bucketName: string,
  form: Form,
  _prefix: Buffer,
  headers: BusMessage['headers'],
): Work {
  if (fields.boolean('describe') === true) {
    // `describe` responds at once, so the timeout and the keepalive subject (`beat`) are accepted but unused.
    timeoutOf(fields);
    beatOf(fields);
    fields.finish();
    return descriptionWork(bucketName, form);
  }
  const patterns = fields.string('filter');
  const filter = patterns === undefined ? undefined : WildcardFilter.ofText(patterns);
  const given = fields.bytes('prefix') ?? emptyBytes;
  const prefix = filter?.narrowed(given) ?? given;
  const isExact = fields.boolean('exact') === true;
  const since = fields.string('since');
  const timeoutMs = timeoutOf(fields) ?? usualTimeoutMs;
  const isFresh = fields.boolean('fresh') === true;
  const isFromNow = isFromNowIn(headers, since);
  const versions = versionsIn(headers);
  const isForSite = fields.boolean('forSite') === true;
  const settled = fields.string('settled');
  const beat = beatOf(fields);
  const askedLineage = lineageOf(fields, headers);
  const isStrict = headers?.[lineageHeader] === strictLineage;
  // A mirror of release 0.2 parses its resume tokens and would fail on one with lineage. It always sends `beat`.
  const hasLineage = askedLineage ?? (beat === undefined || hasIdentity(since ?? ''));
  const offer = streamOfferIn(headers);
  const maxTokenLength = askedLineage === true ? maxTokenInHeader : maxUnaskedTokenInHeader;
  fields.finish();
  if (filter !== undefined && (isExact || isForSite)) {
    throw badRequest(
      `${fields.nameOf('filter')} cannot be combined with ${fields.nameOf(isExact ? 'exact' : 'forSite')}`,
    );
  }
  if (offer !== undefined && (isForSite || isStrict))
    throw badRequest(`header ${streamHeader} cannot be used by a mirror`);
  if (isExact && prefix.length === 0)
    throw badRequest(`${fields.nameOf('exact')} requires the key to watch as the prefix`);
  // The request's fields are not retained while the watcher waits, because there may be thousands of watchers.
  const wait = ({ client, watches, beats, maxPayloadBytes }: Serving, request: WaitingRequest): void => {
    if (beat !== undefined) request.hold(beats.hold(beat));
    if (offer !== undefined) request.openStream(offer);
    const tokenBytes = Math.max(maxPayloadBytes * tokenShare, watches.shardCount * tokenBytesPerShard);
    const maxBytes = maxPayloadBytes - tokenBytes - surroundingBytes;
    const pages = pagesOf(form, maxBytes, hasLineage, form === 'raw' ? maxTokenLength : undefined);
    const asked = {
      selection: { prefix, isExact, filter },
      since,
      timeoutMs,
      isFresh,
      isFromNow,
      versions,
      isStrict,
      hasBeat: beat !== undefined,
      isForSite,
      settled,
      pages,
    };
    client.bucketNamed(bucketName).then(
      (bucket) => watches.ask({ bucket, ...asked }, request),
      (error) => request.fail(error),
    );
  };
  return { weight: 1, wait };
}

const allPages = new Map<string, Pages<Answer>>();

/** Returns one shared object per format, because waiting watchers are grouped by its identity. */
function pagesOf(form: Form, maxBytes: number, hasLineage: boolean, maxTokenLength?: number): Pages<Answer> {
  const name = `${form} ${maxBytes} ${hasLineage} ${maxTokenLength}`;
  let pages = allPages.get(name);
  if (pages === undefined) {
    const encoded = new EncodedEvents((event) => encodeEvent(form, event));
    pages = {
      begin: () => new EventPage(form, maxBytes, encoded),
      hasLineage,
      ...(maxTokenLength !== undefined && { maxTokenLength }),
    };
    allPages.set(name, pages);
  }
  return pages;
}

function encodeEvent(
  form: Form,
  { op, key, value, revision, expiresAtMs, siblings, isLeased, version }: WatchEvent,
): Buffer {
  const lifetime = { ...(expiresAtMs > 0 && { expiresAtMs }), ...(isLeased && { leased: true }), ...version };
  if (form === 'protobuf') {
    return encodePublicAnswer('KvWatchAnswer', { events: [{ op, key, value, revision, ...lifetime, siblings }] });
  }
  const shown = value === undefined ? {} : bytesField('value', value);
  const facts = revision === 0 ? { siblings: siblings && shownList(siblings) } : { revision };
  return Buffer.from(`${JSON.stringify({ op, ...bytesField('key', key), ...shown, ...facts, ...lifetime })},`);
}

/** Collects events until the message is full. */
class EventPage implements EventSink<Answer> {
  private pieces: Buffer[] = [];
  private bytes = 0;

  constructor(
    private readonly form: Form,
    private readonly maxBytes: number,
    private readonly encoded: EncodedEvents,
  ) {}

  get count(): number {
    return this.pieces.length;
  }

  clear(): void {
    this.pieces = [];
    this.bytes = 0;
  }

  add(event: WatchEvent): boolean {
    let piece = this.encoded.of(event);
    if (this.bytes + piece.length > this.maxBytes) {
      if (this.count > 0) return false;
      // The event does not fit even alone, so it is sent without its value. The watcher can get the key.
      const { value: _, siblings: __, ...rest } = event;
      piece = encodeEvent(this.form, rest);
    }
    this.pieces.push(piece);
    this.bytes += piece.length;
    return true;
  }

  finish(answer: WatchAnswer): Answer {
    const { since, isCaughtUp: caughtUp, isReset, resetReason, merge, lacksLeader, otherNodes, sequence } = answer;
    const headers = headersOf(this.form);
    const rest = {
      since,
      caughtUp,
      ...(isReset ? { reset: true, resetReason } : {}),
      ...(merge === undefined ? {} : { merge }),
      ...(sequence && { sequence }),
      ...(lacksLeader === true && { noLeader: true, otherNodes: [...(otherNodes ?? [])] }),
    };
    if (this.form === 'protobuf') {
      return { payload: Buffer.concat([...this.pieces, encodePublicAnswer('KvWatchAnswer', rest)]), headers };
    }
    const list = Buffer.concat(this.pieces);
    const end = Buffer.from(`],${JSON.stringify(rest).slice(1)}`);
    const payload = Buffer.concat([Buffer.from('{"events":['), list.subarray(0, Math.max(0, list.length - 1)), end]);
    return { payload, headers };
  }
}
