/** One bucket with the `KV` interface of `@nats-io/kv`. */
import { isUtf8 } from 'node:buffer';
import { describeValue, guardCallback, resultUnlessAborted, shareAcrossCopies } from '../../base/index.js';
import { abortSignal, type Method, methods, unorderedOption } from '../../protocol/calls/index.js';
import {
  hasWildcards,
  type KeyFilter,
  markerHeaders,
  maxTtlMs,
  type WatchedVersionMode,
} from '../../protocol/wire/index.js';
import { ignoresMarkers, type MarkedResult, markingOption } from '../api/index.js';
import type { KvClient, MarkedOptions } from './client.js';
import type { KvClusterClient } from './cluster-client.js';
import { decodeError, encodeKey, encodeValue, type KvCodecs, type Payload } from './codecs.js';
import { decodedEntry, entryWithLazyDecodeErrors, operationOf, type StoredKvEntry } from './entries.js';
import { badRequestError, isMissingVersion, isStoreError } from './errors.js';
import { fetchOversizedValues, orderedHistory, removedKeys } from './history-entries.js';
import { keyFilter, NoopKvCodecs, nodeFilterOf, sampleKeyOf, validateKey } from './keys.js';
import { KvWatchInclude, knownKvOptions, type OptionsOfCall, ttlMsOf, validateOptions } from './options.js';
import { PageSource, type ReceivedChange } from './pages.js';
import { LazyQueuedIterator } from './queued-iterator.js';
import { removeAll } from './removal.js';
import type { BucketMethods, KvEntry, KvStatus, KvWatchEntry, PurgeResponse, QueuedIterator } from './types.js';
import { beginWatch, resumeWatch, watchChanges } from './watch-entries.js';

/** As in `@nats-io/kv`. */
const defaultMarkerAgeMs = 30 * 60_000;

const emptyValue = new Uint8Array();

const withMarkers = { [markingOption]: { markers: 'true' } } as const;
const withoutMarkers = { [markingOption]: {} } as const;

const getMethod: Method<MarkedResult> = { ...methods.get, convert: (result) => result };

export type KvBucketDeps = {
  readonly client: KvClient;
  readonly clusterClient: KvClusterClient;
  readonly name: string;
  readonly codec: KvCodecs;
  readonly timeoutMs: number | undefined;
};

function invalidTtlError(ttl: unknown): Error {
  const formatted = typeof ttl === 'string' ? JSON.stringify(ttl) : describeValue(ttl);
  return badRequestError(
    `invalid TTL: ${formatted}; use a positive duration such as 90s or 1h30m, or a number of seconds`,
  );
}

function parseTtlMs(ttl: string): number {
  const ms = ttlMsOf(ttl);
  if (ms === undefined || ms <= 0) throw invalidTtlError(ttl);
  return Math.ceil(ms);
}

/** Undefined for a purge without a TTL. With 0, its marker stays for the bucket's marker TTL. */
function parseMarkerTtlMs(ttl: string | undefined): number | undefined {
  if (!ttl || ttl === 'never') return undefined;
  const ms = ttlMsOf(ttl);
  if (ms === undefined) throw invalidTtlError(ttl);
  return Math.min(Math.max(Math.ceil(ms), 0), maxTtlMs);
}

/** For options where 0 and null mean absent. */
const nonZeroOrUndefined = (value: number | undefined): number | undefined => Number(value ?? 0) || undefined;

const conditionOf = (revision: number | undefined) => (revision === undefined ? {} : { ifRevision: Number(revision) });

export class KvBucket implements BucketMethods {
  static {
    shareAcrossCopies(KvBucket, 'KvBucket');
  }

  /** Undefined until a response has shown the bucket's kind, and again once the bucket was found missing. */
  private isOrdered: boolean | undefined;

  constructor(private readonly deps: KvBucketDeps) {}

  get bucket(): string {
    return this.deps.name;
  }

  /** Encodes and validates a key. */
  private toStoredKey(key: string): string {
    const storedKey = encodeKey(this.deps.codec, key);
    validateKey(storedKey);
    return storedKey;
  }

  private readonly forgetKindIfGone = (error: unknown): never => {
    if (isStoreError(error, 'NOT_FOUND') && !isMissingVersion(error)) this.isOrdered = undefined;
    throw error;
  };

  private call<T>(
    method: Method<T>,
    key: string,
    options: MarkedOptions,
    value?: Buffer,
    timeout?: number,
  ): Promise<T> {
    const { client, name, timeoutMs } = this.deps;
    return client
      .call(method, name, key, options, nonZeroOrUndefined(timeout) ?? timeoutMs, value)
      .catch(this.forgetKindIfGone);
  }

  /** Asks about a key of the filter, because the login may be limited to those. */
  private async probe(filter: KeyFilter): ReturnType<KvClient['probe']> {
    const { client, name, timeoutMs } = this.deps;
    const result = await client.probe(name, sampleKeyOf(filter), timeoutMs).catch(this.forgetKindIfGone);
    this.isOrdered = result.isOrdered;
    return result;
  }

  /** Asks again, because a bucket of the other kind may have taken the name. */
  private async fetchIsOrdered(filter: KeyFilter): Promise<boolean> {
    return (await this.probe(filter)).isOrdered;
  }

  /** Like `fetchIsOrdered`, without a request for a bucket that was not ordered. */
  private async isStillOrdered(filter: KeyFilter): Promise<boolean> {
    return this.isOrdered !== false && this.fetchIsOrdered(filter);
  }

  private pageSource(filter: KeyFilter, versions: WatchedVersionMode | undefined): PageSource {
    const { client, name, timeoutMs } = this.deps;
    return new PageSource(client, name, filter, versions, timeoutMs);
  }

  private async write(key: string, value: Payload, options: MarkedOptions, timeout?: number): Promise<number> {
    const payload = encodeValue(this.deps.codec, value);
    return (await this.call(methods.put, this.toStoredKey(key), options, payload, timeout)).revision;
  }

  async create(key: string, value: Payload, ttl?: string): Promise<number> {
    const lifetime = ttl === undefined || ttl === '' ? {} : { ttlMs: parseTtlMs(ttl) };
    // Without `markers`, revision 0 also matches a key that has only a marker.
    return this.write(key, value, { ...withoutMarkers, ...lifetime, ifRevision: 0 });
  }

  async update(key: string, value: Payload, revision: number, timeout?: number): Promise<number> {
    if (!(revision > 0)) throw new Error('version must be greater than 0');
    validateOptions({ revision, timeout }, knownKvOptions.update);
    return this.write(key, value, { ...withMarkers, ...conditionOf(revision) }, timeout);
  }

  async put(key: string, value: Payload, options: OptionsOfCall['put'] = {}): Promise<number> {
    const { previousSeq, timeout } = validateOptions(options, knownKvOptions.put);
    return this.write(key, value, { ...withMarkers, ...conditionOf(previousSeq) }, timeout);
  }

  async get(key: string, options: OptionsOfCall['get'] = {}): Promise<KvEntry | null> {
    const { revision } = validateOptions(options, knownKvOptions.get);
    const storedEntry = await this.readStored(this.toStoredKey(key), nonZeroOrUndefined(revision));
    return storedEntry === null ? null : decodedEntry(this.deps.name, this.deps.codec, storedEntry);
  }

  private async readStored(rawKey: string, revision?: number): Promise<StoredKvEntry | null> {
    // A node serves a get without markers faster.
    const marking = this.isOrdered === false ? withoutMarkers : withMarkers;
    let result: MarkedResult;
    try {
      result = await this.call(getMethod, rawKey, revision === undefined ? marking : { ...marking, revision });
    } catch (error) {
      if (isMissingVersion(error)) return null;
      throw error;
    }
    if (result.op !== undefined) this.isOrdered = true;
    else if (marking === withMarkers && ignoresMarkers(result)) this.isOrdered = false;
    if (!result.found) return null;
    const { value, op = 'put', mark, writtenAtMs } = result;
    // The program gets a plain array with its own memory, because several gets may share a result.
    return {
      rawKey,
      bytes: new Uint8Array(value),
      revision: result.revision,
      operation: operationOf(op, mark),
      writtenAtMs,
    };
  }

  async delete(key: string, options: OptionsOfCall['delete'] = {}): Promise<void> {
    const { previousSeq } = validateOptions(options, knownKvOptions.delete);
    return this.removeKeys(key, { previousSeq });
  }

  async purge(key: string, options: OptionsOfCall['purge'] = {}): Promise<void> {
    return this.removeKeys(key, validateOptions(options, knownKvOptions.purge), true);
  }

  remove(key: string): Promise<void> {
    return this.purge(key);
  }

  /** The NATS API removes no value without a marker, so in an ordered bucket each purge is followed by a drop of its marker. */
  async purgeBucket(options: OptionsOfCall['purgeBucket'] = {}): Promise<PurgeResponse> {
    const subjectPrefix = `$KV.${this.bucket}.`;
    const { filter: subject = `${subjectPrefix}>` } = validateOptions(options, knownKvOptions.purgeBucket);
    if (!subject.startsWith(subjectPrefix))
      throw badRequestError(`filter must be a subject that begins with ${subjectPrefix}`, 'filter');
    // The subject has the keys as they are stored.
    const rawBucket = new KvBucket({ ...this.deps, codec: NoopKvCodecs() });
    const keys = new Set<string>();
    let purged = 0;
    for await (const { rawKey } of await rawBucket.history({
      key: subject.slice(subjectPrefix.length),
      headers_only: true,
    })) {
      keys.add(rawKey);
      purged++;
    }
    await removeAll(keys, async (key) => {
      const marker = await this.call(methods.delete, key, { ...withMarkers, purge: true });
      if (rawBucket.isOrdered === true) await this.dropVersions(key, marker.revision + 1);
    });
    return { success: true, purged };
  }

  /** Resolves with the number of dropped versions. */
  private async dropVersions(key: string, below: number): Promise<number> {
    const { client, name, timeoutMs } = this.deps;
    const headers = { [markerHeaders.markers]: 'true', [markerHeaders.dropBelow]: String(below) };
    return Number((await client.request(name, { operation: 'del', key, headers }, timeoutMs)).payload.toString());
  }

  async purgeDeletes(olderMillis?: number): Promise<PurgeResponse> {
    validateOptions({ olderMillis }, knownKvOptions.purgeDeletes);
    const filter = this.toKeyFilter(undefined);
    const isOrdered = await this.fetchIsOrdered(filter).catch((error: unknown) => {
      // This user is limited to some keys of the bucket.
      if (!isStoreError(error, 'DENIED') || this.isOrdered === true) throw error;
    });
    if (isOrdered !== true) return { success: true, purged: 0 };
    let purged = 0;
    const keys = removedKeys(this.pageSource(filter, 'outline'), olderMillis ?? defaultMarkerAgeMs);
    await removeAll(keys, async ({ key, below }) => {
      const dropped = await this.dropVersions(key, below);
      purged += dropped;
    });
    return { success: true, purged };
  }

  private async removeKeys(key: string, { previousSeq, ttl }: OptionsOfCall['purge'], purge?: true): Promise<void> {
    const ttlMs = parseMarkerTtlMs(ttl);
    const marking = {
      markers: ttlMs === undefined ? 'true' : 'transient',
      ownTtlMs: nonZeroOrUndefined(ttlMs),
    } as const;
    const options = { [markingOption]: marking, ...(purge && { purge }) };
    const expectedRevision = nonZeroOrUndefined(previousSeq);
    if (!hasWildcards(key)) {
      await this.call(methods.delete, this.toStoredKey(key), { ...options, ...conditionOf(expectedRevision) });
      return;
    }
    if (expectedRevision !== undefined) {
      throw badRequestError('previousSeq cannot be combined with wildcards; name a single key', 'previousSeq');
    }
    const keys = this.storedKeys(this.toKeyFilter(key), new AbortController().signal);
    await removeAll(keys, (storedKey) => this.call(methods.delete, storedKey, options));
  }

  private toKeyFilter(key: string | readonly string[] | undefined): KeyFilter {
    return keyFilter(key, (pattern) => encodeKey(this.deps.codec, pattern));
  }

  /** Yields the keys in byte order. Binary keys are not valid in JetStream and are skipped. */
  private async *storedKeys(
    filter: KeyFilter,
    signal: AbortSignal,
    decode = (key: string) => key,
  ): AsyncGenerator<string> {
    const { client, name, timeoutMs } = this.deps;
    const { prefix, isOneKey, matches } = filter;
    if (isOneKey || this.isOrdered === undefined) {
      const probe = await resultUnlessAborted(this.probe(filter), signal);
      if (isOneKey && probe?.hasKey) yield decode(prefix);
      if (isOneKey || probe === undefined) return;
    }
    const nodeFilter = nodeFilterOf(filter) === undefined ? {} : { filter: filter.patterns };
    const options = { prefix: Buffer.from(prefix), ...nodeFilter, ...(timeoutMs && { timeoutMs }) };
    try {
      for await (const { key } of client.scanKeys(name, { ...options, [abortSignal]: signal })) {
        const text = key.toString();
        if (matches(text) && (!text.includes('\ufffd') || isUtf8(key))) yield decode(text);
      }
    } catch (error) {
      if (!signal.aborted) await client.rethrow(error).catch(this.forgetKindIfGone);
    }
  }

  async keys(filter?: string | string[], ...extraArgs: readonly unknown[]): Promise<QueuedIterator<string>> {
    validateOptions({ filter }, knownKvOptions.keys);
    // `Array.map` passes an index after the filter.
    if (typeof extraArgs[0] !== 'number' && extraArgs.some((argument) => argument !== undefined)) {
      throw badRequestError('keys takes one argument: pass several filters as an array');
    }
    const requestedFilter = this.toKeyFilter(filter);
    return new LazyQueuedIterator((signal) => this.storedKeys(requestedFilter, signal, (key) => this.decodedKey(key)));
  }

  private decodedKey(rawKey: string): string {
    try {
      return this.deps.codec.key.decode(rawKey);
    } catch (cause) {
      throw decodeError(this.deps.name, rawKey, cause);
    }
  }

  async history(rawOptions: OptionsOfCall['history'] = {}): Promise<QueuedIterator<KvWatchEntry>> {
    const options = validateOptions(rawOptions, knownKvOptions.history);
    const filter = this.toKeyFilter(options.key);
    const toEntry = this.entryFactory(options.headers_only);
    if (await this.isStillOrdered(filter)) {
      const source = this.pageSource(filter, 'all');
      const readStored = (rawKey: string, revision?: number): Promise<StoredKvEntry | null> =>
        this.readStored(rawKey, revision);
      return new LazyQueuedIterator(async function* (signal) {
        for await (const storedEntry of fetchOversizedValues(orderedHistory(source, signal), readStored))
          yield toEntry(storedEntry);
      });
    }
    // A scan does not list deleted keys, so their history is found only by the exact key.
    const listKeys = (signal: AbortSignal): AsyncIterable<string> | readonly string[] =>
      filter.isOneKey ? [filter.prefix] : this.storedKeys(filter, signal);
    const fetchVersions = (key: string): Promise<readonly StoredKvEntry[]> => this.fetchVersions(key);
    return new LazyQueuedIterator(async function* (signal) {
      // A key's versions are held until those of the next key are known, since `delta` is 0 only if nothing follows.
      let bufferedVersions: readonly StoredKvEntry[] = [];
      const flushBuffered = (followingCount: number): readonly KvWatchEntry[] =>
        bufferedVersions.map((version, index) =>
          toEntry({ ...version, delta: bufferedVersions.length - 1 - index + followingCount }),
        );
      for await (const key of listKeys(signal)) {
        const nextVersions = await fetchVersions(key);
        if (nextVersions.length === 0) continue;
        yield* flushBuffered(nextVersions.length);
        bufferedVersions = nextVersions;
      }
      yield* flushBuffered(0);
    });
  }

  /** The versions up to revision `maxRevision`, oldest first. */
  private async fetchVersions(rawKey: string, maxRevision?: number): Promise<readonly StoredKvEntry[]> {
    const options = { ...withoutMarkers, [unorderedOption]: true, ...(maxRevision && { revision: maxRevision }) };
    const page = await this.call(methods.history, rawKey, options).catch((error: unknown) => {
      if (!isMissingVersion(error)) throw error;
    });
    if (!page?.versions[0]) return [];
    const olderVersions = page.more ? await this.fetchVersions(rawKey, page.versions[0].revision - 1) : [];
    return [
      ...olderVersions,
      ...page.versions.map(({ op, value, revision, writtenAtMs, afterGap = false }) => {
        return { rawKey, bytes: new Uint8Array(value), revision, operation: operationOf(op), writtenAtMs, afterGap };
      }),
    ];
  }

  private entryFactory(isWithoutValues = false): (storedEntry: StoredKvEntry) => KvWatchEntry {
    const { name, codec } = this.deps;
    return (storedEntry) =>
      entryWithLazyDecodeErrors(
        name,
        codec,
        isWithoutValues ? { ...storedEntry, bytes: emptyValue, length: storedEntry.bytes.length } : storedEntry,
      );
  }

  async watch(rawOptions: OptionsOfCall['watch'] = {}): Promise<QueuedIterator<KvWatchEntry>> {
    const options = validateOptions(rawOptions, knownKvOptions.watch);
    const { include, ignoreDeletes } = options;
    const initializedFn = guardCallback('initializedFn', options.initializedFn ?? (() => {}));
    const startRevision = nonZeroOrUndefined(options.resumeFromRevision);
    const filter = this.toKeyFilter(options.key);
    const isOrdered = await (startRevision === undefined ? this.isStillOrdered(filter) : this.fetchIsOrdered(filter));
    if (startRevision !== undefined && !isOrdered) {
      throw badRequestError(
        `bucket ${this.deps.name} is not ordered, so a watch cannot start at a revision; omit resumeFromRevision`,
        'resumeFromRevision',
      );
    }
    const isWithHistory = include === KvWatchInclude.AllHistory;
    const versions = isWithHistory || startRevision !== undefined ? 'all' : 'newest';
    const source = this.pageSource(filter, isOrdered ? versions : undefined);
    const watchStart = await (startRevision === undefined
      ? beginWatch(source, include === KvWatchInclude.UpdatesOnly)
      : resumeWatch(source, startRevision));
    const toStoredEntries = (change: ReceivedChange): Promise<readonly StoredKvEntry[]> =>
      this.completeChange(change, isWithHistory && !isOrdered);
    const toEntry = this.entryFactory(options.headers_only);
    return new LazyQueuedIterator(async function* (signal) {
      for await (const change of watchChanges(source, watchStart, signal, initializedFn)) {
        if (ignoreDeletes === true && change.operation === 'DEL') continue;
        for (const storedEntry of await toStoredEntries(change)) yield toEntry(storedEntry);
      }
    });
  }

  /**
   * Completes a change: reads a value that was too large for the response, and the earlier versions if wanted. Empty if
   * the key has been removed since.
   */
  private async completeChange(
    { bytes, ...change }: ReceivedChange,
    isWithHistory: boolean,
  ): Promise<readonly StoredKvEntry[]> {
    const { rawKey, revision, isUpdate, delta } = change;
    if (isWithHistory && !isUpdate) {
      const versions = await this.fetchVersions(rawKey, revision);
      return versions.map((version, index) => ({ ...version, delta: delta + versions.length - 1 - index }));
    }
    // In an ordered bucket, a newer value would break the order of the revisions.
    const exactRevision = change.writtenAtMs === undefined ? undefined : revision;
    const fetched = bytes === undefined ? await this.readStored(rawKey, exactRevision) : { bytes };
    return fetched === null ? [] : [{ ...change, ...fetched }];
  }

  status(): Promise<KvStatus> {
    return this.deps.clusterClient.statusOf(this.deps.name);
  }

  /** A bucket holds nothing that needs closing. */
  async close(): Promise<void> {}

  async destroy(): Promise<boolean> {
    const { clusterClient, name } = this.deps;
    await clusterClient.runCommand({ op: 'removeBucket', name }, `kvctl bucket rm ${name}`);
    return true;
  }
}
