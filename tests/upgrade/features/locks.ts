/** A lock that the released client took before the upgrade excludes today's client, and the other way round. */
import type { Test } from 'tap';
import type { Held } from '../../../src/index.js';
import { until } from '../../support/until.js';
import { type BuildPrograms, createBucket, type FeatureScenario } from './feature.js';

const lockBucket = 'locks';
/** No lock ends by itself during a test. */
export const lockOptions = { ttl: '1h' };

/** After a failure, the timers of a lock that is still held would keep the process alive, and a waiter would reject unhandled. */
export function releaseOnTeardown(t: Test, acquiring: Promise<Held>): Promise<Held> {
  const settled = acquiring.catch(() => undefined);
  // Not awaited: a waiter ends only when its store is closed, and the cluster may be down.
  t.teardown(() => void settled.then((heldLock) => heldLock?.release()).catch(() => {}));
  return acquiring;
}

/** The waiter queues behind the holder, and gets the lock only once the holder releases it. */
async function handOver(t: Test, heldLock: Held, waiter: BuildPrograms): Promise<Held> {
  const bucket = waiter.store.bucket(lockBucket);
  let isAcquired = false;
  const acquiring = bucket.lock('report', lockOptions).finally(() => {
    isAcquired = true;
  });
  const nextLock = releaseOnTeardown(t, acquiring);
  const queueLength = () => bucket.count({ prefix: '{report}/lock/' });
  await until('the waiter is queued', async () => isAcquired || (await queueLength()) === 2);
  // A third client queues behind both and times out. That leaves the waiter time to take the lock, if it wrongly would.
  await t.rejects(bucket.lock('report', { ...lockOptions, wait: '500ms' }), { code: 'TIMEOUT' });
  t.notOk(isAcquired, `the ${waiter.build.name} client waits`);
  t.ok(heldLock.isHeld);
  await heldLock.release();
  const acquiredLock = await nextLock;
  t.ok(acquiredLock.fencing > heldLock.fencing, 'and then gets the lock with a higher fencing number');
  return acquiredLock;
}

export const locks: FeatureScenario = async (t, { released }) => {
  await createBucket(released, lockBucket);
  const bucket = released.store.bucket(lockBucket);
  const heldLock = await releaseOnTeardown(t, bucket.lock('report', lockOptions));
  const leadership = await releaseOnTeardown(t, bucket.elect('primary', '10.0.0.7', lockOptions));

  return async (t, present) => {
    const presentLock = await handOver(t, heldLock, present);
    await (await handOver(t, presentLock, released)).release();
    const leader = () => present.store.bucket(lockBucket).leaderOf('primary');
    t.equal(String(await leader()), '10.0.0.7', 'the elected leader is still in office');
    await leadership.release();
    t.equal(await leader(), undefined);
  };
};
