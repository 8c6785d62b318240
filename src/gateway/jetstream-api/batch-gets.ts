/**
 * Direct gets of several messages of an ordered bucket: a batch from a sequence on, or the last message of several keys.
 * The response is a series of messages and a status that tells the client where to continue.
 */
import { bytesToMapKey, emptyBytes, highest, lowest } from '../../base/index.js';
import { retainedVersionsQuery } from '../../node/watch/index.js';
import type { BusHeaders } from '../../protocol/transport/index.js';
import { isValueOmitted, type KeyFilter, type OrderedKeyVersion } from '../../protocol/wire/index.js';
import { messageNotFound } from './errors.js';
import type { MessageSearch } from './message-search.js';
import { filterForSubjects, type MessageQuery, startRevisionOf, toFoundMessage } from './reads.js';
import { firstMsFrom } from './request-fields.js';
import { directGetResponse, type JetStreamResponse, statusResponse } from './responses.js';
import { streamNameOf, subjectOf } from './streams.js';

/** The limit of nats-server. */
const maxMultiLastKeys = 1024;
/** A response is held in memory. It ends at this size, as it does at the request's `max_bytes`. */
const maxBatchBytes = 4 * 1024 * 1024;
const messageOverheadBytes = 256;

const memoryBytesOf = ({ key, valueBytes }: OrderedKeyVersion): number =>
  messageOverheadBytes + key.length + valueBytes;

/** A view would retain its whole page. */
const copyOf = (version: OrderedKeyVersion, value = version.value): OrderedKeyVersion => ({
  ...version,
  key: Buffer.from(version.key),
  value: Buffer.from(value),
});

/** The messages of one response. As in nats-server, the last one may exceed `max_bytes`. */
class ResponseBatch {
  readonly versions: OrderedKeyVersion[] = [];
  private sentBytes = 0;
  private memoryBytes = 0;

  constructor(
    private readonly search: MessageSearch,
    private readonly query: MessageQuery,
  ) {}

  get isFull(): boolean {
    const { batch = Infinity, max_bytes: maxBytes = Infinity } = this.query;
    return this.versions.length >= batch || this.sentBytes >= maxBytes || this.memoryBytes >= maxBatchBytes;
  }

  add(version: OrderedKeyVersion): void {
    this.versions.push(version);
    this.sentBytes += subjectOf(this.search.bucket.name, '').length + version.key.length + version.valueBytes;
    this.memoryBytes += memoryBytesOf(version);
  }

  /** `remainingCount` is the number of matches after the batch. */
  toResponse(remainingCount: number, endHeaders: BusHeaders = {}): JetStreamResponse {
    const { bucket } = this.search;
    const { versions } = this;
    const positionHeadersAt = (index: number): BusHeaders => ({
      'Nats-Num-Pending': String(remainingCount + Math.max(0, versions.length - 1 - index)),
      'Nats-Last-Sequence': String(versions[index - 1]?.revision ?? 0),
    });
    const precedingMessages = versions.map((version, index) => {
      const response = directGetResponse(streamNameOf(bucket.name), toFoundMessage(bucket, version));
      const omitsHeaders = this.query.no_hdr === true && this.query.multi_last === undefined;
      return { ...response, headers: omitsHeaders ? {} : { ...response.headers, ...positionHeadersAt(index) } };
    });
    return {
      ...statusResponse(204, 'EOB'),
      headers: { ...positionHeadersAt(versions.length), ...endHeaders },
      precedingMessages,
    };
  }
}

/** If counting takes too long, the rest is taken to be all matches, so the result is 0 only if there is none. */
async function countMatchesAfter(search: MessageSearch, filter: KeyFilter, after: number): Promise<number> {
  let count = 0;
  for await (const { versions, upTo, head } of search.pages(filter, { after, withoutValues: true })) {
    count += versions.length;
    if (search.isHalfTimeUsed) return count + Math.min(head.versions, head.revision - upTo);
  }
  return count;
}

async function nextMessagesResponse(search: MessageSearch, query: MessageQuery): Promise<JetStreamResponse> {
  const filter = filterForSubjects(search.bucket, [query.next_by_subj ?? '>']);
  if (filter === undefined) return directGetResponse('', messageNotFound);
  const batch = new ResponseBatch(search, query);
  const maxCount = Math.min(query.batch as number, maxMultiLastKeys);
  for await (const { versions } of search.pages(filter, {
    after: (await startRevisionOf(search, query)) - 1,
    maxCount,
  })) {
    for (const version of versions) if (!batch.isFull) batch.add(copyOf(version));
    if (batch.isFull) break;
  }
  const lastVersion = batch.versions.at(-1);
  if (lastVersion === undefined) return directGetResponse('', messageNotFound);
  return batch.toResponse(batch.isFull ? await countMatchesAfter(search, filter, lastVersion.revision) : 0);
}

type LastVersionsQuery = {
  readonly filter: KeyFilter;
  readonly maxRevision: number;
  /** The values of earlier revisions are not kept. */
  readonly fromRevision: number;
  /** With it, only a first page of at most this many versions is read with its values. */
  readonly valueCount: number | undefined;
};

/**
 * The last message of each matching key up to a revision, oldest first. Only the first values are kept. Returns undefined if
 * there are too many keys.
 */
async function lastVersionPerKey(
  search: MessageSearch,
  { filter, maxRevision, fromRevision, valueCount }: LastVersionsQuery,
) {
  const lastByKey = new Map<string, OrderedKeyVersion>();
  let [valueBytes, upTo] = [0, 0];
  const { maxCount } = retainedVersionsQuery;
  const firstQuery = { isNewestOnly: maxRevision === Infinity, maxCount: Math.min(valueCount ?? maxCount, maxCount) };
  for await (const page of search.pages(filter, firstQuery, { maxCount, withoutValues: valueCount !== undefined })) {
    for (const version of page.versions) {
      if (version.revision > maxRevision) break;
      const keyId = bytesToMapKey(version.key);
      valueBytes -= lastByKey.get(keyId)?.value.length ?? 0;
      lastByKey.delete(keyId);
      const copy = copyOf(
        version,
        version.revision >= fromRevision && valueBytes < maxBatchBytes ? version.value : emptyBytes,
      );
      valueBytes += copy.value.length;
      if (lastByKey.set(keyId, copy).size > maxMultiLastKeys) return undefined;
    }
    upTo = page.upTo;
    if (upTo >= maxRevision) break;
  }
  return { versions: [...lastByKey.values()], upTo: maxRevision === Infinity ? upTo : maxRevision };
}

/** Reads the values that the versions lack. Returns undefined if a write has displaced one of them since. */
async function withValues(
  search: MessageSearch,
  { filter, maxRevision }: LastVersionsQuery,
  versions: readonly OrderedKeyVersion[],
): Promise<readonly OrderedKeyVersion[] | undefined> {
  const missingRevisions = new Set(versions.filter(isValueOmitted).map(({ revision }) => revision));
  if (missingRevisions.size === 0) return versions;
  const [firstRevision, lastRevision] = [lowest(missingRevisions), highest(missingRevisions)];
  const query = { after: firstRevision - 1, isNewestOnly: maxRevision === Infinity, maxCount: missingRevisions.size };
  const foundVersions = new Map<number, OrderedKeyVersion>();
  for await (const page of search.pages(filter, query)) {
    for (const version of page.versions)
      if (missingRevisions.has(version.revision)) foundVersions.set(version.revision, copyOf(version));
    if (page.upTo >= lastRevision) break;
  }
  if (foundVersions.size < missingRevisions.size) return undefined;
  return versions.map((version) => foundVersions.get(version.revision) ?? version);
}

/** It finds the keys without their values, and then reads only those that it sends. */
async function multiLastResponse(search: MessageSearch, query: MessageQuery): Promise<JetStreamResponse> {
  const { multi_last: subjects = [], up_to_seq: upToSequence = Infinity, up_to_time: upToTime, seq = 1 } = query;
  const noResults = statusResponse(404, 'No Results');
  const filter = filterForSubjects(search.bucket, subjects);
  if (filter === undefined) return noResults;
  const maxRevision = upToTime === undefined ? upToSequence : (await search.revisionAt(firstMsFrom(upToTime))) - 1;
  // After a write has come between the two reads, a single one takes the values along, so that a hot key cannot starve it.
  for (let valueCount: number | undefined = query.batch ?? Infinity; ; valueCount = undefined) {
    const lastQuery = { filter, maxRevision, fromRevision: seq, valueCount };
    const lastVersions = await lastVersionPerKey(search, lastQuery);
    if (lastVersions === undefined) return statusResponse(413, 'Too Many Results');
    if (lastVersions.versions.length === 0) return noResults;
    const requestedVersions = lastVersions.versions.filter(({ revision }) => revision >= seq);
    const plannedBatch = new ResponseBatch(search, query);
    for (const version of requestedVersions) if (!plannedBatch.isFull) plannedBatch.add(version);
    const versions = await withValues(search, lastQuery, plannedBatch.versions);
    if (versions === undefined) continue;
    const batch = new ResponseBatch(search, query);
    for (const version of versions) {
      // A value that no message can carry fails only the request in which it comes first.
      if (version !== versions[0] && isValueOmitted(version)) break;
      batch.add(version);
    }
    return batch.toResponse(requestedVersions.length - batch.versions.length, {
      'Nats-UpTo-Sequence': String(lastVersions.upTo),
    });
  }
}

export const getBatch = (search: MessageSearch, query: MessageQuery): Promise<JetStreamResponse> =>
  query.multi_last === undefined ? nextMessagesResponse(search, query) : multiLastResponse(search, query);
