/** Goal: a node executes a named request at most once, also after a restart and after it has forgotten old requests. */
import test from '#ava';
import { nodeId } from '../../../../src/base/index.js';
import { AtMostOnceRequests, maxGenerationRequests } from '../../../../src/gateway/api/at-most-once-requests.js';
import { LocalBus } from '../../../support/fakes/local-bus.js';
import { VirtualClock } from '../../../support/virtual-clock.js';

function start(bus = new LocalBus(new VirtualClock())) {
  const seen: string[] = [];
  const named = new AtMostOnceRequests({
    bus,
    clock: new VirtualClock(),
    cluster: 'test',
    nodeId: nodeId('n1'),
    isReplyAllowed: (subject) => !subject.startsWith('kv.'),
    execute: () => seen.push('executed'),
    refuse: () => seen.push('refused'),
  });
  const request = { subject: 'kv.incr.b.k', payload: Buffer.from('1'), replyTo: '_INBOX.r', noResponders: false };
  const send = (once: string): void => named.receive({ ...request, headers: { 'Kv-Once': once } });
  return { bus, named, seen, send };
}

test('a restarted node drops duplicates that name its earlier process', (t) => {
  const before = start();
  const after = start(before.bus);
  for (const { send } of [before, before, after]) send(`${before.named.pass} _INBOX.a`);
  t.deepEqual([before.seen, after.seen], [['executed'], []]);
});

test('a pass expires no later than the memory of its requests', (t) => {
  const { named, seen, send } = start();
  const once = `${named.pass} _INBOX.a`;
  for (let generation = 0; generation < 3; generation++) {
    send(once);
    for (let count = 0; count < maxGenerationRequests; count++) named.markSeen(`${generation}.${count}`);
  }
  t.deepEqual(seen, ['executed']);
  send(`${named.pass} _INBOX.b`);
  t.deepEqual(seen, ['executed', 'executed']);
});

test('a malformed header and a receipt subject of the cluster are refused', (t) => {
  const { bus, named, seen, send } = start();
  for (const once of ['', named.pass, `${named.pass} kv.del.b.k`, '>/x/0 _INBOX.a']) send(once);
  t.deepEqual(seen, ['refused', 'refused', 'refused', 'refused']);
  t.deepEqual(bus.published, []);
});
