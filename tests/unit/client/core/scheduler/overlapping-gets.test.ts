/**
 * Goal: a later get of a key never returns an older value than an earlier one.
 * Method: a transport that only records its calls, whose responses the test puts in the wrong order.
 */
import test from '#ava';
import { RingraftError } from '../../../../../src/base/index.js';
import { ConsistencyLevel } from '../../../../../src/protocol/wire/index.js';
import { outcomeOf, ScriptedClient, succeed, timeOut } from '../scripted-transport.js';

const version = (revision: number) => ({
  found: revision > 0,
  revision,
  value: Buffer.from(`v${revision}`),
  message: '',
});
const gets = (client: ScriptedClient, count: number) =>
  Promise.all(Array.from({ length: count }, () => client.get('b', 'k')));
const revisionsOf = async (entries: ReturnType<typeof gets>) => (await entries).map((entry) => entry?.revision ?? 0);

test('a result settles the earlier gets, each with a value of its own, and no later one', async (t) => {
  const client = new ScriptedClient();
  const entries = gets(client, 3);
  const [first, second, third] = client.inFlight;
  succeed(second, version(4));
  t.deepEqual([client.cancelled, client.inFlight], [[first], [third]]);
  succeed(third, version(5));
  (await entries)[0]?.value.fill('x');
  t.deepEqual(
    (await entries).map((entry) => `${entry?.value}`),
    ['xx', 'v4', 'v5'],
  );
  t.deepEqual(client.calls.counts, { keys: 0, waiting: 0, inFlight: 0, signals: 0 });
});

for (const [earlier, later, requests] of [
  [5, 5, 2],
  [5, 6, 2],
  [0, 0, 2],
  [5, 4, 3],
  [5, 0, 3],
  [0, 4, 3],
] as const) {
  test(`revision ${later} after ${earlier} takes ${requests} requests`, async (t) => {
    const client = new ScriptedClient();
    const entries = gets(client, 2);
    const [first, second] = client.inFlight;
    succeed(first, version(earlier));
    succeed(second, version(later));
    // A lower revision is right if the bucket was replaced.
    succeed(second, version(1));
    t.deepEqual([client.turns.length, await revisionsOf(entries)], [requests, [earlier, requests === 2 ? later : 1]]);
  });
}

test('a get that fails does not separate those around it', async (t) => {
  const client = new ScriptedClient();
  const first = client.get('b', 'k');
  void outcomeOf(client.get('b', 'k'));
  timeOut(client.inFlight[1]);
  void client.getMany('b', ['k']);
  const [earlier, later] = client.inFlight;
  succeed(later, version(4));
  succeed(earlier, version(5));
  t.is((await first)?.revision, 4);
});

test('the gets between two writes of a batch agree, and none is sent again', async (t) => {
  const client = new ScriptedClient();
  void client.put('b', 'k', 'v');
  const [before, , after] = [gets(client, 2), client.put('b', 'k', 'v'), gets(client, 1)];
  client.round();
  for (const revision of [3, 2, 4, 4]) succeed(client.inFlight[0], version(revision));
  t.deepEqual([client.turns.length, await revisionsOf(before), await revisionsOf(after)], [2, [3, 3], [4]]);
});

for (const [code, happened, expected] of [
  ['TOO_LARGE', 'no', [2, 2, 2]],
  ['CONFLICT', 'no', [1, 2, 2]],
  ['TIMEOUT', 'unknown', [1, 2, 2]],
] as const) {
  test(`writes of a batch separate its gets only if they may have been executed: ${code}`, async (t) => {
    const client = new ScriptedClient();
    const put = () => void outcomeOf(client.put('b', 'k', 'v'));
    const [, before, , , after, , last] = [
      put(),
      gets(client, 1),
      put(),
      put(),
      gets(client, 2),
      put(),
      gets(client, 1),
    ];
    client.round();
    const [earlier, failed, aborted, later] = client.inFlight;
    failed?.fail(new RingraftError(code, 'failed', { happened }));
    aborted?.fail(new RingraftError('CLOSED', 'aborted'));
    succeed(later, version(2));
    succeed(earlier, version(code === 'TOO_LARGE' ? 3 : 1));
    for (const call of client.inFlight) succeed(call, version(4));
    t.deepEqual((await Promise.all([before, after, last].map(revisionsOf))).flat(), [...expected, 4]);
  });
}

test('a get that asks for linearizable does not take a result of the default level lease', (t) => {
  const client = new ScriptedClient();
  void [client.get('b', 'k', { consistency: 'linearizable' }), gets(client, 1)];
  const [first, second] = client.inFlight;
  succeed(second, { ...version(2), servedLevel: ConsistencyLevel.Lease });
  t.deepEqual([first?.isSettled, second?.isSettled], [false, true]);
});

test('a stale result, or one of a given revision, is not shared', (t) => {
  const client = new ScriptedClient();
  void [gets(client, 2), client.get('b', 'k', { revision: 1 })];
  const [first, stale, old] = client.inFlight;
  succeed(stale, { ...version(2), servedLevel: ConsistencyLevel.One });
  succeed(old, version(1));
  t.deepEqual(client.inFlight, [first]);
});

test('while an abandoned write can land, a transaction that reads its key overlaps with no get', (t) => {
  const client = new ScriptedClient();
  void outcomeOf(client.put('b', 'k', 'v'));
  void [client.transact('b', { do: [{ op: 'get', key: 'k' }] }), gets(client, 2)];
  timeOut(client.inFlight[0]);
  t.deepEqual([client.round(), client.round()], [['txn'], ['get k', 'get k']]);
});

test('calls on a key keep their order after the buffer of the first one is reused', (t) => {
  const client = new ScriptedClient();
  void [client.incr('b', 'k'), client.incr('b', 'k')];
  const [first] = client.inFlight;
  succeed(first);
  if (first !== undefined && 'key' in first) first.key.fill('x');
  void client.incr('b', 'k');
  t.deepEqual(client.names, ['incr k']);
});
