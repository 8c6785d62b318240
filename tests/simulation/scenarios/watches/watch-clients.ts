/** Real watchers, for scenarios about watches under partitions. */
import { emptyBytes } from '../../../../src/base/index.js';
import { WatchClient, type WatchedKeyRange } from '../../../../src/client/api/index.js';
import { Bucket } from '../../../../src/client/sdk/bucket.js';
import { text } from '../../../../src/client/sdk/codecs.js';
import type { Replica } from '../../../../src/client/sdk/replica.js';
import { SimProcess } from '../../world/sim-process.js';
import type { Scenario } from '../scenario.js';
import { scenarioBucket } from '../scenario-client.js';

export const wholeBucketWatch: WatchedKeyRange = { bucket: scenarioBucket, prefix: emptyBytes, isExact: false };

/** A client that is connected to the named NATS server, so it shares the partitions of that server's node. */
export function programAt(s: Scenario, server: string, bucketName = scenarioBucket) {
  const process = new SimProcess(`program at ${server}`, s.world, { rate: 1, wallOffsetMs: 0 });
  const bus = s.network.connect(server, process);
  const keyClient = s.client.raw;
  const watcher = new WatchClient({
    bus,
    clock: process.clock,
    random: s.world.fork(),
    prefix: async () => 'kv',
    keyClient,
  });
  const bucket = new Bucket(bucketName, { keyClient, watcher, timeoutMs: 5000, valueCodec: text, keyCodec: text });
  const replicas = (count: number, prefix = ''): Replica<string>[] =>
    Array.from({ length: count }, () => bucket.replica({ prefix }));
  return { bus, bucket, watcher, replicas };
}
