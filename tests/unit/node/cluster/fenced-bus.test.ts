/** Goal: every kind of message stays within its cluster. Method: buses of several clusters share one in-memory server. */
import test from '#ava';
import { emptyBytes, seededRandom } from '../../../../src/base/index.js';
import { FencedBus } from '../../../../src/node/cluster/fenced-bus.js';
import { StartFence } from '../../../../src/node/cluster/start-fence.js';
import type { Bus } from '../../../../src/protocol/transport/index.js';
import * as wire from '../../../../src/protocol/wire/index.js';
import { LocalBus } from '../../../support/fakes/local-bus.js';
import { VirtualClock } from '../../../support/virtual-clock.js';
import { aMap, n1, n2 } from './fake-system.js';

const mapOf = (digit: string, level = 16) =>
  aMap(1, [n1, n2], { level, lineage: { cluster: digit.repeat(16), buckets: {}, removed: [] } });

const fencedBusOf = (bus: Bus, clock: VirtualClock, map: wire.ClusterMap): FencedBus =>
  new FencedBus(bus, clock, map, new StartFence({ bus, clock, random: seededRandom(1) }));

const ofClients = [
  wire.mapSubject,
  wire.managerSubject,
  wire.adminSubject,
  wire.nodeOperationsSubject,
  wire.scanSubject,
];
const ofNodes = [
  wire.raftSubject,
  wire.raftPartSubject,
  wire.snapshotSubject,
  wire.gossipSubject,
  wire.gossipAllSubject,
  wire.mapChangeSubject,
  wire.leaderlessSubject,
  wire.readIndexSubject,
  wire.termCheckSubject,
  wire.changesSubject,
  wire.relaySubject,
  wire.consumerSubject,
];

for (const subjectOf of [...ofClients, ...ofNodes]) {
  const subject = subjectOf('test', n1, n2);
  test(`${subject} reaches only the sender's cluster`, async (t) => {
    const clock = new VirtualClock();
    const plain = new LocalBus(clock);
    const buses = Object.entries<Bus>({
      a: fencedBusOf(plain, clock, mapOf('a')),
      b: fencedBusOf(plain, clock, mapOf('b')),
      plain,
    });
    const received: string[] = [];
    for (const [name, bus] of buses)
      bus.subscribe('client', subject, ({ payload }) => received.push(`${payload}>${name}`));
    for (const [name, bus] of buses) bus.publish('client', subject, Buffer.from(name));
    await clock.advance(10);
    const fromClients = ofClients.some((one) => one === subjectOf) ? ['plain>a', 'plain>b'] : [];
    t.deepEqual(received.sort(), ['a>a', 'b>b', ...fromClients, 'plain>plain']);
  });
}

test('a snapshot transfer keeps its subject while the level rises', async (t) => {
  const clock = new VirtualClock();
  const bus = fencedBusOf(new LocalBus(clock), clock, mapOf('a', 15));
  const transfer = wire.snapshotSubject('test', n1, 't1');
  const received: string[] = [];
  bus.subscribe('snapshot', wire.snapshotSubject('test', n1, '*'), ({ subject }) => received.push(subject));
  bus.publish('snapshot', transfer, emptyBytes);
  bus.onMap(mapOf('a'));
  bus.publish('snapshot', transfer, emptyBytes);
  await clock.advance(10);
  t.deepEqual(received, [transfer, transfer]);
});

test("a peer's scoped message makes a node switch, and a client's does not", async (t) => {
  const clock = new VirtualClock();
  const plain = new LocalBus(clock);
  const bus = fencedBusOf(plain, clock, mapOf('a', 15));
  for (const [subject, route] of [
    ['_kv.test.admin.n1', '_kv.test.raft.n2'],
    ['_kv.test.raft.n1', '_kv.test.raft.n2@aaaaaaaaaaaaaaaa'],
  ] as const) {
    bus.subscribe('client', subject, () => {});
    plain.publish('client', `${subject}@aaaaaaaaaaaaaaaa`, emptyBytes);
    await clock.advance(10);
    t.is(bus.outgoingSubjectOf('_kv.test.raft.n2'), route);
  }
});
