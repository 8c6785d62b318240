/**
 * Goal: large values and bulk calls get through 2 Mbit/s in both directions, and are sent once.
 * Method: a bus whose messages and round trips queue in each direction, on the virtual clock.
 */
import test from '#ava';
import { pause, seededRandom } from '../../../../src/base/index.js';
import { connectClient } from '../../../../src/client/direct/index.js';
import { initHash } from '../../../../src/protocol/ring/index.js';
import { TrafficMeter } from '../../../../src/protocol/transport/lanes/traffic-meter.js';
import { FakeCluster, refusal } from '../../../support/fakes/fake-cluster.js';
import { FakeLeaderless } from '../../../support/fakes/fake-leaderless.js';
import { LocalBus } from '../../../support/fakes/local-bus.js';
import { VirtualClock } from '../../../support/virtual-clock.js';

const bytesPerMs = 250;

async function begin() {
  await initHash();
  const clock = new VirtualClock();
  const [up, down] = [
    { bytes: 0, freeMs: 0 },
    { bytes: 0, freeMs: 0 },
  ];
  const carry = (direction: typeof up, bytes: number): number => {
    direction.bytes += bytes;
    direction.freeMs = Math.max(direction.freeMs, clock.nowMs()) + bytes / bytesPerMs;
    return direction.freeMs - clock.nowMs() + 1;
  };
  const flush = async (): Promise<void> => {
    await pause(clock, carry(up, 6));
    await pause(clock, carry(down, 6));
  };
  const meter = new TrafficMeter(flush);
  const bus = Object.assign(new LocalBus(clock), { flush, traffic: () => meter });
  bus.delayMs = ({ subject, payload }) => {
    const isResponse = subject.startsWith('_INBOX');
    const delayMs = carry(isResponse ? down : up, payload.length);
    if (isResponse) clock.after(delayMs, () => meter.onReceived(payload.length));
    else meter.onSent(payload.length);
    return delayMs;
  };
  const cluster = new FakeCluster(bus);
  const client = await clock.until(connectClient(bus, { cluster: 'test', clock, random: seededRandom(1) }));
  return { clock, cluster, client, up, down };
}

test('a large value crosses the link once in each direction', async (t) => {
  const { clock, client, up, down } = await begin();
  const value = Buffer.alloc(900_000);
  await clock.until(client.put('default', 'k', value));
  t.is((await clock.until(client.get('default', 'k')))?.value.length, value.length);
  t.true(Math.max(up.bytes, down.bytes) < 1.1 * value.length, `${up.bytes} up, ${down.bytes} down`);
  await clock.until(client.get('default', 'k', { consistency: 'one' }));
  t.true(down.bytes < 3.1 * value.length, 'at most one hedged request');
});

test('bulk calls that take several timeouts get through', async (t) => {
  const { clock, client, up, down } = await begin();
  const keys = Array.from({ length: 1500 }, (_, at) => `k${at}`);
  const value = Buffer.alloc(2000);
  const written = await clock.until(
    client.putMany(
      'default',
      keys.map((key) => [key, value]),
    ),
  );
  const read = await clock.until(client.getMany('default', keys));
  t.is([...written, ...read].filter(({ ok }) => !ok).length, 0);
  t.true(Math.max(up.bytes, down.bytes) < 1.1 * keys.length * value.length, `${up.bytes} up, ${down.bytes} down`);
});

test('the deadline that a leaderless write carries allows for the uplink once that is known to be slow', async (t) => {
  const { clock, cluster, client, up } = await begin();
  new FakeLeaderless(cluster);
  const { script } = cluster;
  cluster.script = (operation, node) => {
    const isLate = clock.wallMs() > (cluster.batches.at(-1)?.batch.notAfterMs ?? 0);
    return isLate ? refusal(operation.requestId, 'BUSY') : script(operation, node);
  };
  const value = Buffer.alloc(300_000);
  for (const key of ['a', 'b']) await clock.until(client.put('newest', key, value));
  t.is(Math.round(up.bytes / value.length), 3);
});

test('a request that has left and got no response is resent', async (t) => {
  const { clock, cluster, client } = await begin();
  let copies = 0;
  cluster.script = () => (copies++ === 0 ? 'lost' : undefined);
  await clock.until(client.put('default', 'k', Buffer.alloc(100_000)));
  t.is(cluster.appliedWrites.length, 1);
});
