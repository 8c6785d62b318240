/** A lock that the released client took before the upgrade excludes today's client, and the other way round. */
import { execFile } from 'node:child_process';
import { join } from 'node:path';
import { pathToFileURL } from 'node:url';
import { promisify } from 'node:util';
import type { Test } from 'tap';
import type { Held } from '../../../src/index.js';
import { collect } from '../../support/collect.js';
import { until } from '../../support/until.js';
import { operationTimeoutMs } from '../doors.js';
import { type BuildPrograms, createBucket, type FeatureScenario, type FeatureSite } from './feature.js';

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

type Holder = {
  readonly fencing: number;
  readonly isHeld: boolean;
  release(present: BuildPrograms): Promise<unknown>;
};

/**
 * Has the release take the lock of this name, or win the election for `value`. Unless the upgrade is rolling, the program
 * exits without releasing it, and `release` revokes its lease.
 */
export async function holdAcrossUpgrade(
  t: Test,
  { cluster, released, isRolling }: FeatureSite,
  { bucket, name, value }: { readonly bucket: string; readonly name: string; readonly value?: string },
): Promise<Holder> {
  const keys = released.store.bucket(bucket);
  if (isRolling) {
    const acquiring = value === undefined ? keys.lock(name, lockOptions) : keys.elect(name, value, lockOptions);
    return holderOf(await releaseOnTeardown(t, acquiring));
  }
  const library = pathToFileURL(join(released.build.root, 'dist', 'lib', 'index.js'));
  const target = { servers: cluster.nats.url, cluster: cluster.name, timeout: operationTimeoutMs };
  const [method, args] = value === undefined ? ['lock', [name]] : ['elect', [name, value]];
  const program = `
    const store = await (await import(${JSON.stringify(library)})).connect(${JSON.stringify(target)});
    const held = await store.bucket(${JSON.stringify(bucket)}).${method}(...${JSON.stringify([...args, lockOptions])});
    process.stdout.write(String(held.fencing), () => process.exit());`;
  const { stdout } = await promisify(execFile)(process.execPath, ['--input-type=module', '--eval', program]);
  const [lease = ''] = await collect(keys.keys({ prefix: `{${name}}/${value === undefined ? 'lock' : 'election'}/` }));
  const { revision: ifRevision = 0 } = (await released.client.lease(bucket, lease)) ?? {};
  return {
    fencing: Number(stdout),
    isHeld: true,
    release: ({ client }) => client.revoke(bucket, lease, { ifRevision }),
  };
}

const holderOf = (held: Held): Holder => ({
  fencing: held.fencing,
  get isHeld() {
    return held.isHeld;
  },
  release: () => held.release(),
});

/** The waiter queues behind the holder, and gets the lock only once the holder releases it. */
async function handOver(t: Test, heldLock: Holder, waiter: BuildPrograms): Promise<Holder> {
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
  await heldLock.release(waiter);
  const acquiredLock = await nextLock;
  t.ok(acquiredLock.fencing > heldLock.fencing, 'and then gets the lock with a higher fencing number');
  return holderOf(acquiredLock);
}

/** Today's clients do not queue behind those of release 0.2, so CHANGELOG.md has their leases end first. */
async function acquireAfterRelease(t: Test, heldLock: Holder, successor: BuildPrograms): Promise<Holder> {
  await heldLock.release(successor);
  const acquiredLock = await releaseOnTeardown(t, successor.store.bucket(lockBucket).lock('report', lockOptions));
  t.ok(acquiredLock.fencing > heldLock.fencing, 'the next holder has a higher fencing number');
  return holderOf(acquiredLock);
}

export const locks: FeatureScenario = async (t, site) => {
  await createBucket(site.released, lockBucket);
  const heldLock = await holdAcrossUpgrade(t, site, { bucket: lockBucket, name: 'report' });
  const leadership = await holdAcrossUpgrade(t, site, { bucket: lockBucket, name: 'primary', value: '10.0.0.7' });

  return async (t, present, peer) => {
    const takeOver = site.released.build.name === '0.2' ? acquireAfterRelease : handOver;
    const presentLock = await takeOver(t, heldLock, present);
    await (await handOver(t, presentLock, peer)).release(peer);
    const leader = () => present.store.bucket(lockBucket).leaderOf('primary');
    t.equal(String(await leader()), '10.0.0.7', 'the elected leader is still in office');
    await leadership.release(present);
    t.equal(await leader(), undefined);
  };
};
