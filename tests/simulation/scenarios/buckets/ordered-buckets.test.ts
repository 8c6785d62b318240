/**
 * Goal: locks, watches and restores keep their promises in an ordered bucket, whose revisions differ from its shard's.
 * Method: scripted scenarios for what seeds of the whole-store simulation have found.
 */
import test from '#ava';
import { emptyBytes } from '../../../../src/base/index.js';
import { WatchClient } from '../../../../src/client/api/index.js';
import { lock } from '../../../../src/client/locks/index.js';
import { lockDepsOf } from '../../../../src/client/sdk/locks.js';
import type { RequestedBucketSettings } from '../../../../src/protocol/wire/index.js';
import { type ClusterScenario, clusterScenario } from '../cluster-scenario.js';
import { startNodeServices } from '../scenario-service.js';

const bucket = 'config';
const small = { shards: 1, seeds: [1] };

async function begin(s: ClusterScenario, requested: RequestedBucketSettings = {}) {
  await s.start();
  for (const node of s.cluster.founders) await startNodeServices(s, node);
  await s.manage({ op: 'createBucket', name: bucket, ordered: true, ...requested });
  const { process, raw: keyClient } = s.client;
  const deps = { clock: process.clock, random: s.world.fork(), keyClient };
  const watcher = new WatchClient({ ...deps, bus: s.cluster.network.connect('c1', process), prefix: async () => 'kv' });
  /** The first page of a watch of the whole bucket. */
  const pageSince = async (since: string | undefined) => {
    const reader = watcher.openReader({ bucket, prefix: emptyBytes, isExact: false }, since);
    const page = await s.wait(reader.next());
    reader.close();
    return { ...page, events: page.changes.map(({ op, key, revision }) => `${op} ${key} ${revision}`) };
  };
  return { keys: keyClient, pageSince, lockDeps: { ...lockDepsOf(bucket, keyClient, watcher), ...deps } };
}

test(
  'a waiter does not overtake the holder of a lock in a shard that has other writes',
  clusterScenario(small, async (t, s) => {
    const { lockDeps } = await begin(s);
    await s.fill(20);
    const held = await s.wait(lock(lockDeps, 'job', { ttlMs: 10_000 }));
    let isTaken = false;
    const waiting = lock(lockDeps, 'job', { ttlMs: 10_000 }).finally(() => {
      isTaken = true;
    });
    await s.runFor(1000);
    t.false(isTaken);
    await s.wait(held.release());
    const next = await s.wait(waiting);
    t.true(next.fencing > held.fencing);
    await s.wait(next.release());
  }),
);

test(
  'a watcher that resumes from a revision before a restore is reset, and one after it is not',
  clusterScenario(small, async (t, s) => {
    const { keys, pageSince } = await begin(s);
    const versions = [{ revision: 3, writtenAtMs: 1, kind: 1, value: Buffer.from('old') }] as const;
    await s.wait(keys.restoreMany(bucket, [{ key: Buffer.from('a'), versions, floor: 1000, expiresAtMs: 0 }]));
    await s.wait(keys.put(bucket, 'b', 'new'));
    t.like(await pageSince('7'), { isReset: true, events: ['put a 3', 'put b 1001'] });
    t.like(await pageSince('1000'), { isReset: false, events: ['put b 1001'] });
  }),
);
