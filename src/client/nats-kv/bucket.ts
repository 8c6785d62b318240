/** One bucket with the `KV` interface of `@nats-io/kv`. */
import { described, emptyBytes, warnOnce } from '../../base/index.js';
import {
  answerHeaders,
  hasWildcards,
  type KeyFilter,
  markerHeaders,
  maxTtlMs,
  requestHeaders,
  type WatchedVersions,
} from '../../protocol/wire/index.js';
import { BucketBinding } from './bucket-binding.js';
import { type Change, nothing, operationOf } from './changes.js';
import type { Cluster } from './cluster.js';
import { encodeKey, encodeValue, type KvCodecs, type Payload, undecodable } from './codecs.js';
import { listedEntry, namedEntry, type Stored } from './entries.js';
import { isDenied, isMissingKey, refused } from './errors.js';
import { versionsOf } from './history.js';
import { Iteration } from './iteration.js';
import { keyFilter, NoopKvCodecs, validateKey } from './keys.js';
import { type KeyRequest, KvCall } from './kv-call.js';
import { checked, KvWatchInclude, knownKvOptions, type OptionsOfCall, ttlMsOf } from './options.js';
import { orderedHistory, removedKeys, withValues } from './ordered-listing.js';
import { removeAll } from './removal.js';
import { type Answer, type ApiRequest, oneKeyOf, type Requester, textOf } from './requester.js';
import { keysOf } from './scanning.js';
import { submit } from './scheduling.js';
import type { BucketMethods, FullStatus, KvEntry, KvWatchEntry, PurgeResponse, QueuedIterator } from './types.js';
import { WatchRequests } from './watch-requests.js';
import { beginWatch, type ReceivedChange, resumeWatch, watched } from './watching.js';

/** As in `@nats-io/kv`. */
const usualMarkerAgeMs = 30 * 60_000;

type Question = Omit<ApiRequest, 'bucket'>;

export type BucketParts = {
  readonly asker: Requester;
  readonly cluster: Cluster;
  readonly name: string;
  readonly codec: KvCodecs;
  readonly timeoutMs: number | undefined;
};

const revisionOf = ({ headers }: Answer): number => Number(headers.get(answerHeaders.revision));

function ttlOf(ttl: string): number {
  const ms = ttlMsOf(ttl);
  if (ms !== undefined && ms > 0) return Math.ceil(ms);
  const shown = typeof ttl === 'string' ? JSON.stringify(ttl) : described(ttl);
  throw refused(`invalid TTL: ${shown}; use a positive duration such as 90s or 1h30m, or a number of seconds`);
}

/** Undefined for a purge without a TTL. With 0, its marker stays for the bucket's marker TTL. */
function markerTtlOf(ttl: string | undefined): number | undefined {
  if (!ttl || ttl === 'never') return undefined;
  const ms = ttlMsOf(ttl);
  if (ms !== undefined) return Math.min(Math.max(Math.ceil(ms), 0), maxTtlMs);
  warnOnce(`purge ignores its ttl, which must be a duration such as 90s, not ${described(ttl)}`);
  return undefined;
}

/** For options where 0 and null mean absent. */
const unlessZero = (number: number | undefined): number | undefined => Number(number ?? 0) || undefined;

export class Bucket implements BucketMethods {
  private readonly binding: BucketBinding;

  constructor(private readonly parts: BucketParts) {
    this.binding = new BucketBinding(parts.asker, parts.name);
  }

  get bucket(): string {
    return this.parts.name;
  }

  private get isOrdered(): boolean | undefined {
    return this.binding.kind?.isOrdered;
  }

  /** Encodes and validates a key. */
  private stored(key: string): string {
    const stored = encodeKey(this.parts.codec, key);
    validateKey(stored);
    return stored;
  }

  /** Sends a request that has no order. */
  private async ask(question: Question): Promise<Answer> {
    const { binding } = this;
    const timeoutMs = question.timeoutMs ?? this.parts.timeoutMs;
    if (binding.kind === undefined) await binding.check(oneKeyOf(question.key), timeoutMs);
    try {
      return await binding.requester.ask({ ...question, bucket: binding.name, timeoutMs });
    } catch (error) {
      binding.onError(error);
      throw error;
    }
  }

  /** Runs after the connection's earlier calls on the key. Resolves with null for a read of a missing key. */
  private call(
    given: Pick<KeyRequest, 'operation' | 'key' | 'options' | 'markers'> & Partial<KeyRequest>,
  ): Promise<Answer | null> {
    const { operation, key, options, markers, payload = emptyBytes, timeoutMs = this.parts.timeoutMs } = given;
    const request = { operation, key, options, markers, payload, timeoutMs };
    return new Promise((resolve, reject) => submit(new KvCall(this.binding, request, resolve, reject)));
  }

  /** Asks again, because a bucket of the other kind may have taken the name. */
  private async isOrderedNow({ prefix, isOneKey }: KeyFilter): Promise<boolean> {
    return (await this.binding.check(oneKeyOf(isOneKey ? prefix : `${prefix}>`), this.parts.timeoutMs)).isOrdered;
  }

  /** Like `isOrderedNow`, without a request for a bucket that was not ordered. */
  private async isStillOrdered(filter: KeyFilter): Promise<boolean> {
    return this.isOrdered !== false && this.isOrderedNow(filter);
  }

  private watchRequests(filter: KeyFilter, versions: WatchedVersions | undefined): WatchRequests {
    return new WatchRequests(
      (question) => this.ask(question),
      filter,
      () => this.parts.asker.liveNode(),
      versions,
    );
  }

  private async write(
    key: string,
    value: Payload,
    options: KeyRequest['options'],
    markers?: 'true',
    timeout?: number,
  ): Promise<number> {
    const payload = encodeValue(this.parts.codec, value);
    const timeoutMs = unlessZero(timeout);
    return revisionOf(
      (await this.call({ operation: 'put', key: this.stored(key), payload, options, markers, timeoutMs })) as Answer,
    );
  }

  async create(key: string, value: Payload, ttl?: string): Promise<number> {
    const ttlMs = ttl === undefined || ttl === '' ? undefined : ttlOf(ttl);
    // Without `markers`, revision 0 also matches a key that has only a marker.
    return this.write(key, value, { [requestHeaders.expectedRevision]: 0, [requestHeaders.ttlMs]: ttlMs });
  }

  async update(key: string, value: Payload, revision: number, timeout?: number): Promise<number> {
    if (!(revision > 0)) throw new Error('version must be greater than 0');
    checked({ revision, timeout }, knownKvOptions.update);
    return this.write(key, value, { [requestHeaders.expectedRevision]: revision }, 'true', timeout);
  }

  async put(key: string, value: Payload, options: OptionsOfCall['put'] = {}): Promise<number> {
    const { previousSeq, timeout } = checked(options, knownKvOptions.put);
    return this.write(key, value, { [requestHeaders.expectedRevision]: previousSeq }, 'true', timeout);
  }

  async get(key: string, options: OptionsOfCall['get'] = {}): Promise<KvEntry | null> {
    const { revision } = checked(options, knownKvOptions.get);
    const found = await this.read(this.stored(key), unlessZero(revision));
    return found === null ? null : namedEntry(this.parts.name, this.parts.codec, found);
  }

  private async read(rawKey: string, revision?: number): Promise<Stored | null> {
    const options = { [requestHeaders.atRevision]: revision };
    const answer = await this.call({ operation: 'get', key: rawKey, options, markers: 'true' });
    if (answer === null) return null;
    const { headers, data: bytes } = answer;
    const op = (headers.get(markerHeaders.op) ?? 'put') as Change['op'];
    const operation = operationOf({ op, marker: headers.get(markerHeaders.marker) });
    const writtenAtMs = Number(headers.get(markerHeaders.writtenAtMs) ?? 0);
    return { rawKey, bytes, revision: revisionOf(answer), operation, writtenAtMs };
  }

  async delete(key: string, options: OptionsOfCall['delete'] = {}): Promise<void> {
    const { previousSeq } = checked(options, knownKvOptions.delete);
    return this.removeKeys(key, { previousSeq });
  }

  async purge(key: string, options: OptionsOfCall['purge'] = {}): Promise<void> {
    return this.removeKeys(key, checked(options, knownKvOptions.purge), true);
  }

  remove(key: string): Promise<void> {
    return this.purge(key);
  }

  /** The NATS API removes no value without a marker, so in an ordered bucket each purge is followed by a drop of its marker. */
  async purgeBucket(options: OptionsOfCall['purgeBucket'] = {}): Promise<PurgeResponse> {
    const root = `$KV.${this.bucket}.`;
    const { filter: subject = `${root}>` } = checked(options, knownKvOptions.purgeBucket);
    if (!subject.startsWith(root)) throw refused(`filter must be a subject that begins with ${root}`, 'filter');
    // The subject has the keys as they are stored.
    const raw = new Bucket({ ...this.parts, codec: NoopKvCodecs() });
    const keys = new Set<string>();
    let purged = 0;
    for await (const { rawKey } of await raw.history({ key: subject.slice(root.length), headers_only: true })) {
      keys.add(rawKey);
      purged++;
    }
    await removeAll(keys, async (key) => {
      const marker = await this.call({
        operation: 'del',
        key,
        options: { [requestHeaders.purge]: true },
        markers: 'true',
      });
      if (this.isOrdered === true) await this.dropVersions(key, revisionOf(marker as Answer) + 1);
    });
    return { success: true, purged };
  }

  /** Resolves with the number of dropped versions. */
  private async dropVersions(key: string, below: number): Promise<number> {
    const options = { [markerHeaders.markers]: true, [markerHeaders.dropBelow]: below };
    return Number(textOf((await this.ask({ operation: 'del', key, options })).data));
  }

  async purgeDeletes(olderMillis?: number): Promise<PurgeResponse> {
    checked({ olderMillis }, knownKvOptions.purgeDeletes);
    const filter = this.filter(undefined);
    const isOrdered = await this.isOrderedNow(filter).catch((error: unknown) => {
      // This user is limited to some keys of the bucket.
      if (!isDenied(error) || this.isOrdered === true) throw error;
    });
    if (isOrdered !== true) return { success: true, purged: 0 };
    let purged = 0;
    const keys = removedKeys(this.watchRequests(filter, 'outline'), filter, olderMillis ?? usualMarkerAgeMs);
    await removeAll(keys, async ({ key, below }) => {
      const dropped = await this.dropVersions(key, below);
      purged += dropped;
    });
    return { success: true, purged };
  }

  private async removeKeys(key: string, { previousSeq, ttl }: OptionsOfCall['purge'], purge?: true): Promise<void> {
    const ttlMs = markerTtlOf(ttl);
    const markers = ttlMs === undefined ? 'true' : 'transient';
    const options = { [requestHeaders.purge]: purge, [markerHeaders.ownTtlMs]: unlessZero(ttlMs) };
    const expected = unlessZero(previousSeq);
    if (!hasWildcards(key)) {
      const condition = { [requestHeaders.expectedRevision]: expected };
      await this.call({ operation: 'del', key: this.stored(key), options: { ...options, ...condition }, markers });
      return;
    }
    if (expected !== undefined) {
      throw refused('previousSeq cannot be combined with wildcards; name a single key', 'previousSeq');
    }
    const keys = this.storedKeys(this.filter(key), new AbortController().signal);
    await removeAll(keys, (found) => this.call({ operation: 'del', key: found, options, markers }));
  }

  private filter(key: string | readonly string[] | undefined): KeyFilter {
    return keyFilter(key, (each) => encodeKey(this.parts.codec, each));
  }

  private storedKeys(filter: KeyFilter, signal: AbortSignal): AsyncGenerator<string> {
    return keysOf((question) => this.ask(question), filter, signal);
  }

  async keys(filter?: string | string[], ...more: readonly unknown[]): Promise<QueuedIterator<string>> {
    checked({ filter }, knownKvOptions.keys);
    // `Array.map` passes an index after the filter.
    if (typeof more[0] !== 'number' && more.some((argument) => argument !== undefined)) {
      throw refused('keys takes one argument: pass several filters as an array');
    }
    const wanted = this.filter(filter);
    const decode = (rawKey: string): string => this.decodedKey(rawKey);
    const storedKeys = (signal: AbortSignal): AsyncGenerator<string> => this.storedKeys(wanted, signal);
    return new Iteration(async function* (signal) {
      for await (const key of storedKeys(signal)) yield decode(key);
    });
  }

  private decodedKey(rawKey: string): string {
    try {
      return this.parts.codec.key.decode(rawKey);
    } catch (cause) {
      throw undecodable(this.parts.name, rawKey, cause);
    }
  }

  async history(given: OptionsOfCall['history'] = {}): Promise<QueuedIterator<KvWatchEntry>> {
    const options = checked(given, knownKvOptions.history);
    const filter = this.filter(options.key);
    const entry = this.entriesFor(options.headers_only);
    if (await this.isStillOrdered(filter)) {
      const requests = this.watchRequests(filter, 'all');
      const read = (rawKey: string, revision?: number): Promise<Stored | null> => this.read(rawKey, revision);
      return new Iteration(async function* (signal) {
        for await (const stored of withValues(orderedHistory(requests, filter, signal), read)) yield entry(stored);
      });
    }
    // A scan does not list deleted keys, so their history is found only by the exact key.
    const keysIn = (signal: AbortSignal): AsyncIterable<string> | readonly string[] =>
      filter.isOneKey ? [filter.prefix] : this.storedKeys(filter, signal);
    const versions = (key: string): Promise<readonly Stored[]> => this.versions(key);
    return new Iteration(async function* (signal) {
      // A key's versions are held until those of the next key are known, since `delta` is 0 only if nothing follows.
      let held: readonly Stored[] = [];
      const release = (following: number): readonly KvWatchEntry[] =>
        held.map((version, at) => entry({ ...version, delta: held.length - 1 - at + following }));
      for await (const key of keysIn(signal)) {
        const next = await versions(key);
        if (next.length === 0) continue;
        yield* release(next.length);
        held = next;
      }
      yield* release(0);
    });
  }

  private async versions(rawKey: string, until?: number): Promise<readonly Stored[]> {
    try {
      return await versionsOf((question) => this.ask(question), rawKey, until);
    } catch (error) {
      if (isMissingKey(error)) return [];
      throw error;
    }
  }

  private entriesFor(isWithoutValues = false): (stored: Stored) => KvWatchEntry {
    const { name, codec } = this.parts;
    return (stored) =>
      listedEntry(name, codec, isWithoutValues ? { ...stored, bytes: nothing, length: stored.bytes.length } : stored);
  }

  async watch(given: OptionsOfCall['watch'] = {}): Promise<QueuedIterator<KvWatchEntry>> {
    const options = checked(given, knownKvOptions.watch);
    const { include, ignoreDeletes, initializedFn = () => {} } = options;
    const from = unlessZero(options.resumeFromRevision);
    const filter = this.filter(options.key);
    const isOrdered = await (from === undefined ? this.isStillOrdered(filter) : this.isOrderedNow(filter));
    if (from !== undefined && !isOrdered) {
      throw refused(
        `bucket ${this.parts.name} is not ordered, so a watch cannot start at a revision; omit resumeFromRevision`,
        'resumeFromRevision',
      );
    }
    const isWithHistory = include === KvWatchInclude.AllHistory;
    const versions = isWithHistory || from !== undefined ? 'all' : 'newest';
    const requests = this.watchRequests(filter, isOrdered ? versions : undefined);
    const beginning = await (from === undefined
      ? beginWatch(requests, include === KvWatchInclude.UpdatesOnly)
      : resumeWatch(requests, from));
    const storedOf = (told: ReceivedChange): Promise<readonly Stored[]> =>
      this.whole(told, isWithHistory && !isOrdered);
    const entry = this.entriesFor(options.headers_only);
    return new Iteration(async function* (signal) {
      for await (const told of watched(requests, filter, beginning, signal, initializedFn)) {
        if (ignoreDeletes === true && told.operation === 'DEL') continue;
        for (const stored of await storedOf(told)) yield entry(stored);
      }
    });
  }

  /**
   * Completes a change: reads a value that was too large for the response, and the earlier versions if wanted. Empty if
   * the key has been removed since.
   */
  private async whole({ bytes, ...told }: ReceivedChange, isWithHistory: boolean): Promise<readonly Stored[]> {
    const { rawKey, revision, isUpdate, delta } = told;
    if (isWithHistory && !isUpdate) {
      const versions = await this.versions(rawKey, revision);
      return versions.map((version, at) => ({ ...version, delta: delta + versions.length - 1 - at }));
    }
    // In an ordered bucket, a newer value would break the order of the revisions.
    const exactly = told.writtenAtMs === undefined ? undefined : revision;
    const found = bytes === undefined ? await this.read(rawKey, exactly) : { bytes };
    return found === null ? [] : [{ ...told, ...found }];
  }

  status(): Promise<FullStatus> {
    return this.parts.cluster.statusOf(this.parts.name);
  }

  /** A bucket holds nothing that needs closing. */
  async close(): Promise<void> {}

  async destroy(): Promise<boolean> {
    const { cluster, name } = this.parts;
    await cluster.order({ op: 'removeBucket', name }, `kvctl bucket rm ${name}`);
    return true;
  }
}
