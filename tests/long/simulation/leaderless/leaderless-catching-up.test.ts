/**
 * Goal: the cost of catching up a leaderless replica depends on what it missed, not on the total data.
 * Method: one simulated node is away while the others take writes, and the bytes between replicas are counted. `KEYS`
 * is the number of keys that they have in common.
 */
import test from '#ava';
import type { Operation } from '../../../../src/protocol/wire/index.js';
import { LeaderlessBench } from '../../../simulation/scenarios/leaderless/leaderless-bench.js';
import type { SimNode } from '../../../simulation/world/sim-node.js';

const common = Number(process.env.KEYS ?? 20_000);
const together = 500;
const valueBytes = 256;

const keyOf = (at: number): Buffer => Buffer.from(`key-${String(at).padStart(9, '0')}`);

async function putAll(bench: LeaderlessBench, node: SimNode, from: number, to: number, fill: number): Promise<void> {
  for (let at = from; at < to; at += together) {
    const operations: Partial<Operation>[] = [];
    for (let key = at; key < Math.min(to, at + together); key++) {
      operations.push({ key: keyOf(key), value: Buffer.alloc(valueBytes, fill) });
    }
    for (const { code, message } of await bench.execute(node, operations)) if (code !== 0) throw new Error(message);
  }
}

const sum = (bench: LeaderlessBench, name: string): number =>
  bench.nodes.reduce((all, node) => all + bench.counter(node, name), 0);

async function untilEqual(bench: LeaderlessBench): Promise<void> {
  await bench.until(() => bench.hasConverged, 600_000);
}

test(`${common} keys in common, ten differ: anti-entropy takes less than 100 KB`, async (t) => {
  const bench = await LeaderlessBench.start({ cacheBytes: 1_000_000_000 });
  const [one, , away] = bench.nodes as [SimNode, SimNode, SimNode];
  await putAll(bench, one, 0, common, 1);
  await untilEqual(bench);
  await bench.runFor(5000);
  bench.isolate(away);
  await putAll(bench, one, 5, 15, 2);
  await bench.runFor(10_000);
  const before = sum(bench, 'copyBytesSent');
  bench.network.healAllLinks();
  await untilEqual(bench);
  const bytes = sum(bench, 'copyBytesSent') - before;
  t.log(`${bytes} bytes`);
  t.true(bytes < 100_000);
});

test('a node that was away for an hour of writes gets little more than what differs', async (t) => {
  const bench = await LeaderlessBench.start({ cacheBytes: 100_000_000 });
  const [one, two, away] = bench.nodes as [SimNode, SimNode, SimNode];
  await putAll(bench, one, 0, 2000, 1);
  await untilEqual(bench);
  away.crash(false);
  const minutes = 60;
  const keysAMinute = 100;
  for (let minute = 0; minute < minutes; minute++) {
    const writer = minute % 2 === 0 ? one : two;
    // Half of them are written again and again.
    await putAll(bench, writer, minute * keysAMinute, (minute + 1) * keysAMinute, 2);
    await putAll(bench, writer, 0, keysAMinute, 3 + minute);
    await bench.runFor(60_000);
  }
  away.start();
  await bench.until(() => away.isServing, 60_000);
  const before = bench.counter(away, 'copyBytesReceived');
  await untilEqual(bench);
  const received = bench.counter(away, 'copyBytesReceived') - before;
  const differing = minutes * keysAMinute * (valueBytes + keyOf(0).length);
  t.log(`${received} bytes for ${differing} that differ: ${(received / differing).toFixed(2)}`);
  t.true(received <= 1.5 * differing);
  t.is(bench.counter(away, 'copiesFilled'), 0, 'it was told what it had missed');
});
