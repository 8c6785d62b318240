/** The watches of one node over two shards in memory, whose changes and failures a test controls. */
import { type BucketId, nodeId, RingraftError, type ShardId } from '../../../../../src/base/index.js';
import {
  type EventSink,
  type PageFormat,
  Watches,
  type WatchResponseEvent,
  type WatchResult,
} from '../../../../../src/node/watch/index.js';
import type { WatchQuery } from '../../../../../src/node/watch/watch-source.js';
import type { ScanItem } from '../../../../../src/protocol/calls/index.js';
import {
  type ChangeFeedQuery,
  type ChangeFeedResponse,
  KeyChange,
  normalizeBucket,
  type ShardChange,
} from '../../../../../src/protocol/wire/index.js';
import { LocalBus } from '../../../../support/fakes/local-bus.js';
import { VirtualClock } from '../../../../support/virtual-clock.js';
import { unsplit } from '../layouts.js';

const node = nodeId('n1');
const bucket = normalizeBucket({ id: 1 as BucketId, name: 'default' });
export const readTimeoutMs = 5000;

type Told = WatchResult & { readonly events: readonly WatchResponseEvent[] };

class Events implements EventSink<Told> {
  readonly all: WatchResponseEvent[] = [];

  get count(): number {
    return this.all.length;
  }

  add(event: WatchResponseEvent): boolean {
    this.all.push(event);
    return true;
  }

  clear(): void {
    this.all.length = 0;
  }

  finish(response: WatchResult): Told {
    return { ...response, events: this.all };
  }
}

const pageFormat: PageFormat<Told> = { newSink: () => new Events() };

/** Shards that this node leads, unless they are silent. Each key is named after its shard. */
export class Shards {
  readonly clock = new VirtualClock();
  readonly silent = new Set<number>();
  /** Reads of these keys get no response, including reads that are already pending. */
  readonly lost = new Set<string>();
  /** Reads do not find these keys, although no change has removed them yet. */
  readonly expired = new Set<string>();
  scan: () => AsyncGenerator<ScanItem> = async function* () {};
  private readonly changes = new Map<number, ShardChange[]>([1, 2].map((shard) => [shard, []]));
  private waiting: (() => boolean)[] = [];

  readonly watches = new Watches({
    bus: new LocalBus(this.clock),
    clock: this.clock,
    cluster: 'test',
    nodeId: node,
    localSource: { handleRequest: (request, done) => this.sendRequest(request, done) },
    map: {
      ...unsplit([1, 2] as ShardId[]),
      isRemoved: () => false,
      isMirror: () => false,
      leaderOf: () => node,
      replicasOf: () => [node],
      setLeaderListener: () => {},
    },
    router: {
      getMany: async (_, keys) => {
        const [key = ''] = keys.map(String);
        const shard = Number(key.slice(0, 1));
        const isSilent = (): boolean => this.silent.has(shard) || this.lost.has(key);
        if (isSilent()) await new Promise<void>((resolve) => this.clock.after(readTimeoutMs, resolve));
        if (isSilent()) return [{ ok: false, error: new RingraftError('TIMEOUT', 'no answer') }];
        const changes = this.changes.get(shard) as ShardChange[];
        const { kind, revision, value } = changes.findLast((change) => String(change.key) === key) as ShardChange;
        if (kind === KeyChange.Delete || this.expired.has(key)) return [{ ok: true, result: undefined }];
        return [{ ok: true, result: { value, revision, consistency: 'linearizable', maybeStale: false } }];
      },
      scan: () => this.scan(),
    },
  });

  put(shard: number, revision: number, isLong = false, key = `${shard}`, expiresAtMs = 0): void {
    const value = Buffer.from(isLong ? 'long' : 'short');
    const change = { revision, kind: KeyChange.Put, bucketId: 1, key: Buffer.from(key), value, expiresAtMs };
    this.changes.get(shard)?.push({ ...change, lacksValue: isLong });
    this.waiting = this.waiting.filter((isDone) => !isDone());
  }

  /** Deletes a key. Reads see that at once; the response to the pending request for changes is delayed. */
  deleteUnannounced(shard: number, revision: number, key = `${shard}`): void {
    const change = { revision, kind: KeyChange.Delete, bucketId: 1, key: Buffer.from(key), expiresAtMs: 0 };
    this.changes.get(shard)?.push({ ...change, value: Buffer.alloc(0), lacksValue: false });
  }

  /** Whether leaders are unable to confirm their leadership. */
  isStuck = false;
  /** Whether leaders that try to confirm their leadership find that they have lost it. */
  isDeposed = false;
  /** Of the changes up to this revision, the leaders have only the removals. */
  forgottenUpTo = 0;

  private sendRequest(query: ChangeFeedQuery, done: (response: ChangeFeedResponse) => void): void {
    if (query.type === 'versions') throw new Error('the bucket is not ordered');
    const removals = query.type === 'removals';
    const { shards, since, waitMs, isFresh } =
      query.type === 'changes' ? query : { shards: [query.shardId], since: [query.since], waitMs: 0, isFresh: false };
    if (isFresh && this.isStuck) return;
    const respond = (isOver: boolean): boolean => {
      const notLed = shards.filter((shard) => this.silent.has(shard) || (isFresh && this.isDeposed));
      const told = shards.flatMap((shard, at) => {
        const all = this.changes.get(shard) as ShardChange[];
        const later = since[at] === 0 ? [] : all.filter(({ revision }) => revision >= (since[at] as number));
        const changes = removals ? later.filter(({ kind }) => kind !== KeyChange.Put) : later;
        const isForgotten = !removals && later.some(({ revision }) => revision <= this.forgottenUpTo);
        return notLed.includes(shard) ? [] : [{ shard, revision: all.at(-1)?.revision ?? 0, isForgotten, changes }];
      });
      const hasNews = told.some(({ changes }) => changes.length > 0) || since.includes(0) || notLed.length > 0;
      if (!isOver && !hasNews) return false;
      done({ shards: told, notLed, leaders: notLed.map(() => '') });
      return true;
    };
    if (respond(waitMs === 0)) return;
    let isDone = false;
    this.waiting.push(() => {
      isDone ||= respond(false);
      return isDone;
    });
    this.clock.after(waitMs, () => {
      isDone ||= respond(true);
    });
  }

  /** Opens a watch request that takes pushed pages. Returns the list of the pages that it gets. */
  stream(since: string): readonly Told[] {
    const pages: Told[] = [];
    const selection = { prefix: Buffer.alloc(0), isExact: false };
    const push = (page: Told): boolean => pages.push(page) > 0;
    const request = { bucket, selection, since, timeoutMs: 30_000, isFresh: false, pageFormat };
    this.watches.watch(request, { push, respond: push, fail: () => {} });
    return pages;
  }

  /** Sends a watch request, and returns the response and its latency. */
  async watch(since: string | undefined, more: Partial<Pick<WatchQuery, 'isFresh' | 'timeoutMs' | 'isStrict'>> = {}) {
    const startMs = this.clock.nowMs();
    const selection = { prefix: Buffer.alloc(0), isExact: false };
    const request = { bucket, selection, since, timeoutMs: 30_000, isFresh: false, pageFormat, ...more };
    const response = await this.clock.until(this.watches.watchOnce(request));
    const told = response.events.map(({ key, value, revision }) => `${key} ${value} ${revision}`);
    return { ...response, told, tookMs: this.clock.nowMs() - startMs };
  }
}
