/** Goal: `ringraft/kv` takes a bucket for missing only if the manager has said so. Method: scripted responses. */
import test from '#ava';
import { isStoreError } from '../../../../src/client/nats-kv/errors.js';
import { atMostOnceHeader, managerSubject, mapSubject, rollCallSubject } from '../../../../src/protocol/wire/index.js';
import { scriptedKvm } from '../../../support/fakes/kv-client.js';
import { VirtualClock } from '../../../support/virtual-clock.js';

/** `responses` has the body for each subject. Other subjects get an empty object. */
const scripted = (responses: Readonly<Record<string, object>>) =>
  scriptedKvm((_, { subject }) => ({ body: responses[subject] ?? {} }));

test("a bucket that only a node's copy of the map lacks is not reported as missing", async (t) => {
  const map = { map: { buckets: [], replication: 3 } };
  const rows = [
    [map, /watch/, 'NOT_FOUND'],
    [{ error: { code: 'NOT_LEADER' } }, /watch/, 'NO_LEADER'],
    // This login can never ask the manager.
    [map, /watch|manager/, 'NOT_FOUND'],
  ] as const;
  for (const [managerResponse, denied, code] of rows) {
    const { kvm, deny } = scripted({ [managerSubject('c')]: managerResponse, [mapSubject('c')]: map });
    deny(denied);
    const error = await (await kvm.open('b')).status().catch((thrown: unknown) => thrown);
    t.true(isStoreError(error, code), String(error));
  }
});

test('a bucket whose key was just read is created only if the manager has confirmed that it is missing', async (t) => {
  const rows = [
    [{ replication: 3 }, false],
    [{ replication: 3, isMissing: true }, true],
  ] as const;
  for (const [description, isCreated] of rows) {
    const { kvm, requests } = scripted({ 'kv.watch.b.>': { description } });
    await kvm.create('b');
    t.is(
      requests.some(({ subject }) => subject === managerSubject('c')),
      isCreated,
    );
  }
});

test('a write to a bucket that a leaderless one has replaced is refused, and not sent without its session', async (t) => {
  const { kvm, requests } = scriptedKvm(() => ({
    body: { error: { code: 'BAD_REQUEST', option: 'session', happened: 'no' } },
  }));
  const kv = await kvm.open('b');
  const puts = ['1', '2', '3'].map((value) => kv.put('k', value));
  await Promise.all(puts.map((put) => t.throwsAsync(put, { message: /bucket b, which is leaderless/ })));
  t.is(requests.length, 2);
});

test('a command is sent once, even while requests are addressed to one node', async (t) => {
  const clock = new VirtualClock();
  const { kvm, bus, requests } = scriptedKvm(() => undefined, clock);
  const offer = { prefix: 'kv', nodes: 3, pass: 'pass1' };
  bus.subscribe('client', rollCallSubject, ({ replyTo }) =>
    bus.publish('client', replyTo as string, Buffer.from(JSON.stringify({ id: 'n1', offer }))),
  );
  const kv = await kvm.open('b');
  const read = kv.get('k').catch(() => {});
  await clock.advance(1000);
  t.truthy(requests.at(-1)?.headers?.[atMostOnceHeader]);
  const error = await t.throwsAsync(clock.until(kv.destroy()));
  t.like(error, { cause: { code: 'TIMEOUT', happened: 'unknown' } });
  t.is(requests.filter(({ subject }) => subject === managerSubject('c')).length, 1);
  await clock.until(read);
});
