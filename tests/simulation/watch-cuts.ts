/** Real watchers and the NATS API of every node, for scenarios about watches under partitions. */
import { emptyBytes } from '../../src/base/index.js';
import { type Watched, Watcher } from '../../src/client/api/index.js';
import { connectClient } from '../../src/client/direct/index.js';
import { Bucket } from '../../src/client/sdk/bucket.js';
import { text } from '../../src/client/sdk/codecs.js';
import type { Replica } from '../../src/client/sdk/replica.js';
import { startService } from '../../src/node/api/index.js';
import { Watches } from '../../src/node/watch/index.js';
import { Life } from './life.js';
import type { Scenario } from './scenario.js';
import { scenarioBucket } from './scenario-client.js';
import type { SimNode } from './sim-node.js';

const identities = { cluster: '00000000000000c1', buckets: { 1: '00000000000000b1' }, removed: [] };

/** Starts the API of a running node, as `serve.ts` does. */
export async function serve(s: Pick<Scenario, 'wait' | 'world'>, { id, life, endpoint: bus, host }: SimNode) {
  if (life === undefined || bus === undefined || host === undefined) throw new Error(`${id} is not running`);
  const named = { cluster: 'sim', clock: life.clock };
  const client = await s.wait(connectClient(bus, { ...named, random: s.world.fork(), door: host.door }));
  // Only a manager assigns identities. Without them a scenario of bare hosts would have the tokens of release 0.2.
  const { homes } = host;
  const current = { get: () => ({ lineage: identities, ...homes.current }) };
  const map: typeof homes = Object.create(homes, { current });
  const parts = { own: host.changes, map, copies: host.watchedCopies };
  const watches = new Watches({ ...named, ...parts, bus, client, nodeId: id });
  host.onBuckets = () => watches.onMap();
  startService(bus, client, { ...named, prefix: 'kv', version: '0', nodeId: id, watches });
  return client;
}

export const everything: Watched = { bucket: scenarioBucket, prefix: emptyBytes, isExact: false };

/** A client that is connected to the named NATS server, so it shares the partitions of that server's node. */
export function programAt(s: Scenario, server: string, bucketName = scenarioBucket) {
  const life = new Life(`program at ${server}`, s.world, { rate: 1, wallOffsetMs: 0 });
  const bus = s.network.connect(server, life);
  const keys = s.client.raw;
  const watcher = new Watcher({ bus, clock: life.clock, random: s.world.fork(), prefix: async () => 'kv', keys });
  const bucket = new Bucket(bucketName, { keys, watcher, timeoutMs: 5000, valueCodec: text, keyCodec: text });
  const replicas = (count: number, prefix = ''): Replica<string>[] =>
    Array.from({ length: count }, () => bucket.replica({ prefix }));
  return { bus, bucket, watcher, replicas };
}
