/** Goal: nothing that one node, the manager or one nats-server handles grows with the square of a large cluster. */
import test from '#ava';
import { findExcessiveGrowth } from '../../../simulation/traffic/growth.js';
import { isFullRun } from '../../../support/sampled.js';

const sizes = isFullRun ? ([48, 200] as const) : ([12, 48] as const);
const shards = 1024;
/**
 * Two timers of the manager fire only every few seconds, so they may fall into the counted second of one cluster alone. One
 * asks each node for its feature level, and the other fetches one map. A server reads and writes every message.
 */
const timers = { admin: { messages: 2 * 2 * sizes[1] }, map: { bytes: 2 * 200 * shards } };

test(`from ${sizes.join(' to ')} nodes with 1,024 shards, no count grows with the square`, async (t) => {
  t.deepEqual(await findExcessiveGrowth(sizes, { shards, rate: 30 }, timers), []);
});
