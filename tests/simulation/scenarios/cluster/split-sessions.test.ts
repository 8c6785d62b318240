/** Goal: a write to the new half of a shard succeeds although its client keeps writing to the old half during the split. */

import test from '#ava';
import { SplitProposer } from '../../../../src/node/multiraft/maintenance/split-proposer.js';
import { ringHash } from '../../../../src/protocol/ring/index.js';
import { undoable } from '../../../support/patching.js';
import { clusterScenario } from '../cluster-scenario.js';

const at = 2 ** 31;
const keyIn = (isUpper: boolean): string =>
  [...'abcdefgh'].find((key) => ringHash(Buffer.from(key)) >= at === isUpper) as string;

test(
  'the session that a new half inherits has not acknowledged the writes that wait for it',
  clusterScenario({ shards: 1, seeds: [1] }, async (t, s) => {
    await s.start();
    const resume = undoable([SplitProposer], () => {
      SplitProposer.prototype['commandsFor'] = () => [];
    });
    await s.manage({ op: 'split', shard: 1, at });
    await s.runFor(100);
    t.is((await s.wait(s.client.raw.map())).map.shards.length, 2);
    const waiting = s.client.put(keyIn(true), 'upper');
    await s.runFor(1);
    await s.put(keyIn(false), 'lower');
    resume();
    await t.notThrowsAsync(s.wait(waiting));
  }),
);
