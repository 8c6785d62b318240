/** Goal: a node that stops on a full disk leaves no store running. Method: a node in this process, whose stores fail their last sync. */
import t from '#tap';
import { RingraftError } from '../../../src/base/index.js';
import { KeyStore } from '../../../src/storage/state-machine/key-store.js';
import { readyCluster } from '../../support/cluster.js';
import { undoable } from '../../support/patching.js';

t.test('the Raft store is closed although the leaderless store cannot sync', async (t) => {
  const cluster = await readyCluster(t, { nodes: 1, shards: 1, inProcess: true });
  const closedStores: string[] = [];
  const { close } = KeyStore.prototype;
  const undo = undoable([KeyStore], () => {
    KeyStore.prototype.close = async function () {
      await close.call(this);
      closedStores.push(this.constructor.name);
      throw new RingraftError('DISK_FULL', 'the disk is full');
    };
  });
  t.teardown(undo);
  t.equal(await cluster.signal('n1', 'SIGTERM'), 0);
  t.same(closedStores, ['LeaderlessStore', 'StateMachine']);
});
