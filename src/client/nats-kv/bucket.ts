/** One bucket with the `KV` interface of `@nats-io/kv`. */
import { describeValue, emptyBytes, guardCallback, shareAcrossCopies } from '../../base/index.js';
import {
  hasWildcards,
  type KeyFilter,
  markerHeaders,
  maxTtlMs,
  requestHeaders,
  responseHeaders,
  type WatchedVersionMode,
} from '../../protocol/wire/index.js';
import { BucketBinding } from './bucket-binding.js';
import { emptyValue, type KvChange, operationOf } from './changes.js';
import type { KvClusterClient } from './cluster-client.js';
import { decodeError, encodeKey, encodeValue, type KvCodecs, type Payload } from './codecs.js';
import { decodedEntry, entryWithLazyDecodeErrors, type StoredKvEntry } from './entries.js';
import { badRequestError, isDenied, isMissingKey } from './errors.js';
import { fetchVersions } from './history.js';
import { keyFilter, NoopKvCodecs, validateKey } from './keys.js';
import { KvCall, type KvKeyRequest } from './kv-call.js';
import { KvWatchInclude, knownKvOptions, type OptionsOfCall, ttlMsOf, validateOptions } from './options.js';
import { fetchOversizedValues, orderedHistory, removedKeys } from './ordered-listing.js';
import { LazyQueuedIterator } from './queued-iterator.js';
import { removeAll } from './removal.js';
import { type ApiRequest, type KvResponse, type Requester, sampleKeyOf, textOf } from './requester.js';
import { scanKeys } from './scanning.js';
import { submit } from './scheduling.js';
import type { BucketMethods, KvEntry, KvStatus, KvWatchEntry, PurgeResponse, QueuedIterator } from './types.js';
import { WatchRequests } from './watch-requests.js';
import { beginWatch, type ReceivedChange, resumeWatch, watchChanges } from './watching.js';

/** As in `@nats-io/kv`. */
const defaultMarkerAgeMs = 30 * 60_000;

type BucketScopedRequest = Omit<ApiRequest, 'bucket'>;

export type KvBucketDeps = {
  readonly requester: Requester;
  readonly clusterClient: KvClusterClient;
  readonly name: string;
  readonly codec: KvCodecs;
  readonly timeoutMs: number | undefined;
};

const revisionOf = ({ headers }: KvResponse): number => Number(headers.get(responseHeaders.revision));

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

export class KvBucket implements BucketMethods {
  static {
    shareAcrossCopies(KvBucket, 'KvBucket');
  }

  private readonly bucketBinding: BucketBinding;

  constructor(private readonly deps: KvBucketDeps) {
    this.bucketBinding = new BucketBinding(deps.requester, deps.name);
  }

  get bucket(): string {
    return this.deps.name;
  }

  private get isOrdered(): boolean | undefined {
    return this.bucketBinding.kind?.isOrdered;
  }

  /** Encodes and validates a key. */
  private toStoredKey(key: string): string {
    const storedKey = encodeKey(this.deps.codec, key);
    validateKey(storedKey);
    return storedKey;
  }

  /** Sends a request that has no order. */
  private async request(bucketRequest: BucketScopedRequest): Promise<KvResponse> {
    const { bucketBinding } = this;
    const timeoutMs = bucketRequest.timeoutMs ?? this.deps.timeoutMs;
    if (bucketBinding.kind === undefined)
      await bucketBinding.fetchBucketKind(sampleKeyOf(bucketRequest.key), timeoutMs);
    try {
      return await bucketBinding.requester.request({ ...bucketRequest, bucket: bucketBinding.name, timeoutMs });
    } catch (error) {
      bucketBinding.forgetKindIfBucketGone(error);
      throw error;
    }
  }

  /** Runs after the connection's earlier calls on the key. Resolves with null for a read of a missing key. */
  private submitCall(
    callOptions: Pick<KvKeyRequest, 'operation' | 'key' | 'options' | 'markers'> & Partial<KvKeyRequest>,
  ): Promise<KvResponse | null> {
    const { operation, key, options, markers, payload = emptyBytes, timeoutMs = this.deps.timeoutMs } = callOptions;
    const request = { operation, key, options, markers, payload, timeoutMs };
    return new Promise((resolve, reject) => submit(new KvCall(this.bucketBinding, request, resolve, reject)));
  }

  /** Asks again, because a bucket of the other kind may have taken the name. */
  private async fetchIsOrdered({ prefix, isOneKey }: KeyFilter): Promise<boolean> {
    return (
      await this.bucketBinding.fetchBucketKind(sampleKeyOf(isOneKey ? prefix : `${prefix}>`), this.deps.timeoutMs)
    ).isOrdered;
  }

  /** Like `fetchIsOrdered`, without a request for a bucket that was not ordered. */
  private async isStillOrdered(filter: KeyFilter): Promise<boolean> {
    return this.isOrdered !== false && this.fetchIsOrdered(filter);
  }

  private watchRequests(filter: KeyFilter, versions: WatchedVersionMode | undefined): WatchRequests {
    return new WatchRequests(
      (bucketRequest) => this.request(bucketRequest),
      filter,
      () => this.deps.requester.findLiveNode(),
      versions,
    );
  }

  private async write(
    key: string,
    value: Payload,
    options: KvKeyRequest['options'],
    markers?: 'true',
    timeout?: number,
  ): Promise<number> {
    const payload = encodeValue(this.deps.codec, value);
    const timeoutMs = nonZeroOrUndefined(timeout);
    return revisionOf(
      (await this.submitCall({
        operation: 'put',
        key: this.toStoredKey(key),
        payload,
        options,
        markers,
        timeoutMs,
      })) as KvResponse,
    );
  }

  async create(key: string, value: Payload, ttl?: string): Promise<number> {
    const ttlMs = ttl === undefined || ttl === '' ? undefined : parseTtlMs(ttl);
    // Without `markers`, revision 0 also matches a key that has only a marker.
    return this.write(key, value, { [requestHeaders.expectedRevision]: 0, [requestHeaders.ttlMs]: ttlMs });
  }

  async update(key: string, value: Payload, revision: number, timeout?: number): Promise<number> {
    if (!(revision > 0)) throw new Error('version must be greater than 0');
    validateOptions({ revision, timeout }, knownKvOptions.update);
    return this.write(key, value, { [requestHeaders.expectedRevision]: revision }, 'true', timeout);
  }

  async put(key: string, value: Payload, options: OptionsOfCall['put'] = {}): Promise<number> {
    const { previousSeq, timeout } = validateOptions(options, knownKvOptions.put);
    return this.write(key, value, { [requestHeaders.expectedRevision]: previousSeq }, 'true', timeout);
  }

  async get(key: string, options: OptionsOfCall['get'] = {}): Promise<KvEntry | null> {
    const { revision } = validateOptions(options, knownKvOptions.get);
    const storedEntry = await this.readStored(this.toStoredKey(key), nonZeroOrUndefined(revision));
    return storedEntry === null ? null : decodedEntry(this.deps.name, this.deps.codec, storedEntry);
  }

  private async readStored(rawKey: string, revision?: number): Promise<StoredKvEntry | null> {
    const options = { [requestHeaders.atRevision]: revision };
    const response = await this.submitCall({ operation: 'get', key: rawKey, options, markers: 'true' });
    if (response === null) return null;
    const { headers, data: bytes } = response;
    const op = (headers.get(markerHeaders.op) ?? 'put') as KvChange['op'];
    const operation = operationOf({ op, marker: headers.get(markerHeaders.marker) });
    const writtenAtMs = Number(headers.get(markerHeaders.writtenAtMs) ?? 0);
    return { rawKey, bytes, revision: revisionOf(response), operation, writtenAtMs };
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
      const marker = await this.submitCall({
        operation: 'del',
        key,
        options: { [requestHeaders.purge]: true },
        markers: 'true',
      });
      if (this.isOrdered === true) await this.dropVersions(key, revisionOf(marker as KvResponse) + 1);
    });
    return { success: true, purged };
  }

  /** Resolves with the number of dropped versions. */
  private async dropVersions(key: string, below: number): Promise<number> {
    const options = { [markerHeaders.markers]: true, [markerHeaders.dropBelow]: below };
    return Number(textOf((await this.request({ operation: 'del', key, options })).data));
  }

  async purgeDeletes(olderMillis?: number): Promise<PurgeResponse> {
    validateOptions({ olderMillis }, knownKvOptions.purgeDeletes);
    const filter = this.toKeyFilter(undefined);
    const isOrdered = await this.fetchIsOrdered(filter).catch((error: unknown) => {
      // This user is limited to some keys of the bucket.
      if (!isDenied(error) || this.isOrdered === true) throw error;
    });
    if (isOrdered !== true) return { success: true, purged: 0 };
    let purged = 0;
    const keys = removedKeys(this.watchRequests(filter, 'outline'), filter, olderMillis ?? defaultMarkerAgeMs);
    await removeAll(keys, async ({ key, below }) => {
      const dropped = await this.dropVersions(key, below);
      purged += dropped;
    });
    return { success: true, purged };
  }

  private async removeKeys(key: string, { previousSeq, ttl }: OptionsOfCall['purge'], purge?: true): Promise<void> {
    const ttlMs = parseMarkerTtlMs(ttl);
    const markers = ttlMs === undefined ? 'true' : 'transient';
    const options = { [requestHeaders.purge]: purge, [markerHeaders.ownTtlMs]: nonZeroOrUndefined(ttlMs) };
    const expectedRevision = nonZeroOrUndefined(previousSeq);
    if (!hasWildcards(key)) {
      const condition = { [requestHeaders.expectedRevision]: expectedRevision };
      await this.submitCall({
        operation: 'del',
        key: this.toStoredKey(key),
        options: { ...options, ...condition },
        markers,
      });
      return;
    }
    if (expectedRevision !== undefined) {
      throw badRequestError('previousSeq cannot be combined with wildcards; name a single key', 'previousSeq');
    }
    const keys = this.storedKeys(this.toKeyFilter(key), new AbortController().signal);
    await removeAll(keys, (storedKey) => this.submitCall({ operation: 'del', key: storedKey, options, markers }));
  }

  private toKeyFilter(key: string | readonly string[] | undefined): KeyFilter {
    return keyFilter(key, (pattern) => encodeKey(this.deps.codec, pattern));
  }

  private storedKeys(filter: KeyFilter, signal: AbortSignal): AsyncGenerator<string> {
    return scanKeys((bucketRequest) => this.request(bucketRequest), filter, signal);
  }

  async keys(filter?: string | string[], ...extraArgs: readonly unknown[]): Promise<QueuedIterator<string>> {
    validateOptions({ filter }, knownKvOptions.keys);
    // `Array.map` passes an index after the filter.
    if (typeof extraArgs[0] !== 'number' && extraArgs.some((argument) => argument !== undefined)) {
      throw badRequestError('keys takes one argument: pass several filters as an array');
    }
    const requestedFilter = this.toKeyFilter(filter);
    const decode = (rawKey: string): string => this.decodedKey(rawKey);
    const storedKeys = (signal: AbortSignal): AsyncGenerator<string> => this.storedKeys(requestedFilter, signal);
    return new LazyQueuedIterator(async function* (signal) {
      for await (const key of storedKeys(signal)) yield decode(key);
    });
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
      const requests = this.watchRequests(filter, 'all');
      const readStored = (rawKey: string, revision?: number): Promise<StoredKvEntry | null> =>
        this.readStored(rawKey, revision);
      return new LazyQueuedIterator(async function* (signal) {
        for await (const storedEntry of fetchOversizedValues(orderedHistory(requests, filter, signal), readStored))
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

  private async fetchVersions(rawKey: string, maxRevision?: number): Promise<readonly StoredKvEntry[]> {
    try {
      return await fetchVersions((bucketRequest) => this.request(bucketRequest), rawKey, maxRevision);
    } catch (error) {
      if (isMissingKey(error)) return [];
      throw error;
    }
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
    const requests = this.watchRequests(filter, isOrdered ? versions : undefined);
    const watchStart = await (startRevision === undefined
      ? beginWatch(requests, include === KvWatchInclude.UpdatesOnly)
      : resumeWatch(requests, startRevision));
    const toStoredEntries = (change: ReceivedChange): Promise<readonly StoredKvEntry[]> =>
      this.completeChange(change, isWithHistory && !isOrdered);
    const toEntry = this.entryFactory(options.headers_only);
    return new LazyQueuedIterator(async function* (signal) {
      for await (const change of watchChanges(requests, filter, watchStart, signal, initializedFn)) {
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
