/**
 * Goal: a client without permission to publish a request or to receive its response fails at once, not at the timeout.
 * Method: messages are dropped and refused as NATS does it, on a virtual clock.
 */
import test from '#ava';
import { emptyBytes } from '../../../../src/base/index.js';
import { connectClient } from '../../../../src/client/direct/index.js';
import { initHash } from '../../../../src/protocol/ring/index.js';
import { Inbox } from '../../../../src/protocol/transport/inbox.js';
import { managerSubject } from '../../../../src/protocol/wire/index.js';
import { rejectionOf, startFixture } from '../../../support/fakes/client-fixture.js';
import { LocalBus } from '../../../support/fakes/local-bus.js';
import { VirtualClock } from '../../../support/virtual-clock.js';

test.before(initHash);

const hangTimeoutMs = 60_000;

function anInbox() {
  const clock = new VirtualClock();
  const bus = new LocalBus(clock);
  bus.filter = () => false;
  return { clock, bus, inbox: new Inbox(bus, clock) };
}

test('a request to a forbidden subject fails with DENIED, and other requests keep waiting', async (t) => {
  const { clock, bus, inbox } = anInbox();
  const refused = [
    inbox.request('secret', emptyBytes, hangTimeoutMs),
    inbox.request('secret', emptyBytes, hangTimeoutMs),
  ];
  const other = inbox.request('public', emptyBytes, hangTimeoutMs);
  bus.denySubject('secret');
  for (const request of refused) t.like(await rejectionOf(clock, request), { code: 'DENIED', happened: 'no' });
  t.true(clock.nowMs() < hangTimeoutMs);
  t.like(await rejectionOf(clock, other), { code: 'TIMEOUT' });
  t.like(await rejectionOf(clock, inbox.request('secret', emptyBytes, 1)), { code: 'TIMEOUT' }, 'asked anew');
});

test('a login that may not reach the manager believes the nodes that a bucket is missing', async (t) => {
  const { clock, bus, client } = await startFixture();
  let attempts = 0;
  bus.filter = ({ subject }) => {
    if (subject !== managerSubject('test')) return true;
    attempts++;
    clock.after(1, () => bus.denySubject(subject));
    return false;
  };
  t.like(await rejectionOf(clock, client.get('none', 'k')), { code: 'NOT_FOUND' });
  t.is(attempts, 1);
});

test('every request fails while the inbox subscription is forbidden', async (t) => {
  const { clock, bus, inbox } = anInbox();
  const before = inbox.request('public', emptyBytes, hangTimeoutMs);
  bus.denySubject(`${inbox.subjectOf('*')}`);
  t.like(await rejectionOf(clock, before), { code: 'DENIED' });
  t.like(await rejectionOf(clock, inbox.request('public', emptyBytes, hangTimeoutMs)), { code: 'DENIED' });
  t.true(clock.nowMs() < hangTimeoutMs);
  bus.permitSubject(`${inbox.subjectOf('*')}`);
  t.like(await rejectionOf(clock, inbox.request('public', emptyBytes, 1)), { code: 'TIMEOUT' }, 'asked again');
});

test('an application user of the direct client learns on connecting that it is for administrators', async (t) => {
  const clock = new VirtualClock();
  const bus = new LocalBus(clock);
  bus.filter = ({ subject }) => {
    clock.after(1, () => bus.denySubject(subject));
    return false;
  };
  const options = { cluster: 'test', clock, timeoutMs: hangTimeoutMs };
  t.like(await rejectionOf(clock, connectClient(bus, options)), { code: 'DENIED' });
  t.true(clock.nowMs() < 1000);
});
