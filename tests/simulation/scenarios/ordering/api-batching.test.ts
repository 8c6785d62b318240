/**
 * Goal: an application's calls go on sharing messages, although their results return from many leaders at different times.
 * Method: callers in a closed loop on six simulated nodes at different distances. The client's messages are counted.
 */
import test from '#ava';
import type { KeyClient } from '../../../../src/client/core/index.js';
import { type ClusterScenario, clusterScenario } from '../cluster-scenario.js';
import { connectApplication } from '../transactions/transaction-fixture.js';

const sixNodes = { founders: 6, shards: 12, seeds: [1] };

async function start(s: ClusterScenario, msPerNode = 1.5) {
  await s.start();
  const client = await connectApplication(s);
  const distanceOf = (name: string): number => msPerNode * Number(name.slice(1));
  s.network.distanceMs = (from, to) => (from === to || [from, to].includes('application') ? 0 : distanceOf(to) || 0);
  const sentAtMs: number[] = [];
  s.network.intercept = ({ from, message }) => {
    if (from === 'application' && /^kv\.(put|batch)\./.test(message.subject)) sentAtMs.push(s.world.nowMs);
    return true;
  };
  return { client, sentAtMs };
}

function putInLoops(client: KeyClient, callers: number, rounds: number): Promise<unknown> {
  const loop = async (_: unknown, caller: number): Promise<void> => {
    for (let round = 0; round < rounds; round++) await client.put('default', `${caller} ${round}`, '');
  };
  return Promise.all(Array.from({ length: callers }, loop));
}

for (const [callers, msPerNode, maxMessagesPerPut] of [
  [128, 1.5, 0.1],
  [128, 6, 0.05],
  [32, 1.5, 0.3],
] as const) {
  test.serial(
    `the puts of ${callers} callers share messages, with up to ${6 * msPerNode} ms to a leader`,
    clusterScenario(sixNodes, async (t, s) => {
      const { client, sentAtMs } = await start(s, msPerNode);
      await s.wait(putInLoops(client, 32, 2));
      sentAtMs.length = 0;
      await s.wait(putInLoops(client, callers, 20));
      const messagesPerPut = sentAtMs.length / (20 * callers);
      t.true(messagesPerPut < maxMessagesPerPut, `${messagesPerPut} messages for a put`);
    }),
  );
}

test.serial(
  'a lone put after a burst is sent at once',
  clusterScenario(sixNodes, async (t, s) => {
    const { client, sentAtMs } = await start(s);
    await s.wait(putInLoops(client, 32, 4));
    await s.runFor(1);
    const calledMs = s.world.nowMs;
    await s.wait(client.put('default', 'lone', ''));
    t.true((sentAtMs.at(-1) as number) - calledMs < 0.5);
  }),
);

test.serial(
  'a put with a short timeout does not wait for the next batch',
  clusterScenario(sixNodes, async (t, s) => {
    const { client } = await start(s, 6);
    const load = putInLoops(client, 128, 20);
    await s.runFor(200);
    const waitsMs: number[] = [];
    let calledMs = 0;
    s.network.intercept = ({ from, message }) => {
      if (from === 'application' && message.payload.includes('hurried')) waitsMs.push(s.world.nowMs - calledMs);
      return true;
    };
    for (let round = 0; round < 5; round++) {
      calledMs = s.world.nowMs;
      await s.wait(client.put('default', 'key', 'hurried', { timeoutMs: 190 }));
    }
    await s.wait(load);
    t.deepEqual(waitsMs.map(Math.floor), [0, 0, 0, 0, 0]);
  }),
);

test.serial(
  'no put of eight callers waits for another',
  clusterScenario(sixNodes, async (t, s) => {
    const { client, sentAtMs } = await start(s, 6);
    await s.wait(putInLoops(client, 128, 4));
    const waitsMs: number[] = [];
    const loop = async (_: unknown, caller: number): Promise<void> => {
      for (let round = 0; round < 20; round++) {
        const [calledMs, sentCount] = [s.world.nowMs, sentAtMs.length];
        await client.put('default', `${caller} ${round}`, '');
        waitsMs.push(Math.floor((sentAtMs[sentCount] as number) - calledMs));
      }
    };
    await s.wait(Promise.all(Array.from({ length: 8 }, loop)));
    t.deepEqual(new Set(waitsMs), new Set([0]));
  }),
);
