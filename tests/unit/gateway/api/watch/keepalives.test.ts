/** Goal: a node sends a keepalive only while it holds the client's request and is still receiving messages. */
import test from '#ava';
import { nodeId } from '../../../../../src/base/index.js';
import { Keepalives } from '../../../../../src/gateway/api/watch/keepalives.js';
import { LocalBus } from '../../../../support/fakes/local-bus.js';
import { VirtualClock } from '../../../../support/virtual-clock.js';

function start() {
  const clock = new VirtualClock();
  const bus = new LocalBus(clock);
  const received: string[] = [];
  bus.subscribe('client', 'listener', ({ payload }) => void received.push(payload.toString()));
  return { clock, bus, received, beats: new Keepalives(bus, clock, nodeId('n1'), (subject) => subject !== 'own') };
}

test('one keepalive covers all requests that name a subject, for as long as there are any', async (t) => {
  const { clock, received, beats } = start();
  const held = [beats.acquire('listener'), beats.acquire('listener')];
  await clock.advance(1100);
  t.deepEqual(received.splice(0), Array(2).fill('{"node":"n1","waiting":2}'));
  held.pop()?.release();
  await clock.advance(500);
  t.deepEqual(received.splice(0), ['{"node":"n1","waiting":1}']);
  held.pop()?.release();
  await clock.advance(10_000);
  t.deepEqual(received, []);
  t.is(clock.pendingTimers, 0);
  t.throws(() => beats.acquire('own'));
});

test('a node that receives nothing sends no keepalive, even if its own messages arrive', async (t) => {
  const { clock, bus, received, beats } = start();
  beats.acquire('listener');
  await clock.advance(1100);
  const isForListener = ({ subject }: { readonly subject: string }): boolean => subject === 'listener';
  bus.filter = isForListener;
  received.length = 0;
  await clock.advance(5000);
  t.deepEqual(received, []);
  // The held-up messages all arrive at once.
  bus.filter = () => true;
  bus.delayMs = (message) => (isForListener(message) ? 1 : 2000);
  await clock.advance(5000);
  t.deepEqual(received, [], 'what is so late says nothing of now');
  bus.delayMs = () => 1;
  await clock.advance(600);
  t.is(received.length, 1);
});
