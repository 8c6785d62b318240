/**
 * Goal: a watch request does a bounded amount of work, few run at a time, and nothing goes on for long after the watchers have left.
 * Method: the watches of one node over one shard in memory that counts what is read, on a virtual clock.
 */
import test from '#ava';
import { type BucketId, nodeId, RingraftError, type ShardId } from '../../../../src/base/index.js';
import { Watches } from '../../../../src/node/watch/index.js';
import {
  maxRecordsPerPage,
  ReadAdmission,
  ReadQueues,
  readQueueLimits,
} from '../../../../src/node/watch/read-admission.js';
import { combineTokens, decodeToken, encodeToken } from '../../../../src/node/watch/resume-token.js';
import { maxCachedBytes, SharedValues } from '../../../../src/node/watch/sharded/shared-values.js';
import {
  WatcherGroup,
  WatcherGroups,
  type WatcherGroupsDeps,
} from '../../../../src/node/watch/sharded/watcher-groups.js';
import type { ScanOptions } from '../../../../src/protocol/calls/index.js';
import { initHash } from '../../../../src/protocol/ring/index.js';
import {
  type ChangeFeedQuery,
  type ChangeFeedResponse,
  KeyChange,
  normalizeBucket,
} from '../../../../src/protocol/wire/index.js';
import { pageFormatOf } from '../../../simulation/workloads/watch-load.js';
import { LocalBus } from '../../../support/fakes/local-bus.js';
import { VirtualClock } from '../../../support/virtual-clock.js';
import { unsplit } from './layouts.js';

const node = nodeId('n1');
const bucket = normalizeBucket({ id: 1 as BucketId, name: 'default' });
const small = Buffer.from('v');
const nameOf = (at: number): string => `k${String(at).padStart(6, '0')}`;

type Stored = { readonly value: Buffer; readonly revision: number; readonly expiresAtMs: number };

class Node {
  readonly clock = new VirtualClock();
  /** The stored values, in key order. */
  readonly keys = new Map<string, Stored>();
  readonly removals: { readonly key: string; readonly revision: number }[] = [];
  readonly counts = { records: 0, valueBytes: 0, scans: 0, scanning: 0, maxScanning: 0 };
  readonly limits = { watchReadsRefused: 0, watchPagesCut: 0 };
  revision = 0;
  scanMs = 0;
  isBusy = false;
  hasLeader = true;
  /** If nonzero, the leader remembers every put and sends this many at a time. */
  maxSentChanges = 0;
  /** The changes that the leader remembers, if that is more than the last put of each key. */
  log: (readonly [string, Stored])[] | undefined;
  watches = this.restart();

  put(key: string, value = small, expiresAtMs = 0): void {
    this.keys.set(key, { value, revision: ++this.revision, expiresAtMs });
  }

  /** Returns the watches of a restarted node, which remembers no change. */
  restart(): Watches {
    this.watches?.stop();
    const { clock } = this;
    this.watches = new Watches({
      bus: new LocalBus(clock),
      clock,
      cluster: 'test',
      nodeId: node,
      localSource: {
        handleRequest: (request, done) => this.sendRequest(request, done),
        countLimitHit: (name) => void this.limits[name]++,
      },
      map: {
        ...unsplit([1] as ShardId[]),
        isRemoved: () => false,
        isMirror: () => false,
        leaderOf: () => node,
        replicasOf: () => [node],
        setLeaderListener: () => {},
      },
      router: { getMany: async (_, keys) => keys.map((key) => this.get(String(key))), scan: (_, of) => this.scan(of) },
    });
    return this.watches;
  }

  private get(key: string) {
    const found = this.keys.get(key);
    this.counts.valueBytes += found?.value.length ?? 0;
    const isLive = found !== undefined && found.expiresAtMs === 0;
    const result = isLive ? ({ ...found, consistency: 'linearizable', maybeStale: false } as const) : undefined;
    return { ok: true, result } as const;
  }

  private async *scan({ prefix, gte, lt, limit = Number.POSITIVE_INFINITY, timeoutMs = 0 }: ScanOptions = {}) {
    const { counts } = this;
    counts.scans++;
    counts.maxScanning = Math.max(counts.maxScanning, ++counts.scanning);
    if (this.scanMs > 0) await new Promise<void>((resolve) => this.clock.after(this.scanMs, resolve));
    counts.scanning--;
    if (this.scanMs > timeoutMs) throw new RingraftError('TIMEOUT', 'no page in time');
    if (this.isBusy) throw new RingraftError('BUSY', 'too many scans');
    const [start, from, to] = [prefix ?? '', gte ?? '', lt ?? '~'].map(String) as [string, string, string];
    let left = limit;
    for (const [key, stored] of this.keys) {
      if (!key.startsWith(start) || key < from || key >= to) continue;
      if (left-- === 0) return;
      counts.records++;
      yield { key: Buffer.from(key), ...stored };
    }
  }

  private sendRequest(query: ChangeFeedQuery, done: (response: ChangeFeedResponse) => void): void {
    if (query.type === 'versions') throw new Error('the bucket is not ordered');
    const removals = query.type === 'removals';
    const [since = 0, waitMs] = query.type === 'changes' ? [query.since[0], query.waitMs] : [query.since, 0];
    if (!this.hasLeader) {
      done({ shards: [], notLed: [1], leaders: [''] });
      return;
    }
    if (this.maxSentChanges > 0 && since > 0 && since <= this.revision) {
      done({ shards: [this.putsFrom(since)], notLed: [], leaders: [] });
      return;
    }
    const page = removals ? this.removals.filter(({ revision }) => revision >= since).slice(0, 1000) : [];
    this.counts.records += page.length;
    const changes = page.map(({ key, revision }) => ({
      key: Buffer.from(key),
      revision,
      kind: KeyChange.Delete,
      bucketId: 1,
      value: Buffer.alloc(0),
      lacksValue: false,
      expiresAtMs: 0,
    }));
    const revision = page[999]?.revision ?? this.revision;
    const isForgotten = !removals && since > 0 && since <= revision;
    const respond = (): void =>
      done({ shards: [{ shard: 1, revision, isForgotten, changes }], notLed: [], leaders: [] });
    if (waitMs === 0) respond();
    else this.clock.after(waitMs, respond);
  }

  private putsFrom(since: number) {
    const changes = [...(this.log ?? this.keys)]
      .filter(([, { revision }]) => revision >= since)
      .slice(0, this.maxSentChanges)
      .map(([key, put]) => ({ ...put, key: Buffer.from(key), kind: KeyChange.Put, bucketId: 1, lacksValue: false }));
    this.counts.records += changes.length;
    const revision = changes.at(-1)?.revision ?? this.revision;
    return { shard: 1, revision, isForgotten: false, hasMore: revision < this.revision, changes };
  }

  request(
    since?: string,
    prefix = '',
    { isExact = false, timeoutMs = 120_000, events = 1000, isFromNow = false, isFresh = false } = {},
  ) {
    const selection = { prefix: Buffer.from(prefix), isExact };
    return this.watches.watchOnce({
      bucket,
      selection,
      since,
      timeoutMs,
      isFresh,
      isFromNow,
      pageFormat: pageFormatOf(events),
    });
  }

  /** Reads all pages up to `caughtUp`, and returns them with the maximum that one page has read. */
  async catchUp(from?: string, prefix = '', options = {}) {
    const found = { since: from, events: [] as string[], records: 0, valueBytes: 0 };
    for (let isCaughtUp = false; !isCaughtUp;) {
      Object.assign(this.counts, { records: 0, valueBytes: 0 });
      const page = await this.clock.until(this.request(found.since, prefix, options));
      ({ since: found.since, isCaughtUp } = page);
      found.events.push(...page.events.map(({ op, key }) => `${op} ${key}`));
      found.records = Math.max(found.records, this.counts.records);
      found.valueBytes = Math.max(found.valueBytes, this.counts.valueBytes);
    }
    return found;
  }

  /** The token of a caught-up watcher. */
  async token(prefix = '', options = {}): Promise<string | undefined> {
    const { since } = await this.catchUp(undefined, prefix, { events: 1_000_000, ...options });
    return since;
  }
}

test.before(() => initHash());

const codeOf = (request: Promise<unknown>): Promise<string> =>
  request.then(
    () => 'ok',
    ({ code }: RingraftError) => code,
  );

test('catching up through keys that have not changed takes pages of bounded work, and misses no change', async (t) => {
  const node = new Node();
  for (let at = 0; at < 45_000; at++) node.put(nameOf(at));
  const since = await node.token();
  const changed = [0, 4999, 5000, 19_999, 20_000, 44_999].map(nameOf);
  for (const key of changed) node.put(key);
  node.restart();
  const { events, records } = await node.catchUp(since);
  t.deepEqual(
    events,
    changed.map((key) => `put ${key}`),
  );
  t.true(records <= maxRecordsPerPage + 5000, `${records} keys for one page`);
  t.true(node.limits.watchPagesCut >= 2);
});

test('catching up through removals of other keys takes pages of bounded work too', async (t) => {
  const node = new Node();
  node.put('mine');
  const since = await node.token('mine');
  for (let at = 0; at < 45_000; at++)
    node.removals.push({ key: at === 20_000 ? 'mine' : 'x', revision: ++node.revision });
  node.keys.clear();
  node.restart();
  const { events, records } = await node.catchUp(since, 'mine');
  t.deepEqual(events, ['del mine']);
  t.is(records, maxRecordsPerPage);
});

test('catching up reads hardly more large values than fit its page', async (t) => {
  const node = new Node();
  const large = Buffer.alloc(400_000);
  node.put('first');
  const since = await node.token();
  for (let at = 0; at < 100; at++) node.put(nameOf(at), large);
  node.restart();
  const { events, valueBytes } = await node.catchUp(since, '', { events: 2 });
  t.is(events.length, 100);
  t.is(valueBytes, 3 * large.length);
});

test('more expired keys than fit into a page are each reported once, also to the watcher of one key', async (t) => {
  const node = new Node();
  for (let at = 0; at < 10; at++) node.put(nameOf(at));
  const one = { isExact: true };
  const tokens = [await node.token(), await node.token(nameOf(3), one)];
  for (let at = 0; at < 10; at++) node.put(nameOf(at), small, 1);
  node.restart();
  t.is((await node.catchUp(tokens[0], '', { events: 3 })).events.length, 10);
  t.deepEqual((await node.catchUp(tokens[1], nameOf(3), one)).events, [`expire ${nameOf(3)}`]);
});

test('a watch of updates only reads no key, and misses no later change', async (t) => {
  const node = new Node();
  node.put('a');
  await node.token();
  node.put('b');
  const { since, events, records } = await node.catchUp(undefined, '', { isFromNow: true });
  t.deepEqual([events, records], [[], 0]);
  node.put('c');
  node.restart();
  t.deepEqual((await node.catchUp(since)).events, ['put c']);
});

test('of 2,000 backfills few run at a time, the rest get BUSY, and one key is served meanwhile', async (t) => {
  const node = new Node();
  node.put('a');
  node.scanMs = 50;
  const codes = Promise.all(Array.from({ length: 2000 }, () => codeOf(node.request())));
  await node.clock.advance(100);
  const askedMs = node.clock.nowMs();
  t.true((await node.clock.until(node.request(undefined, 'a', { isExact: true }))).isCaughtUp);
  t.is(node.clock.nowMs(), askedMs);
  const all = await node.clock.until(codes);
  t.true(node.clock.nowMs() - askedMs < 3100);
  t.deepEqual(new Set(all), new Set(['ok', 'BUSY']));
  t.is(node.counts.maxScanning, readQueueLimits.backfills.maxRunning);
  t.is(node.counts.scans + node.limits.watchReadsRefused, 2000);
});

test('no further page is made while the previous ones wait to be sent', async (t) => {
  const node = new Node();
  node.put('a');
  const sent: (() => void)[] = [];
  const requester = { respond: () => new Promise<void>((resolve) => sent.push(resolve)), fail: () => {} };
  const selection = { prefix: Buffer.alloc(0), isExact: false };
  const request = { bucket, selection, since: undefined, timeoutMs: 9000, isFresh: false, pageFormat: pageFormatOf(9) };
  for (let at = 0; at < 20; at++) node.watches.watch(request, requester);
  await node.clock.advance(100);
  t.is(node.counts.scans, readQueueLimits.backfills.maxRunning);
  sent[0]?.();
  await node.clock.advance(100);
  t.is(node.counts.scans, readQueueLimits.backfills.maxRunning + 1);
});

test('a backfill whose timeout passes in the queue reads nothing', async (t) => {
  const node = new Node();
  node.scanMs = 1000;
  const running = Array.from({ length: readQueueLimits.backfills.maxRunning }, () => node.request());
  t.is(await node.clock.until(codeOf(node.request(undefined, '', { timeoutMs: 300 }))), 'BUSY');
  await node.clock.until(Promise.all(running));
  t.is(node.counts.scans, running.length);
});

test('a backfill whose scan is refused is not repeated for a watcher that may have left', async (t) => {
  const node = new Node();
  node.isBusy = true;
  t.is(await node.clock.until(codeOf(node.request())), 'BUSY');
  await node.clock.advance(10_000);
  t.is(node.counts.scans, 1);
});

test('backfills that are given up while a shard has no leader do not scan outside their turns', async (t) => {
  const node = new Node();
  for (const key of 'ab') node.put(key);
  const { since } = await node.clock.until(node.request(undefined, '', { events: 1 }));
  Object.assign(node, { hasLeader: false, scanMs: 700 });
  await node.clock.advance(5000);
  const pages = await node.clock.until(Promise.all(Array.from({ length: 100 }, () => node.request(since))));
  t.true(pages.every(({ isLeaderUnreachable }) => isLeaderUnreachable));
  await node.clock.advance(5000);
  t.is(node.counts.maxScanning, readQueueLimits.backfills.maxRunning);
  t.is(node.counts.scans, 1 + readQueueLimits.backfills.maxRunning);
  Object.assign(node, { hasLeader: true, scanMs: 0 });
  t.deepEqual((await node.catchUp(since)).events, ['put b']);
});

test('a backfill that begins just before its timeout has time for a page', async (t) => {
  const node = new Node();
  node.put('a');
  node.scanMs = 50;
  t.is((await node.clock.until(node.request(undefined, '', { timeoutMs: 10 }))).events.length, 1);
});

test('a node that stops refuses the backfills that wait for a turn', async (t) => {
  const node = new Node();
  node.scanMs = 50;
  const codes = Promise.all(Array.from({ length: 100 }, () => codeOf(node.request())));
  await node.clock.advance(10);
  node.watches.stop();
  await node.clock.until(codes);
  t.is(node.counts.scans, readQueueLimits.backfills.maxRunning);
});

test('a request that is admitted twice gives both turns back', async (t) => {
  const queues = new ReadQueues(new VirtualClock());
  const turns = new ReadAdmission(queues, 1000);
  await Promise.all([turns.acquire('backfills'), turns.acquire('backfills')]);
  turns.releaseBeforeWaiting();
  t.is(queues.runningCount('backfills'), 0);
});

test('a watcher is not caught up by a response that its leader has truncated', async (t) => {
  const node = new Node();
  node.put('a');
  const since = await node.token();
  for (const key of 'bcd') node.put(key);
  node.maxSentChanges = 2;
  node.restart();
  t.deepEqual((await node.catchUp(since)).events, ['put b', 'put c', 'put d']);
});

test('a page of a lagging watcher costs the same however far the watcher has to get', async (t) => {
  const node = new Node();
  node.put('a');
  const since = await node.token();
  for (let at = 0; at < 2000; at++) node.put(nameOf(at));
  node.maxSentChanges = 100;
  node.restart();
  const { events, records } = await node.catchUp(since, '', { events: 70, isFresh: true });
  t.deepEqual(
    events,
    Array.from({ length: 2000 }, (_, at) => `put ${nameOf(at)}`),
  );
  t.is(records, 100);
});

test('a joined token gets no change that is older than one that was sent, in any of its pages', async (t) => {
  const node = new Node();
  node.put('a');
  const first = (await node.token()) as string;
  for (const key of 'bcde') node.put(key);
  const log = [...node.keys];
  node.put('d');
  const told = (await node.token()) as string;
  // The leader has both changes of d.
  node.log = [...log, ['d', node.keys.get('d') as Stored]];
  node.maxSentChanges = 1;
  node.restart();
  const { events } = await node.catchUp(combineTokens(first, told), '', { events: 1 });
  t.deepEqual(events, ['put b', 'put c', 'put e', 'put d']);
});

test('a token that is joined across a split no longer claims that nothing ahead of it was sent', (t) => {
  const place = {
    bucketId: 1,
    selection: 0,
    isCaughtUpSent: false,
    backfillProgress: undefined,
    since: [5],
    ahead: [9],
  };
  const joined = combineTokens(
    encodeToken({ ...place, isAheadUnsent: true }),
    encodeToken({ ...place, since: [7, 7], ahead: undefined }),
  );
  t.like(decodeToken(joined), { since: [5], ahead: [9] });
  t.falsy(decodeToken(joined)?.isAheadUnsent);
});

test('values that were read for watchers are shared, and kept within a bound', async (t) => {
  const values = new SharedValues(new VirtualClock());
  const value = Buffer.alloc(maxCachedBytes / 4);
  const reads: string[] = [];
  const read = (name: string) => values.read(name, async () => ({ value, revision: reads.push(name), expiresAtMs: 0 }));
  for (const name of 'aabcddba') await read(name);
  t.is(reads.join(''), 'abcda');
});

test('a watcher joins the others of its key without copying them', (t) => {
  const clock = new VirtualClock();
  const lists = new Set<unknown>();
  const watcherGroups = new WatcherGroups({ clock } as unknown as WatcherGroupsDeps);
  const waitingGroups = watcherGroups['groups'];
  const pages = pageFormatOf(1);
  const requester = { respond: () => {}, fail: () => {} };
  for (let at = 0; at < 100; at++) {
    watcherGroups.add(
      new WatcherGroup({ prefix: small, isExact: true }, 1, pages, [{ deadlineMs: 1000, responseSink: requester }]),
    );
    for (const { waiters } of waitingGroups.all) lists.add(waiters);
  }
  t.deepEqual([watcherGroups.size, lists.size], [100, 1]);
});
