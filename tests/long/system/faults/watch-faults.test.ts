/**
 * Goal: while nodes are killed and paused under many writers, a watch and a local copy converge to the bucket and never
 * go back in time, and `fresh()` misses no write.
 * Method: real nodes, and keys that are written, removed and expire at random. The events are compared with a final
 * scan.
 */
import { setTimeout as sleep } from 'node:timers/promises';
import { isDeepStrictEqual } from 'node:util';
import t from '#tap';
import { randomBetween, seededRandom } from '../../../../src/base/index.js';
import { connect, text } from '../../../../src/client/sdk/index.js';
import { readyCluster } from '../../../support/cluster.js';
import { testSeed as seed } from '../../../support/seed.js';
import { until } from '../../../support/until.js';

const random = seededRandom(seed);
const below = (limit: number): number => randomBetween(random, 0, limit - 1);
const faults = 4;
const writers = 8;

const cluster = await readyCluster(t, { shards: 4 });
const watching = await connect({ servers: cluster.nats.url, timeout: '60s' });
const writing = await connect({ servers: cluster.nats.url, timeout: '60s' });
t.teardown(async () => {
  await watching.close();
  await writing.close();
});

t.test(`nodes die and hang under writers (TEST_SEED=${seed})`, async (t) => {
  const seen = watching.bucket('default', { codec: text });
  const bucket = writing.bucket('default', { codec: text });
  const told = new Map<string, { readonly type: string; readonly revision: number }>();
  const older: string[] = [];
  const control = new AbortController();
  const over = (async () => {
    for await (const event of seen.watch({ prefix: 'k/', signal: control.signal })) {
      if (event.type === 'reset') told.clear();
      if (!('key' in event)) continue;
      const { key, type, revision } = event;
      const before = told.get(key)?.revision ?? 0;
      if (revision < before) older.push(`${type} ${key}: ${revision} after ${before}`);
      told.set(key, { type, revision });
    }
  })();
  const copy = seen.replica({ prefix: 'k/' });
  await copy.ready;

  let isOver = false;
  const write = async (): Promise<void> => {
    while (!isOver) {
      const key = `k/${below(300)}`;
      if (below(10) < 3) await bucket.delete(key);
      else await bucket.put(key, 'x', below(10) === 0 ? { ttl: 300 } : {});
    }
  };
  const stale: string[] = [];
  const confirm = async (): Promise<void> => {
    while (!isOver) {
      const { revision } = await bucket.put('k/probe', 'x');
      await copy.fresh();
      const found = copy.get('k/probe')?.revision ?? 0;
      if (found < revision) stale.push(`${found}, not ${revision}`);
    }
  };
  const work = Promise.all([...Array.from({ length: writers }, write), confirm()]);
  for (let fault = 0; fault < faults; fault++) {
    await sleep(1000 + below(1000));
    const node = cluster.nodeIds[below(cluster.nodeIds.length)] as string;
    if (fault % 2 === 0) {
      await cluster.signal(node, 'SIGKILL');
      cluster.startNode(node);
    } else {
      const pid = cluster.pidOf(node) as number;
      process.kill(pid, 'SIGSTOP');
      await sleep(2500);
      process.kill(pid, 'SIGCONT');
    }
    await cluster.untilLed();
  }
  await until('most keys have been written', () => told.size > 250);
  isOver = true;
  await work;
  await sleep(300);
  await copy.fresh();

  const truth = new Map<string, number>();
  for await (const { key, revision } of bucket.scan({ prefix: 'k/' })) truth.set(key, revision);
  const sorted = (entries: Iterable<readonly [string, number]>) => [...entries].sort();
  t.ok(truth.size > 50);
  t.same(sorted(Array.from(copy, ({ key, revision }) => [key, revision] as const)), sorted(truth));
  t.equal(copy.size, truth.size);
  // Expired keys are removed lazily, and only then is there an event.
  const left = () => [...told].filter(([, { type }]) => type === 'put');
  const known = () => sorted(left().map(([key, { revision }]) => [key, revision] as const));
  // Where that never happens, the assertion below shows the difference.
  await until('the watcher knows every change', () => isDeepStrictEqual(known(), sorted(truth))).catch(() => {});
  t.same(known(), sorted(truth));
  t.same(older, []);
  t.same(stale, []);
  control.abort();
  await over;
  await copy.close();
});
