/** Goal: a page of a leaderless scan fits into a message, although its values may be larger than their stored form. */
import test from '#ava';
import { connectClient } from '../../../../src/client/direct/index.js';
import { clusterScenario } from '../cluster-scenario.js';

test(
  'a scan of maps with the expiry times of their fields takes as many pages as it needs',
  clusterScenario({ shards: 2, seeds: [1] }, async (t, s) => {
    await s.start();
    await s.manage({ op: 'createBucket', name: 'maps', mode: 'leaderless', merge: 'map' });
    const { process } = s.client;
    const bus = s.cluster.network.connect('c1', process);
    const client = await s.wait(connectClient(bus, { cluster: 'sim', clock: process.clock, random: s.world.fork() }));
    const keys = Array.from({ length: 40 }, (_, at) => `k${10 + at}`);
    for (const key of keys)
      for (const [at, letter] of ['a', 'b'].entries())
        await s.wait(client.put('maps', key, 'x', { field: letter.repeat(1000), ttlMs: 60_000 * (at + 1) }));
    await s.runFor(1000);
    const scan = async (): Promise<string[]> => {
      const found: string[] = [];
      for await (const { key } of client.scan('maps', { withExpiry: true })) found.push(String(key));
      return found;
    };
    t.deepEqual(await s.wait(scan()), keys);
  }),
);
