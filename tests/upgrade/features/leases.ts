/** Leases that the release granted are still held after the upgrade, can be renewed, and end with their keys. */
import { connect } from 'nats';
import { collect } from '../../support/collect.js';
import { until } from '../../support/until.js';
import { createBucket, type FeatureScenario, outcomeOf } from './feature.js';

const bucket = 'leased';
const longLease = { name: '{long}/lease', key: '{long}/address', ttlMs: 3_600_000 };
/** Renewed until the check, which then waits for it to expire. */
const shortLease = { name: '{short}/lease', key: '{short}/address', ttlMs: 15_000 };
const renewEveryMs = 1000;

export const leases: FeatureScenario = async (t, { cluster, released }) => {
  await createBucket(released, bucket);
  async function grant({ name, key, ttlMs }: typeof longLease): Promise<number> {
    const { revision } = await released.client.grant(bucket, name, ttlMs);
    await released.client.put(bucket, key, 'here', { lease: name, leaseRevision: revision });
    return revision;
  }
  const revision = await grant(longLease);
  const shortRevision = await grant(shortLease);
  // Renewals fail while the cluster is down. A new leader gives the lease its whole TTL again.
  const connection = await connect({ servers: cluster.nats.url });
  t.teardown(() => connection.close());
  const renew = () =>
    connection.request(`kv.renew.${bucket}`, JSON.stringify({ key: shortLease.name })).catch(() => {});
  const renewTimer = setInterval(renew, renewEveryMs);
  t.teardown(() => clearInterval(renewTimer));

  return async (t, present, peer) => {
    const keys = () => collect(present.store.bucket(bucket).keys());
    t.strictSame(await keys(), [longLease.key, shortLease.key], 'the keys on both leases are there');
    const renewal = present.client.renew(bucket, shortLease.name, { ifRevision: shortRevision });
    t.equal(await outcomeOf(renewal), 'succeeded', "today's client renews a lease of the release");
    clearInterval(renewTimer);
    for (const { build, client } of new Set([peer, present])) {
      const lease = await client.lease(bucket, longLease.name);
      t.strictSame(
        [lease?.revision, lease?.grantedMs, lease?.keys.map(String)],
        [revision, longLease.ttlMs, [longLease.key]],
        `the ${build.name} client sees the lease and its key`,
      );
      t.equal(await outcomeOf(client.grant(bucket, longLease.name, longLease.ttlMs)), 'CONFLICT');
      t.equal(await outcomeOf(client.renew(bucket, longLease.name, { ifRevision: revision })), 'succeeded');
    }
    await present.client.put(bucket, '{long}/later', 'here', { lease: longLease.name, leaseRevision: revision });
    await peer.client.revoke(bucket, longLease.name, { ifRevision: revision });
    t.notMatch((await keys()).join(), '{long}', 'revoking it deletes the keys from before and after the upgrade');
    await until(
      'the lease that is no longer renewed has expired with its key',
      async () => (await keys()).length === 0,
    );
    t.equal(await outcomeOf(peer.client.renew(bucket, shortLease.name)), 'LEASE_OVER');
  };
};
