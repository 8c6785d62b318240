/** Goal: a node handles only the messages of clients and of confirmed starts. Method: the buses of two nodes share one in-memory server. */
import test from '#ava';
import { seededRandom } from '../../../../src/base/index.js';
import { FencedBus } from '../../../../src/node/cluster/fenced-bus.js';
import { StartFence } from '../../../../src/node/cluster/start-fence.js';
import { adminSubject, scopedSubject } from '../../../../src/protocol/wire/index.js';
import { LocalBus } from '../../../support/fakes/local-bus.js';
import { VirtualClock } from '../../../support/virtual-clock.js';
import { aMap, n1, n2 } from './fake-system.js';

const clusterId = 'a'.repeat(16);
const subject = adminSubject('test', n1);

function fixture(inboxPrefix = '') {
  const clock = new VirtualClock();
  const plain = new LocalBus(clock);
  const random = seededRandom(1);
  const start = () => {
    const map = aMap(1, [n1, n2], { level: 18, lineage: { cluster: clusterId, buckets: {}, removed: [] } });
    const fence = new StartFence({ bus: { newInbox: () => inboxPrefix + plain.newInbox() }, clock, random });
    return { fence, bus: new FencedBus(plain, clock, map, fence) };
  };
  const [receiver, sender] = [start(), start()];
  const received: [string, string | undefined][] = [];
  const subscription = receiver.bus.subscribe('client', subject, ({ payload, replyTo }) =>
    received.push([payload.toString().trim(), replyTo]),
  );
  const send = (text: string, replyTo?: string): Promise<void> => {
    sender.bus.publish('client', subject, Buffer.from(text), replyTo === undefined ? undefined : { replyTo });
    return clock.advance(10);
  };
  const confirm = (startId = sender.fence.own): void => receiver.fence.confirm(n2, startId);
  return { clock, plain, sender, received, subscription, send, confirm };
}

test('messages wait until their own start is confirmed, and keep their order and their reply subjects', async (t) => {
  const { sender, received, send, confirm } = fixture();
  const inbox = `${sender.bus.newInbox()}.7`;
  await send('first');
  await send('second', inbox);
  confirm(sender.fence.own + 1);
  t.deepEqual(received, []);
  confirm();
  await send('third');
  t.deepEqual(received, [
    ['first', undefined],
    ['second', inbox],
    ['third', undefined],
  ]);
});

test('a held message is dropped after 5 s, or with its subscription', async (t) => {
  const late = fixture();
  await late.send('old');
  await late.clock.advance(5000);
  await late.send('new');
  late.confirm();
  t.deepEqual(late.received, [['new', undefined]]);

  const ended = fixture();
  await ended.send('held');
  ended.subscription.unsubscribe();
  ended.confirm();
  t.deepEqual(ended.received, []);
});

test('beyond 8 MiB, the oldest held messages are dropped', async (t) => {
  const { received, send, confirm } = fixture();
  for (let number = 1; number <= 200; number++) await send(String(number).padEnd(63 * 1024));
  confirm();
  t.deepEqual([received.length, received[0]?.[0], received.at(-1)?.[0]], [128, '73', '200']);
});

test("a client's request passes, even if its inbox resembles that of a node", async (t) => {
  const { clock, plain, received } = fixture();
  const replyTo = '_INBOX_kvService.None';
  plain.publish('client', scopedSubject(subject, clusterId), Buffer.from('request'), { replyTo });
  await clock.advance(10);
  t.deepEqual(received, [['request', replyTo]]);
});

test('neither an inbox prefix nor the name of a node is mistaken for a mark of the fence', async (t) => {
  const { sender, received, send, confirm } = fixture('_INBOX_kvStore.');
  const inbox = `${sender.bus.newInbox()}.none`;
  await send('request', inbox);
  t.deepEqual(received, []);
  confirm();
  t.deepEqual(received, [['request', inbox]]);
});
