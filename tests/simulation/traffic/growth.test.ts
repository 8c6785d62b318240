/**
 * Goal: nothing that one node, the manager or one nats-server handles grows with the square of the cluster.
 * Method: two small simulated clusters. `tests/long` compares large ones, in more situations.
 */
import test from '#ava';
import { excessiveGrowthOf, findExcessiveGrowth, type SizedTraffic } from './growth.js';

test('from 6 to 18 nodes, no count grows with the square when idle, or through a restart or a partition', async (t) => {
  t.deepEqual(await findExcessiveGrowth([6, 18], { shards: 6, rate: 1, only: ['restart', 'partition'] }), []);
});

test('a message from every node that lists every node is found', (t) => {
  const trafficOf = (nodes: number): SizedTraffic => {
    const peaks = { gossip: { messages: 100 * nodes, bytes: 1000 * nodes * nodes } };
    return { nodes, traffic: { idle: { node: {}, manager: {}, server: peaks } } };
  };
  t.deepEqual(excessiveGrowthOf(trafficOf(6), trafficOf(18), 6), [
    "idle: the server's bytes (gossip) grow from 36000 to 324000",
  ]);
});
