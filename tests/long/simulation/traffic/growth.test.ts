/** Goal: nothing that one node, the manager or one nats-server handles grows with the square of a large cluster. */
import test from '#ava';
import { findExcessiveGrowth } from '../../../simulation/traffic/growth.js';
import { isFullRun } from '../../../support/sampled.js';

const sizes = isFullRun ? ([48, 200] as const) : ([12, 48] as const);

test(`from ${sizes.join(' to ')} nodes with 1,024 shards, no count grows with the square`, async (t) => {
  t.deepEqual(await findExcessiveGrowth(sizes, { shards: 1024, rate: 30 }), []);
});
