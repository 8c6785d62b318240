/** Goal: a node's subscriptions stay within `max_subscriptions`, and leave room for others. Method: a real nats-server. */
import test from '#ava';
import { type Clock, emptyBytes, newestFeatureLevel, nodeId, systemClock } from '../../src/base/index.js';
import { NodeReception } from '../../src/gateway/reception/index.js';
import { encodePresence } from '../../src/gateway/reception/presence.js';
import { connectWire } from '../../src/protocol/transport/index.js';
import { type ClusterMap, receptionSubject } from '../../src/protocol/wire/index.js';
import { startNatsServer } from '../support/nats/nats-server.js';
import { silentLogger } from '../support/silent-logger.js';
import { until } from '../support/until.js';

const [own, frozen] = [nodeId('n1'), nodeId('n2')];
const map = { level: newestFeatureLevel, nodes: [{ id: own }, { id: frozen }], buckets: [], settings: {} };
const fastClock: Clock = { ...systemClock, after: (delayMs, action) => systemClock.after(delayMs / 100, action) };

test('a node outvotes a silent one with the weight that the limit allows', async (t) => {
  const server = await startNatsServer('max_subscriptions: 350');
  t.teardown(() => server.stop());
  const bus = await connectWire({ servers: [server.url], name: 'test', connectTimeoutMs: 60_000 }, ['client']);
  t.teardown(() => bus.close());
  let errors = 0;
  bus.onError(() => errors++);
  const reception = new NodeReception({
    bus,
    leaf: undefined,
    clock: fastClock,
    logger: silentLogger,
    cluster: 'test',
    nodeId: own,
    map: () => map as unknown as ClusterMap,
    hasRecentContact: () => true,
    leaderOf: () => own,
    hasStrays: () => false,
  });
  const subjects = Array.from({ length: 10 }, (_, at) => `kv.verb${at}`);
  const received: string[] = [];
  for (const subject of subjects) reception.subscribe('receiver', subject, 'kv', () => received.push(subject));
  reception.start();
  t.teardown(() => reception.handOver());

  bus.subscribe('client', receptionSubject('test', frozen, 'c'), () => {});
  const from = { node: frozen, connection: 'c', version: 1, role: 'member', weight: 1, subjects: 0 } as const;
  for (const payload of [Buffer.from('null'), Buffer.from('{"from":{}}'), encodePresence({ from })])
    bus.publish('client', receptionSubject('test', own), payload);
  // A weight of 32 would fit, but without the reserve.
  await until('the weight has fallen twice', () => reception.outvotingWeight === 16);
  bus.subscribe('client', 'later', () => received.push('later'));
  for (const subject of [...subjects, 'later']) bus.publish('client', subject, emptyBytes);
  await bus.flush('client');
  await bus.flush('client');
  t.deepEqual(received, [...subjects, 'later']);
  t.deepEqual([errors, reception.outvotingWeight], [2, 16]);
});
