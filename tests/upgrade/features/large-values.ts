/** Values of 1 MiB, the maximum, are read and replaced, in a Raft bucket and in a leaderless one. */
import { randomBytes } from 'node:crypto';
import { createBucket, type FeatureScenario } from './feature.js';

/** The setting of nats-server that such values need in a leaderless bucket. */
export const largePayloadConfig = 'max_payload: 5MB';

export const mebibyteBuckets = ['mebibytes', 'leaderless-mebibytes'] as const;

export const largeValues: FeatureScenario = async (_t, { cluster, released }) => {
  const writeQuorum = cluster.nodeIds.length;
  const [oldValue, newValue] = [randomBytes(1 << 20), randomBytes(1 << 20)];
  await createBucket(released, mebibyteBuckets[0]);
  await createBucket(released, mebibyteBuckets[1], { mode: 'leaderless', merge: 'newest', writeQuorum });
  for (const bucket of mebibyteBuckets) await released.client.put(bucket, 'image', oldValue);

  return async (t, present, peer) => {
    for (const bucket of mebibyteBuckets) {
      t.ok((await present.client.get(bucket, 'image'))?.value.equals(oldValue), `today's client reads it in ${bucket}`);
      await present.client.put(bucket, 'image', newValue);
      t.ok((await peer.client.get(bucket, 'image'))?.value.equals(newValue), 'a new one is read');
    }
  };
};
