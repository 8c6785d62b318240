/**
 * Goal: a watcher gets a change within two seconds of its acknowledgement, even while the shard's former leader is
 * silently partitioned.
 * Method: a simulated watcher on every other node. Every shard is written as soon as it accepts writes.
 */
import test from '#ava';
import { normalizeBucket } from '../../../../src/protocol/wire/index.js';
import { pageFormatOf } from '../../workloads/watch-load.js';
import { type NodeWatchService, WatchServices } from '../../world/watch-services.js';
import { clusterScenario } from '../cluster-scenario.js';
import { type Scenario, scenario } from '../scenario.js';
import { scenarioBucket } from '../scenario-client.js';
import { startScenarioService } from '../scenario-service.js';

const shards = 12;
const maxBehindMs = 2000;
const watched = normalizeBucket({ id: 1 as never, name: scenarioBucket });

/** Watches until the run ends. Returns the time at which each value first arrived. */
function listen(s: Scenario, { watches }: NodeWatchService): ReadonlyMap<string, number> {
  const heardMs = new Map<string, number>();
  const selection = { prefix: Buffer.alloc(0), isExact: false };
  const sendRequest = async (since: string | undefined): Promise<void> => {
    const request = {
      bucket: watched,
      selection,
      since,
      timeoutMs: 60_000,
      isFresh: false,
      pageFormat: pageFormatOf(1000),
    };
    const response = await watches.watchOnce(request);
    for (const { value } of response.events) {
      const text = String(value);
      if (!heardMs.has(text)) heardMs.set(text, s.world.nowMs);
    }
    return sendRequest(response.since);
  };
  sendRequest(undefined).catch(() => {});
  return heardMs;
}

test(
  'a watcher soon gets changes from the new leaders although the old leader is silent',
  scenario({ nodes: 5, replicas: 3, shards, timeoutMs: 30_000, seeds: [1, 2, 3, 4, 5, 6] }, async (t, s) => {
    const serving = new WatchServices(s.world);
    for (const node of s.nodes) serving.startOn(node);
    await s.runFor(500);
    const lost = s.leader(s.shardIds[0]);
    const listeners = serving.live.filter(({ id }) => id !== lost.id).map((one) => listen(s, one));
    t.is(listeners.length, 4);
    await s.runFor(2000);
    s.isolate([lost.id]);
    const acknowledgedMs = new Map<string, number>();
    const write = async (shard: (typeof s.shardIds)[number], round: number): Promise<void> => {
      const value = `${shard} ${round}`;
      await s.client.put(s.keyOf(shard), value);
      acknowledgedMs.set(value, s.world.nowMs);
    };
    for (let round = 0; round < 3; round++) {
      await s.wait(Promise.all(s.shardIds.map((shard) => write(shard, round))));
      await s.runFor(1500);
    }
    await s.runFor(maxBehindMs);
    for (const [value, sinceMs] of acknowledgedMs) {
      // A newer value of the key may have come in its place.
      const [shard, round] = value.split(' ').map(Number) as [number, number];
      for (const heardMs of listeners) {
        const atMs = Math.min(
          ...[0, 1, 2].map((later) => heardMs.get(`${shard} ${round + later}`) ?? Number.POSITIVE_INFINITY),
        );
        t.true(atMs - sinceMs <= maxBehindMs, `seed ${s.seed}: ${value} after ${Math.round(atMs - sinceMs)} ms`);
      }
    }
  }),
);

test(
  'new watches that wait for a leader do not delay a new watch of a leaderless bucket',
  clusterScenario({ founders: 3, shards: 2, seeds: [1] }, async (t, s) => {
    await s.start();
    await s.manage({ op: 'createBucket', name: 'carts', mode: 'leaderless' });
    const service = await startScenarioService(s);
    await s.runFor(2000);
    s.isolate(['n1', 'user', 'watchers'], 0);
    await s.runFor(5000);
    const watchers = s.cluster.network.connect('watchers', s.client.process);
    for (let at = 0; at < 600; at++) {
      watchers.publish('client', 'kv.watch.default', Buffer.from('{}'), { replyTo: `_INBOX.${at}.1` });
    }
    await s.runFor(3000);
    const beganMs = s.world.nowMs;
    t.like(await service.json('kv.watch.carts', {}), { error: undefined, events: [] });
    t.true(s.world.nowMs - beganMs < 1000);
    s.healPartitions();
  }),
);
