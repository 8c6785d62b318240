/**
 * Goal: a node stops cleanly while a leaderless write waits behind a read.
 * Method: the node's lookup returns only after its log has closed.
 */
import test from '#ava';
import { assert, bucketId, shardId } from '../../../../src/base/index.js';
import { setReadonly } from '../../../support/patching.js';
import { clusterScenario } from '../cluster-scenario.js';

test(
  'a lookup that returns after the node has stopped writes nothing',
  clusterScenario({ shards: 1, seeds: [1] }, async (t, s) => {
    await s.start();
    await s.manage({ op: 'createBucket', name: 'carts', mode: 'leaderless' });
    await s.untilSettled('the bucket is there');
    await s.runFor(1500);
    const node = s.node('n1');
    const [leaderlessStore, wal] = [node.leaderlessStore, node['wal']];
    assert(leaderlessStore !== undefined && wal !== undefined, 'the node runs');
    const heldLookups: (() => void)[] = [];
    const { getMany } = leaderlessStore;
    setReadonly(leaderlessStore, 'getMany', (keys, nowMs, callback) =>
      getMany(keys, nowMs, (...result) => heldLookups.push(() => callback(...result))),
    );
    const replica = node.host?.['leaderless']?.localReplicas.get(shardId(1));
    node.process?.run(() => replica?.readObject({ bucketId: bucketId(2), key: Buffer.from('other') }, () => {}));
    await s.wait(s.client.raw.put('carts', 'key', 'value'));
    await s.until(() => replica?.['tasks']['queuedTasks'].length === 1, 10_000, 'the write waits behind the read');

    const close = wal.close.bind(wal);
    setReadonly(wal, 'close', async () => {
      await close();
      t.notThrows(() => heldLookups.shift()?.());
    });
    await s.wait(node.stop());
    t.is(heldLookups.length, 0);
  }),
);
