/**
 * Goal: when every node is slow, as on an overloaded machine, a request completes as soon as its quorum responds, not
 * after all nodes were tried.
 * Method: a simulated network with high latency.
 */
import test from '#ava';
import { OperationKind as K } from '../../../../src/protocol/wire/index.js';
import { scenario } from '../scenario.js';
import { sendTo, untilReplicasConverge } from './leaderless-scenario.js';

const rounds = 30;
const hopMs = 500;
/** One round trip. */
const maxMs = 2 * hopMs;

test(
  'writes and reads take one round trip, however slow it is',
  scenario({ isLeaderless: true, nodes: 5, replicas: 3, timeoutMs: 20_000 }, async (t, s) => {
    for (const node of s.nodes) await sendTo(s, node, { bucket: 'siblings', key: 'k', kind: K.Put, value: 'first' });
    await untilReplicasConverge(s);
    const took: number[] = [];
    s.network.faults.jitterMs = hopMs;
    for (let round = 0; round < rounds; round++) {
      const node = s.nodes[round % s.nodes.length] as (typeof s.nodes)[number];
      const startMs = s.world.nowMs;
      const asked = { bucket: 'siblings', key: `k${round}` } as const;
      await sendTo(s, node, round % 2 === 0 ? { ...asked, kind: K.Put, value: 'v' } : { ...asked, kind: K.Get });
      took.push(Math.round(s.world.nowMs - startMs));
      await s.runFor(300);
    }
    s.network.faults.jitterMs = 0;
    t.true(Math.max(...took) <= maxMs, took.join(' '));
  }),
);
