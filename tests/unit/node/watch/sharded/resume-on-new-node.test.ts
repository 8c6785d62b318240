/**
 * Goal: a watcher that resumes at a node that was not following the bucket gets its missed changes within a few round
 * trips, however many shards there are.
 * Method: the watches of such a node, and two other nodes that lead all shards, on a bus with latency.
 */
import test from '#ava';
import { type BucketId, nodeId, type ShardId } from '../../../../../src/base/index.js';
import { Watches } from '../../../../../src/node/watch/index.js';
import {
  type ChangesQuery,
  changesSubject,
  decodeChangesRequest,
  encodeChangesResponse,
  KeyChange,
  normalizeBucket,
} from '../../../../../src/protocol/wire/index.js';
import { pageFormatOf } from '../../../../simulation/workloads/watch-load.js';
import { LocalBus } from '../../../../support/fakes/local-bus.js';
import { VirtualClock } from '../../../../support/virtual-clock.js';
import { unsplit } from '../layouts.js';

const shards = Array.from({ length: 100 }, (_, at) => (at + 1) as ShardId);
const hopMs = 50;
const bucket = normalizeBucket({ id: 1 as BucketId, name: 'default' });
const leaderOf = (shard: number) => nodeId(`n${2 + (shard % 2)}`);

test('missed changes are requested from all shards at once', async (t) => {
  const clock = new VirtualClock();
  const bus = new LocalBus(clock);
  bus.delayMs = () => hopMs;
  /** Every shard has one change for each of its revisions. */
  const revision = { newest: 1 };
  let questions = 0;
  for (const node of [2, 3].map(leaderOf)) {
    bus.subscribe('client', changesSubject('test', node), ({ payload, replyTo }) => {
      const request = decodeChangesRequest(payload) as ChangesQuery;
      questions++;
      const told = request.shards.flatMap((shard, at) => {
        const since = request.since[at] as number;
        if (since > revision.newest) return [];
        const changes = Array.from({ length: since === 0 ? 0 : revision.newest + 1 - since }, (_, after) => ({
          revision: since + after,
          kind: KeyChange.Put,
          bucketId: 1,
          key: Buffer.from(`${shard}`),
          value: Buffer.from('v'),
          lacksValue: false,
          expiresAtMs: 0,
        }));
        return [{ shard, revision: revision.newest, isForgotten: false, changes }];
      });
      const respond = (): void =>
        bus.publish('client', replyTo as string, encodeChangesResponse({ shards: told, notLed: [], leaders: [] }));
      if (told.length > 0) respond();
      else clock.after(request.waitMs, respond);
    });
  }
  const watchesOf = (name: string): Watches =>
    new Watches({
      bus,
      clock,
      cluster: 'test',
      nodeId: nodeId(name),
      localSource: { handleRequest: () => t.fail() },
      map: {
        ...unsplit(shards),
        isRemoved: () => false,
        isMirror: () => false,
        leaderOf,
        replicasOf: (shard) => [leaderOf(shard)],
        setLeaderListener: () => {},
      },
      router: { getMany: async () => [], scan: async function* () {} },
    });
  const sendRequest = (watches: Watches, since: string | undefined) => {
    const selection = { prefix: Buffer.alloc(0), isExact: false };
    const request = { bucket, selection, since, timeoutMs: 30_000, isFresh: false, pageFormat: pageFormatOf(1000) };
    return clock.until(watches.watchOnce(request));
  };
  const before = watchesOf('n1');
  const { since } = await sendRequest(before, undefined);
  before.stop();
  revision.newest = 3;
  questions = 0;
  const startMs = clock.nowMs();
  const response = await sendRequest(watchesOf('n4'), since);
  t.is(response.events.length, shards.length);
  t.true(response.isCaughtUp);
  t.true(clock.nowMs() - startMs <= 6 * hopMs, `${clock.nowMs() - startMs} ms`);
  t.true(questions <= 10, `${questions} questions`);
});
