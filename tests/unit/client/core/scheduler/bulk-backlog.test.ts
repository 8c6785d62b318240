/**
 * Goal: a very large bulk call holds few call objects, and still keeps its arguments, its order and its outcomes.
 * Method: a scripted transport.
 */
import test from '#ava';
import { abortSignal, type KeyCall, type WriteOptions } from '../../../../../src/protocol/calls/index.js';
import { ScriptedClient, timeOut } from '../scripted-transport.js';

const count = 30_000;
const lastKey = `k${count - 1}`;
const pairsOf = <Value>(value: Value, length = count) => Array.from({ length }, (_, at) => [`k${at}`, value] as const);

async function finish(client: ScriptedClient): Promise<void> {
  do await client.clock.advance(1);
  while (client.round().length > 0);
}

test('a large bulk call creates its calls as others end, from the arguments that it was given', async (t) => {
  const client = new ScriptedClient(5000);
  const value = Buffer.alloc(100, 'a');
  const outcomes = client.putMany('b', [...pairsOf(value), [5 as never, ''], ['large', Buffer.alloc(2_000_000, 'a')]]);
  value.fill('b');
  t.true(client.calls.counts.keys < 20_000);
  await finish(client);
  t.deepEqual(
    (await outcomes).flatMap(({ ok }, at) => (ok ? [] : [at])),
    [count],
  );
  const calls = client.turns.flat() as KeyCall[];
  t.is(calls.pop()?.value.lastIndexOf('a'), 1_999_999);
  t.true(calls.every((call, at) => `${call.key} ${call.value}` === `k${at} ${'a'.repeat(100)}`));
});

test('later calls follow the bulk calls on their key, without waiting for the other keys', async (t) => {
  const client = new ScriptedClient(5000);
  const seen = () =>
    (client.turns.flat() as KeyCall[])
      .filter(({ key }) => key === undefined || `${key}` === lastKey)
      .map(({ value }) => `${value ?? 'txn'}`);
  void client.putMany('b', [...pairsOf('1'), [lastKey, '2']]);
  void client.putMany('b', [[lastKey, '3'], ...pairsOf('4')]);
  void client.transact('b', { do: [{ op: 'delete', key: lastKey }] });
  void client.put('b', lastKey, '5');
  for (let round = 0; round < 3; round++) {
    client.round();
    await client.clock.runDeferred();
  }
  t.true(client.turns.length < count);
  const expected = ['1', '2', '3', '4', 'txn', '5'];
  t.deepEqual(seen(), expected);
  await finish(client);
  t.deepEqual(seen(), expected);
  t.is(client.turns.flat().length, 2 * count + 4);
});

test('an abort or a close ends the calls that were not yet created', async (t) => {
  for (const isAbort of [true, false]) {
    const client = new ScriptedClient(10);
    const control = new AbortController();
    const outcomes = client.putMany('b', pairsOf(''), { [abortSignal]: control.signal } as WriteOptions);
    if (isAbort) control.abort();
    else {
      client.beginClose();
      client.calls.close();
      client.round();
    }
    t.like((await outcomes).at(-1), { error: { code: 'CLOSED', happened: 'no' } });
    t.is(client.turns.length, 10);
  }
});

test('a frozen NATS server does not make a bulk call fail one window at a time', async (t) => {
  const client = new ScriptedClient();
  const thaws: (() => void)[] = [];
  client.transport.flush = () => new Promise((resolve) => thaws.push(resolve));
  void client.putMany('b', pairsOf('x'.repeat(10_000), 500));
  await client.clock.advance(5000);
  const failed = client.inFlight.map(timeOut).length;
  t.is(client.inFlight.length, 500 - failed);
  for (const thaw of thaws) thaw();
  await finish(client);
  void client.putMany('b', pairsOf('x'.repeat(10_000), 500));
  t.true(client.inFlight.length < 100);
});
