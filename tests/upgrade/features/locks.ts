/** A lock that the released client took before the upgrade excludes today's client, and the other way round. */
import type { Test } from 'tap';
import type { Held } from '../../../src/index.js';
import { until } from '../../support/until.js';
import { createBucket, type Feature, type Programs } from './feature.js';

export const lockBucket = 'locks';
/** No lock ends by itself during a test. */
export const lockOptions = { ttl: '1h' };

/** After a failure, the timers of a lock that is still held would keep the process alive, and a waiter would reject unhandled. */
export function releasedAtEnd(t: Test, acquiring: Promise<Held>): Promise<Held> {
  const settled = acquiring.catch(() => undefined);
  // Not awaited: a waiter ends only when its store is closed, and the cluster may be down.
  t.teardown(() => void settled.then((held) => held?.release()).catch(() => {}));
  return acquiring;
}

/** The waiter queues behind the holder, and gets the lock only once the holder releases it. */
async function handOver(t: Test, held: Held, waiter: Programs): Promise<Held> {
  const bucket = waiter.store.bucket(lockBucket);
  let isAcquired = false;
  const acquiring = bucket.lock('report', lockOptions).finally(() => {
    isAcquired = true;
  });
  const next = releasedAtEnd(t, acquiring);
  const places = () => bucket.count({ prefix: '{report}/lock/' });
  await until('the waiter is queued', async () => isAcquired || (await places()) === 2);
  // A third client queues behind both and times out. That leaves the waiter time to take the lock, if it wrongly would.
  await t.rejects(bucket.lock('report', { ...lockOptions, wait: '500ms' }), { code: 'TIMEOUT' });
  t.notOk(isAcquired, `the ${waiter.build.name} client waits`);
  t.ok(held.isHeld);
  await held.release();
  const acquired = await next;
  t.ok(acquired.fencing > held.fencing, 'and then gets the lock with a higher fencing number');
  return acquired;
}

export const locks: Feature = async (t, { released }) => {
  await createBucket(released, lockBucket);
  const bucket = released.store.bucket(lockBucket);
  const held = await releasedAtEnd(t, bucket.lock('report', lockOptions));
  const elected = await releasedAtEnd(t, bucket.elect('primary', '10.0.0.7', lockOptions));

  return async (t, present) => {
    const heldByPresent = await handOver(t, held, present);
    await (await handOver(t, heldByPresent, released)).release();
    const leader = () => present.store.bucket(lockBucket).leaderOf('primary');
    t.equal(String(await leader()), '10.0.0.7', 'the elected leader is still in office');
    await elected.release();
    t.equal(await leader(), undefined);
  };
};
