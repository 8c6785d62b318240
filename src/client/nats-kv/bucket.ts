/** One bucket with the `KV` interface of `@nats-io/kv`. */
import { described } from '../../base/index.js';
import {
  answerHeaders,
  hasWildcards,
  type KeyFilter,
  missingKeyMessage,
  missingVersionMessage,
  requestHeaders,
} from '../../protocol/wire/index.js';
import { nothing } from './changes.js';
import type { Cluster } from './cluster.js';
import { encodeKey, encodeValue, type KvCodecs, type Payload, undecodable } from './codecs.js';
import { listedEntry, namedEntry, type Stored } from './entries.js';
import { isDenied, isStoreError, refused } from './errors.js';
import { versionsOf } from './history.js';
import { Iteration } from './iteration.js';
import { keyFilter, validateKey } from './keys.js';
import { checked, KvWatchInclude, knownKvOptions, type OptionsOfCall, ttlMsOf } from './options.js';
import { removeAll } from './removal.js';
import { type Answer, type ApiRequest, oneKeyOf, type Requester, type SendRequest } from './requester.js';
import { keysOf } from './scanning.js';
import type { KV, KvEntry, KvStatus, KvWatchEntry, PurgeResponse, QueuedIterator } from './types.js';
import { WatchRequests } from './watch-requests.js';
import { beginWatch, type ReceivedChange, watched } from './watching.js';

const missing = new RegExp(`^(${missingKeyMessage}|${missingVersionMessage})`);

export type BucketParts = {
  readonly asker: Requester;
  readonly cluster: Cluster;
  readonly name: string;
  readonly codec: KvCodecs;
  readonly timeoutMs: number | undefined;
};

const revisionOf = ({ headers }: Answer): number => Number(headers.get(answerHeaders.revision));

/** Whether the error is for a missing key or version, rather than a missing bucket. */
const isMissingKey = (error: unknown): boolean =>
  isStoreError(error, 'NOT_FOUND') && missing.test(((error as Error).cause as Error).message);

function ttlOf(ttl: string): number {
  const ms = ttlMsOf(ttl);
  if (ms !== undefined && ms > 0) return Math.ceil(ms);
  const shown = typeof ttl === 'string' ? JSON.stringify(ttl) : described(ttl);
  throw refused(`${shown} is no time to live: 90s, 1h30m or seconds`);
}

/** For options where 0 and null mean absent. */
const unlessZero = (number: number | undefined): number | undefined => Number(number ?? 0) || undefined;

export class Bucket implements KV {
  private checking: Promise<void> | undefined;
  private isChecked = false;

  constructor(private readonly parts: BucketParts) {}

  /** Encodes and validates a key. */
  private stored(key: string): string {
    const stored = encodeKey(this.parts.codec, key);
    validateKey(stored);
    return stored;
  }

  private async ask(question: Omit<ApiRequest, 'bucket'>): Promise<Answer> {
    const { asker, timeoutMs, name: bucket } = this.parts;
    if (!this.isChecked) await this.check(question);
    this.isChecked = true;
    return asker.ask({ ...question, bucket, timeoutMs: question.timeoutMs ?? timeoutMs });
  }

  /**
   * Checks that the bucket exists and has revisions, which an unconditional write would not detect. Calls that use the
   * bucket's timeout share one request.
   */
  private check({ key, timeoutMs }: Omit<ApiRequest, 'bucket'>): Promise<void> {
    const { asker, name } = this.parts;
    if (timeoutMs !== undefined) return asker.checkBucket(name, oneKeyOf(key), timeoutMs);
    this.checking ??= asker.checkBucket(name, oneKeyOf(key), this.parts.timeoutMs).finally(() => {
      this.checking = undefined;
    });
    return this.checking;
  }

  private async write(key: string, value: Payload, options: ApiRequest['options'], timeout?: number): Promise<number> {
    const payload = encodeValue(this.parts.codec, value);
    const timeoutMs = unlessZero(timeout);
    return revisionOf(await this.ask({ operation: 'put', key: this.stored(key), payload, options, timeoutMs }));
  }

  async create(key: string, value: Payload, ttl?: string): Promise<number> {
    const ttlMs = ttl === undefined || ttl === '' ? undefined : ttlOf(ttl);
    return this.write(key, value, { [requestHeaders.expectedRevision]: 0, [requestHeaders.ttlMs]: ttlMs });
  }

  async update(key: string, value: Payload, revision: number, timeout?: number): Promise<number> {
    if (!(revision > 0)) throw new Error('version must be greater than 0');
    checked({ revision, timeout }, knownKvOptions.update);
    return this.write(key, value, { [requestHeaders.expectedRevision]: revision }, timeout);
  }

  async put(key: string, value: Payload, options: OptionsOfCall['put'] = {}): Promise<number> {
    const { previousSeq, timeout } = checked(options, knownKvOptions.put);
    return this.write(key, value, { [requestHeaders.expectedRevision]: previousSeq }, timeout);
  }

  async get(key: string, options: OptionsOfCall['get'] = {}): Promise<KvEntry | null> {
    const { revision } = checked(options, knownKvOptions.get);
    const found = await this.read(this.stored(key), unlessZero(revision));
    return found === null ? null : namedEntry(this.parts.name, this.parts.codec, found);
  }

  private async read(rawKey: string, revision?: number): Promise<Stored | null> {
    try {
      const options = { [requestHeaders.atRevision]: revision };
      const answer = await this.ask({ operation: 'get', key: rawKey, options });
      return { rawKey, bytes: answer.data, revision: revisionOf(answer), operation: 'PUT' };
    } catch (error) {
      if (isMissingKey(error)) return null;
      throw error;
    }
  }

  async delete(key: string, options: OptionsOfCall['delete'] = {}): Promise<void> {
    return this.remove(key, checked(options, knownKvOptions.delete));
  }

  async purge(key: string, options: OptionsOfCall['purge'] = {}): Promise<void> {
    return this.remove(key, checked(options, knownKvOptions.purge), true);
  }

  async purgeDeletes(olderMillis?: number): Promise<PurgeResponse> {
    checked({ olderMillis }, knownKvOptions.purgeDeletes);
    await this.check({ operation: 'get', key: 'a' }).catch((error: unknown) => {
      // This user is limited to some keys of the bucket.
      if (!isDenied(error)) throw error;
    });
    return { success: true, purged: 0 };
  }

  private async remove(key: string, { previousSeq }: OptionsOfCall['delete'], purge?: true): Promise<void> {
    const options = { [requestHeaders.purge]: purge };
    const expected = unlessZero(previousSeq);
    if (!hasWildcards(key)) {
      const condition = { [requestHeaders.expectedRevision]: expected };
      await this.ask({ operation: 'del', key: this.stored(key), options: { ...options, ...condition } });
      return;
    }
    if (expected !== undefined) {
      throw refused('previousSeq is the revision of one key, and cannot go with wildcards', 'previousSeq');
    }
    const keys = this.storedKeys(this.filter(key), new AbortController().signal);
    await removeAll(keys, (found) => this.ask({ operation: 'del', key: found, options }));
  }

  private filter(key: string | readonly string[] | undefined): KeyFilter {
    return keyFilter(key, (each) => encodeKey(this.parts.codec, each));
  }

  private storedKeys(filter: KeyFilter, signal: AbortSignal): AsyncGenerator<string> {
    return keysOf((question) => this.ask(question), filter, signal);
  }

  async keys(filter?: string | string[], ...more: readonly unknown[]): Promise<QueuedIterator<string>> {
    checked({ filter }, knownKvOptions.keys);
    if (more.some((argument) => argument !== undefined)) {
      throw refused('keys takes one argument: give several filters as a list');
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
    // A scan does not list deleted keys, so their history is found only by the exact key.
    const keysIn = (signal: AbortSignal): AsyncIterable<string> | readonly string[] =>
      filter.isOneKey ? [filter.prefix] : this.storedKeys(filter, signal);
    const versions = (key: string): Promise<readonly Stored[]> => this.versions(key);
    const entry = this.entriesFor(options.headers_only);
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
    if (unlessZero(options.resumeFromRevision) !== undefined) {
      throw refused(
        'revisions of two keys have no order, so a watch cannot begin at one: leave resumeFromRevision out',
        'resumeFromRevision',
      );
    }
    const filter = this.filter(options.key);
    const ask: SendRequest = (question) => this.ask(question);
    const requests = new WatchRequests(ask, filter, () => this.parts.asker.liveNode());
    const beginning = await beginWatch(requests, include === KvWatchInclude.UpdatesOnly);
    const storedOf = (told: ReceivedChange): Promise<readonly Stored[]> =>
      this.whole(told, include === KvWatchInclude.AllHistory);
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
    const found = bytes === undefined ? await this.read(rawKey) : { bytes };
    return found === null ? [] : [{ ...told, ...found }];
  }

  status(): Promise<KvStatus> {
    return this.parts.cluster.statusOf(this.parts.name);
  }

  async destroy(): Promise<boolean> {
    const { cluster, name } = this.parts;
    await cluster.order({ op: 'removeBucket', name }, `kvctl bucket rm ${name}`);
    return true;
  }
}
