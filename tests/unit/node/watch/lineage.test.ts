/**
 * Goal: a node reports `diverged` only on evidence from a confirmed leader or the manager, and then promptly. Tokens
 * stay small, and can be joined.
 * Method: the watches of a node over one shard in memory, whose history and lag the test controls.
 */
import test from '#ava';
import { type BucketId, newestFeatureLevel, nodeId, type ShardId, seededRandom } from '../../../../src/base/index.js';
import { generateIdentities } from '../../../../src/node/cluster/map/identities.js';
import { applyChange } from '../../../../src/node/cluster/map/map-changes.js';
import { FailoverStamper } from '../../../../src/node/multiraft/groups/span-opener.js';
import { combineTokens, Watches } from '../../../../src/node/watch/index.js';
import {
  decodeToken,
  encodeToken,
  type ResumePosition,
  revisionClaimsOf,
} from '../../../../src/node/watch/resume-token.js';
import {
  type ChangeFeedResponse,
  type ChangesQuery,
  type ClusterMap,
  decodeCommandBatch,
  encodeCommandBatch,
  FailoverLog,
  type MapBucket,
  managerSubject,
  maxFailoverSpans,
  maxRemovedIdentities,
} from '../../../../src/protocol/wire/index.js';
import type { Raft } from '../../../../src/raft/index.js';
import { pageFormatOf } from '../../../simulation/workloads/watch-load.js';
import { aBucket, aClusterMap, aMapShard, withIdentities } from '../../../support/builders/maps.js';
import { LocalBus } from '../../../support/fakes/local-bus.js';
import { VirtualClock } from '../../../support/virtual-clock.js';
import { unsplit } from './layouts.js';

const node = nodeId('n1');
const shard = aMapShard({ id: 1 as ShardId, arcStart: 0, arcEnd: 2 ** 32 }, [node]);
const founded = withIdentities(aClusterMap([node], [shard], { level: newestFeatureLevel }));

/** The map after the manager has changed these buckets. */
function changed(map: ClusterMap, ...buckets: MapBucket[]): ClusterMap {
  const change = { epoch: map.epoch + 1, atMs: 0, kind: 'bucketChanged', summary: '', buckets } as const;
  const identities = generateIdentities(applyChange(map, change), seededRandom(1000 + map.epoch));
  return applyChange(map, { ...change, ...(identities && { identities }) });
}

const madeAgain = (map: ClusterMap): ClusterMap => {
  const bucket = map.buckets[0] as MapBucket;
  return changed(map, { ...bucket, isRemoved: true }, aBucket({ id: (bucket.id + 1) as BucketId }));
};

type History = { readonly revision: number; readonly log: FailoverLog };

/** The history after one more leadership, which made `writes` writes to other buckets. */
const led = ({ revision, log }: History, number: number, writes: number): History => ({
  revision: revision + writes,
  log: log.withNewSpan(number, revision),
});
const first = led({ revision: 0, log: FailoverLog.initial }, 11, 10);

class Cluster {
  readonly clock = new VirtualClock();
  private readonly bus = new LocalBus(this.clock);
  history = first;
  /** The history that an unconfirmed leader reports. If undefined, it is the same as the confirmed one. */
  unconfirmed: History | undefined;
  canConfirm = true;
  /** The manager's map. If undefined, the manager does not respond. */
  managed: ClusterMap | undefined = founded;
  readonly resets: string[] = [];

  constructor() {
    this.bus.subscribe('client', managerSubject('test'), ({ replyTo }) => {
      if (this.managed === undefined) return;
      this.bus.publish('client', replyTo as string, Buffer.from(JSON.stringify({ map: this.managed })));
    });
  }

  private tell(
    { since, isFresh, waitMs, failoverNumbers }: ChangesQuery,
    done: (response: ChangeFeedResponse) => void,
  ): void {
    this.clock.after(since[0] === 0 ? 1 : waitMs + 1, () => {
      if (isFresh && !this.canConfirm) return done({ shards: [], notLed: [1], leaders: [''] });
      const { revision, log } = isFresh ? this.history : (this.unconfirmed ?? this.history);
      const lacking = log.failoverNumberAt(revision) === failoverNumbers?.[0] ? {} : { failoverLog: log.bytes };
      done({ shards: [{ shard: 1, revision, isForgotten: false, changes: [], ...lacking }], notLed: [], leaders: [] });
    });
  }

  /** Starts a node with this map, and returns a function that sends it requests. */
  start(current = founded) {
    const { bus, clock } = this;
    const watches = new Watches({
      bus,
      clock,
      cluster: 'test',
      nodeId: node,
      localSource: {
        handleRequest: (request, done) => this.tell(request as ChangesQuery, done),
        countResets: (reason) => this.resets.push(reason),
      },
      map: {
        current,
        ...unsplit([shard.id]),
        isRemoved: () => false,
        isMirror: () => false,
        leaderOf: () => node,
        replicasOf: () => [node],
        setLeaderListener: () => {},
      },
      router: { getMany: async () => [], scan: async function* () {} },
    });
    return (since?: string, hasLineage = true, limits: { readonly maxTokenLength?: number } = {}) => {
      const asked = { bucket: current.buckets[0] as MapBucket, selection: { prefix: Buffer.alloc(0), isExact: false } };
      return clock.until(
        watches.watchOnce({
          ...asked,
          since,
          timeoutMs: 3000,
          isFresh: false,
          pageFormat: { ...pageFormatOf(9, hasLineage), ...limits },
        }),
      );
    };
  }
}

test('a node whose leader lags asks a confirmed one, and resets nothing', async (t) => {
  const cluster = new Cluster();
  cluster.history = led(first, 22, 5);
  const { since } = await cluster.start()();
  cluster.unconfirmed = first;
  cluster.canConfirm = false;
  const lagging = cluster.start();
  const unsure = await lagging(since).catch(() => undefined);
  t.false(unsure?.isReset === true || unsure?.isCaughtUp === true);
  cluster.canConfirm = true;
  t.like(await lagging(since), { isReset: false, isCaughtUp: true, since });
});

test('a token that is ahead of a rolled-back shard is diverged before its request times out', async (t) => {
  const cluster = new Cluster();
  const { since } = await cluster.start()();
  cluster.history = { ...first, revision: 4 };
  const askedMs = cluster.clock.nowMs();
  t.like(await cluster.start()(since), { isReset: true, resetReason: 'diverged', isCaughtUp: true });
  t.true(cluster.clock.nowMs() - askedMs < 1500);
  t.deepEqual(cluster.resets, ['diverged']);
});

for (const writes of [0, 6, 20]) {
  test(`a node that stays up while a shard is rolled back and takes ${writes} writes notices it`, async (t) => {
    const cluster = new Cluster();
    const sendRequest = cluster.start();
    const { since } = await sendRequest();
    cluster.history = led({ ...first, revision: 4 }, 22, writes);
    const waited = await sendRequest(since);
    t.like(waited, { isReset: false, isCaughtUp: false });
    t.like(await sendRequest(waited.since), { isReset: true, resetReason: 'diverged' });
  });
}

test('leaders that write nothing cost no span; a token older than all spans cannot be proven, and is diverged', async (t) => {
  const cluster = new Cluster();
  const { since } = await cluster.start()();
  const elect = (count: number, writes: number): void => {
    for (let n = 0; n < count; n++) cluster.history = led(cluster.history, 100 + n, writes);
  };
  elect(1000, 0);
  t.false((await cluster.start()(since)).isReset);
  elect(maxFailoverSpans - 1, 1);
  t.false((await cluster.start()(since)).isReset);
  elect(1, 1);
  t.like(await cluster.start()(since), { isReset: true, resetReason: 'diverged' });
  t.is(cluster.history.log.bytes.length, 10 * maxFailoverSpans);
});

test('a watcher of an idle bucket outlasts any number of leaders that write to other buckets', async (t) => {
  const cluster = new Cluster();
  const sendRequest = cluster.start();
  let { since } = await sendRequest();
  for (let round = 0; round < 4; round++) {
    for (let n = 0; n < maxFailoverSpans / 2; n++)
      cluster.history = led(cluster.history, 100 + round * maxFailoverSpans + n, 1);
    const response = await sendRequest(since);
    t.like(response, { isReset: false, isCaughtUp: true });
    ({ since } = response);
  }
  t.false((await cluster.start()(since)).isReset);
});

test('a token without a lineage resumes and gains one; one of another history is not judged', async (t) => {
  const cluster = new Cluster();
  const { since } = await cluster.start()(undefined, false);
  t.is(Buffer.from(since, 'base64url')[0], 1);
  cluster.history = led({ ...first, revision: 4 }, 22, 6);
  const response = await cluster.start()(since);
  t.false(response.isReset);
  t.deepEqual(revisionClaimsOf(decodeToken(response.since) as ResumePosition), [{ revision: 10, failoverNumber: 22 }]);
});

for (const hasLineage of [true, false]) {
  test(`a node that does not know the bucket of a token asks the manager (lineage: ${hasLineage})`, async (t) => {
    const cluster = new Cluster();
    const newer = madeAgain(founded);
    const { since } = await cluster.start(newer)(undefined, hasLineage);
    const behind = cluster.start();
    cluster.managed = newer;
    await t.throwsAsync(behind(since), { code: 'BUSY' });
    cluster.managed = undefined;
    await t.throwsAsync(behind(since), { code: 'NO_LEADER' });
    // The map was rolled back.
    cluster.managed = founded;
    t.like(await behind(since), { isReset: true, resetReason: 'diverged' });
  });
}

test('a removed bucket is replaced as long as the map has a record of it', async (t) => {
  const cluster = new Cluster();
  const { since } = await cluster.start()();
  let map = founded;
  for (let n = 0; n < maxRemovedIdentities; n++) map = madeAgain(map);
  t.is((await cluster.start(map)(since)).resetReason, 'replaced');
  cluster.managed = madeAgain(map);
  t.is(cluster.managed.lineage?.removed.length, maxRemovedIdentities);
  t.is((await cluster.start(cluster.managed)(since)).resetReason, 'diverged');
});

test('a token that is too long for a header names no history, and still resumes', async (t) => {
  const sendRequest = new Cluster().start();
  const { since } = await sendRequest();
  t.is((await sendRequest(undefined, true, { maxTokenLength: since.length })).since, since);
  const short = (await sendRequest(undefined, true, { maxTokenLength: since.length - 1 })).since;
  t.true(short.length < since.length);
  t.like(await sendRequest(short), { isReset: false, since });
});

const identity = { cluster: 'c'.repeat(16), bucket: 'b'.repeat(16) };
const placeAt = (since: readonly number[], failoverNumbers: readonly number[]): ResumePosition => ({
  bucketId: 1,
  selection: 2 ** 31,
  isCaughtUpSent: true,
  ahead: undefined,
  backfillProgress: undefined,
  since,
  identity,
  failoverNumbers,
});

test('joined tokens claim the greater revision of each shard, under its own number', (t) => {
  const backfillProgress = { targets: [9, 3, 8], removals: undefined, lastKey: undefined };
  const joined = combineTokens(
    encodeToken(placeAt([5, 7, 1], [1, 2, 3])),
    encodeToken({ ...placeAt([6, 3, 1], [4, 5, 6]), backfillProgress }),
  );
  const place = decodeToken(joined) as ResumePosition;
  t.like(place, { since: [5, 7, 1], identity });
  t.deepEqual(revisionClaimsOf(place), [
    { revision: 9, failoverNumber: 4 },
    { revision: 7, failoverNumber: 2 },
    { revision: 8, failoverNumber: 6 },
  ]);
});

test('tokens have the lengths that the manual gives', (t) => {
  const lengthsFor = (shards: number): readonly number[] => {
    const all = (value: number): number[] => Array.from({ length: shards }, () => value);
    const place = placeAt(all(1_000_000), all(2 ** 32 - 1));
    const backfillProgress = { targets: place.since, removals: undefined, lastKey: Buffer.alloc(20) };
    return [place, { ...place, since: all(0), backfillProgress }].map((one) => encodeToken(one).length);
  };
  t.deepEqual(
    [lengthsFor(12), lengthsFor(512)],
    [
      [148, 195],
      [4816, 5530],
    ],
  );
});

test('only the first accepted entry of a term, or after a lost connection, has a number', (t) => {
  const opener = new FailoverStamper({ random: seededRandom(1), clock: { wallMs: () => 5 } });
  const data = encodeCommandBatch({ timeStampMs: 1, featureLevel: 18, sessions: [], commands: [] });
  const numberIn = (currentTerm: number, isBusy = false): number | undefined => {
    let proposed = data;
    const propose = (bytes: Buffer) => {
      proposed = bytes;
      return isBusy ? 'busy' : { index: 1, term: currentTerm };
    };
    opener.propose({ currentTerm, propose } as unknown as Raft, data);
    return decodeCommandBatch(proposed).failoverNumber;
  };
  const numbers = [numberIn(1, true), numberIn(1)];
  t.is(numberIn(1), undefined);
  opener.onConnectionLost();
  numbers.push(numberIn(1), numberIn(2));
  t.is(new Set(numbers.filter((number) => number !== undefined)).size, 4);
});
