/**
 * Direct gets of several messages of an ordered bucket: a batch from a sequence on, or the last message of several keys.
 * The response is a series of messages and a status that tells the client where to continue.
 */
import { emptyBytes, mapKey } from '../../base/index.js';
import type { BusHeaders } from '../../protocol/transport/index.js';
import { type KeyFilter, type KeyVersion, lacksValue } from '../../protocol/wire/index.js';
import { type Answer, directAnswer, statusAnswer } from './answers.js';
import { noMessage } from './errors.js';
import type { MessageSearch } from './message-search.js';
import { filterIn, foundOf, type MessageQuery, startOf } from './reads.js';
import { firstMsFrom } from './request-fields.js';
import { streamOf, subjectOf } from './streams.js';

/** The limit of nats-server. */
const maxLastKeys = 1024;
/** A response is held in memory. It ends at this size, as it does at the request's `max_bytes`. */
const maxBatchBytes = 4 * 1024 * 1024;
const messageOverheadBytes = 256;

const heldBytesOf = ({ key, valueBytes }: KeyVersion): number => messageOverheadBytes + key.length + valueBytes;

/** A view would retain its whole page. */
const copyOf = (version: KeyVersion, value = version.value): KeyVersion => ({
  ...version,
  key: Buffer.from(version.key),
  value: Buffer.from(value),
});

/** The messages of one response. As in nats-server, the last one may exceed `max_bytes`. */
class Batch {
  readonly versions: KeyVersion[] = [];
  private sentBytes = 0;
  private heldBytes = 0;

  constructor(
    private readonly search: MessageSearch,
    private readonly query: MessageQuery,
  ) {}

  get isFull(): boolean {
    const { batch = Infinity, max_bytes: maxBytes = Infinity } = this.query;
    return this.versions.length >= batch || this.sentBytes >= maxBytes || this.heldBytes >= maxBatchBytes;
  }

  add(version: KeyVersion): void {
    this.versions.push(version);
    this.sentBytes += subjectOf(this.search.bucket.name, '').length + version.key.length + version.valueBytes;
    this.heldBytes += heldBytesOf(version);
  }

  /** `left` is the number of matches after the batch. */
  answer(left: number, ofEnd: BusHeaders = {}): Answer {
    const { bucket } = this.search;
    const { versions } = this;
    const positionAt = (at: number): BusHeaders => ({
      'Nats-Num-Pending': String(left + Math.max(0, versions.length - 1 - at)),
      'Nats-Last-Sequence': String(versions[at - 1]?.revision ?? 0),
    });
    const preceding = versions.map((version, at) => {
      const answer = directAnswer(streamOf(bucket.name), foundOf(bucket, version));
      const isBare = this.query.no_hdr === true && this.query.multi_last === undefined;
      return { ...answer, headers: isBare ? {} : { ...answer.headers, ...positionAt(at) } };
    });
    return { ...statusAnswer(204, 'EOB'), headers: { ...positionAt(versions.length), ...ofEnd }, preceding };
  }
}

/** If counting takes too long, the rest is taken to be all matches, so the result is 0 only if there is none. */
async function matchesAfter(search: MessageSearch, filter: KeyFilter, after: number): Promise<number> {
  let count = 0;
  for await (const { versions, upTo, head } of search.pages(filter, { after, withoutValues: true })) {
    count += versions.length;
    if (search.isHalfOver) return count + Math.min(head.versions, head.revision - upTo);
  }
  return count;
}

async function nextMessages(search: MessageSearch, query: MessageQuery): Promise<Answer> {
  const filter = filterIn(search.bucket, [query.next_by_subj ?? '>']);
  if (filter === undefined) return directAnswer('', noMessage);
  const batch = new Batch(search, query);
  const maxCount = Math.min(query.batch as number, maxLastKeys);
  for await (const { versions } of search.pages(filter, { after: (await startOf(search, query)) - 1, maxCount })) {
    for (const version of versions) if (!batch.isFull) batch.add(copyOf(version));
    if (batch.isFull) break;
  }
  const last = batch.versions.at(-1);
  if (last === undefined) return directAnswer('', noMessage);
  return batch.answer(batch.isFull ? await matchesAfter(search, filter, last.revision) : 0);
}

/**
 * The last message of each matching key up to a revision, oldest first. Only the first values from revision `from` on are
 * kept. Returns undefined if there are too many keys.
 */
async function lastOfEach(search: MessageSearch, filter: KeyFilter, from: number, limit: number) {
  const found = new Map<string, KeyVersion>();
  let [valueBytes, upTo] = [0, 0];
  for await (const page of search.pages(filter, { isNewestOnly: limit === Infinity })) {
    for (const version of page.versions) {
      if (version.revision > limit) break;
      const name = mapKey(version.key);
      valueBytes -= found.get(name)?.value.length ?? 0;
      found.delete(name);
      const kept = copyOf(version, version.revision >= from && valueBytes < maxBatchBytes ? version.value : emptyBytes);
      valueBytes += kept.value.length;
      if (found.set(name, kept).size > maxLastKeys) return undefined;
    }
    upTo = page.upTo;
    if (upTo >= limit) break;
  }
  return { versions: [...found.values()], upTo: limit === Infinity ? upTo : limit };
}

async function lastMessages(search: MessageSearch, query: MessageQuery): Promise<Answer> {
  const { multi_last: subjects = [], up_to_seq: upToSequence = Infinity, up_to_time: upToTime, seq = 1 } = query;
  const noResults = statusAnswer(404, 'No Results');
  const filter = filterIn(search.bucket, subjects);
  if (filter === undefined) return noResults;
  const limit = upToTime === undefined ? upToSequence : (await search.revisionAt(firstMsFrom(upToTime))) - 1;
  for (let from = seq; ; ) {
    const found = await lastOfEach(search, filter, from, limit);
    if (found === undefined) return statusAnswer(413, 'Too Many Results');
    if (found.versions.length === 0) return noResults;
    const wanted = found.versions.filter(({ revision }) => revision >= seq);
    const [first] = wanted;
    // The values that were kept before this one have all been superseded.
    if (first !== undefined && lacksValue(first) && first.revision !== from) {
      from = first.revision;
      continue;
    }
    const batch = new Batch(search, query);
    for (const version of wanted) {
      if (batch.isFull || (version !== first && lacksValue(version))) break;
      batch.add(version);
    }
    return batch.answer(wanted.length - batch.versions.length, { 'Nats-UpTo-Sequence': String(found.upTo) });
  }
}

export const getBatch = (search: MessageSearch, query: MessageQuery): Promise<Answer> =>
  query.multi_last === undefined ? nextMessages(search, query) : lastMessages(search, query);
