/**
 * Goal: a direct client that outlives a rollback, and then a new cluster of the same name, writes the bucket that it names.
 * Method: a real node, whose data directory is put back and then removed; each time another bucket gets the id that the client knows.
 */
import { cpSync, rmSync } from 'node:fs';
import t from '#tap';
import { readyCluster } from '../../support/cluster.js';
import { hangGuardMs } from '../../support/hang-guard.js';

t.test('a client outlives the history of its cluster', async (t) => {
  const cluster = await readyCluster(t, { nodes: 1, shards: 2, inProcess: true });
  const data = cluster.dataDirectoryOf('n1');
  const image = `${data}.image`;
  const restart = async (meanwhile: () => void, buckets: readonly string[]): Promise<void> => {
    await cluster.signal('n1', 'SIGTERM');
    meanwhile();
    cluster.startNode('n1');
    await cluster.untilLed();
    for (const name of buckets) await cluster.output('bucket', 'create', name);
  };
  const wipe = (): void => rmSync(data, { recursive: true });
  const rollBack = (): void => {
    wipe();
    cpSync(image, data, { recursive: true });
  };

  await restart(() => cpSync(data, image, { recursive: true }), ['orders', 'x', 'y', 'z']);
  const client = await cluster.client(hangGuardMs);
  await client.put('orders', 'first', 'v');
  const disasters = [
    ['rolled back', rollBack, ['users', 'orders']],
    ['founded anew', wipe, ['x', 'users', 'orders']],
  ] as const;
  for (const [what, disaster, buckets] of disasters) {
    const { id } = await client.bucketNamed('orders');
    await restart(disaster, buckets);
    const witness = await cluster.client();
    t.equal((await witness.bucketNamed('users')).id, id, `${what}: another bucket has the id`);
    await client.put('orders', what, 'v');
    t.equal(String((await witness.get('orders', what))?.value), 'v', `${what}: the write is in its bucket`);
    t.equal(await witness.count('users'), 0, `${what}: the other bucket is untouched`);
    t.equal(await client.count('orders'), 1, `${what}: the client reads the present history`);
  }
});
