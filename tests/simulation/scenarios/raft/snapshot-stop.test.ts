/**
 * Goal: a node that stops while it receives a snapshot closes the staging file. Node.js ends a process that lets an open
 * file be garbage-collected, and a node can restart within its process.
 * Method: a simulated scenario (`scenario.ts`) that counts the open staging files.
 */
import test from '#ava';
import { setReadonly } from '../../../support/patching.js';
import { scenario } from '../scenario.js';
import { restartFarBehind, snapshotScenarioOptions } from './snapshot-scenario.js';

test(
  'a node that stops during a transfer abandons the staging file',
  scenario(snapshotScenarioOptions, async (t, s) => {
    const node = s.follower();
    const { files } = node.machine;
    let openCount = 0;
    const create: typeof files.create = async (shardId) => {
      const file = await files.create(shardId);
      openCount++;
      return { ...file, abandon: async () => void openCount-- };
    };
    setReadonly(node.machine, 'files', { ...files, create });
    await restartFarBehind(s, node);
    await s.until(() => openCount === 1, 5000, 'the transfer begins');
    await s.runFor(500);
    // `node.stop()` would end the process too.
    node.process?.run(() => void node.host?.stop());
    await s.runFor(5000);
    t.is(openCount, 0);
    node.crash(false);
  }),
);
