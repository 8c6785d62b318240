/**
 * Goal: locks do not use up a bucket's space, whatever its settings are. Method: the product's locks on a simulated
 * cluster.
 */
import test from '#ava';
import { elect, type LockDeps, lock, semaphore } from '../../../../src/client/locks/index.js';
import type { RequestedBucketSettings } from '../../../../src/protocol/wire/index.js';
import { type ClusterScenario, clusterScenario } from '../cluster-scenario.js';

const bucket = 'jobs';
const options = { ttlMs: 10_000, waitMs: 0 };
const small = { shards: 1, seeds: [1] };

/** No client waits here, so none needs a watch. */
async function* noChanges(_: unknown, signal: AbortSignal): AsyncGenerator<never> {
  await new Promise((resolve) => signal.addEventListener('abort', resolve));
  yield* [];
}

async function partsIn(s: ClusterScenario, requested: RequestedBucketSettings): Promise<LockDeps> {
  await s.start();
  await s.manage({ op: 'createBucket', name: bucket, ...requested });
  await s.manage({ op: 'createIndex', name: bucket, index: 'email', on: '$.email', unique: true });
  await s.runFor(1000);
  return {
    clock: s.client.process.clock,
    random: s.world.fork(),
    keyClient: s.client.raw,
    bucket,
    watchChanges: noChanges,
  };
}

test(
  'released locks leave nothing in a bucket with history and a quota; other leased keys keep their versions',
  clusterScenario(small, async (t, s) => {
    const deps = await partsIn(s, { history: 3, maxBytes: 4096, maxValueBytes: 32 });
    for (let round = 0; round < 15; round++) {
      await s.wait((await s.wait(lock(deps, 'report', options))).release());
      await s.wait((await s.wait(semaphore(deps, 'pool', 2, options))).release());
      await s.wait((await s.wait(elect<string>(deps, 'primary', `n${round}`, String, options))).release());
    }
    const { raw } = s.client;
    const own = '{door}/lock/front';
    await s.wait(raw.grant(bucket, own, 10_000));
    await s.wait(raw.put(bucket, own, 'v', { lease: own }));
    await s.wait(raw.revoke(bucket, own));
    const kept = async (key: string) => (await s.wait(raw.history(bucket, key)))?.versions.map(({ op }) => op);
    t.deepEqual(await kept('{primary}/leader'), ['expire', 'put', 'expire']);
    t.deepEqual(await kept(own), ['put', 'expire']);
  }),
);

test(
  'a full bucket refuses a new lock by name and keeps a held one',
  clusterScenario(small, async (t, s) => {
    const deps = await partsIn(s, { maxBytes: 4096 });
    const held = await s.wait(lock(deps, 'report', { ttlMs: 1000 }));
    await s.wait(s.client.raw.put(bucket, 'large', 'x'.repeat(3950)));
    await t.throwsAsync(s.wait(lock(deps, 'other', { ttlMs: 1000 })), { code: 'BUCKET_FULL' });
    await s.runFor(3000);
    t.true(held.isHeld);
    await s.wait(held.release());
    t.is(await s.wait(s.client.raw.count(bucket, {})), 1);
  }),
);
