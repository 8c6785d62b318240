/**
 * Goal: the core dispatches the calls on a key in order, lets no call starve another, and dispatches none that has ended.
 * Method: a transport that only records its calls, on a virtual clock.
 */
import { getEventListeners } from 'node:events';
import test from '#ava';
import { pause, randomBetween, seededRandom } from '../../../../../src/base/index.js';
import { accessesOf, type Call } from '../../../../../src/protocol/calls/call.js';
import { Fifo } from '../../../../../src/protocol/calls/collections/fifo.js';
import { abortSignal } from '../../../../../src/protocol/calls/index.js';
import { ConsistencyLevel } from '../../../../../src/protocol/wire/index.js';
import { outcomeOf, ScriptedClient, succeed, timeOut } from '../scripted-transport.js';

const idle = { keys: 0, waiting: 0, inFlight: 0, signals: 0 };
const named = (prefix: string, count: number) => Array.from({ length: count }, (_, at) => `${prefix}${at}`);
const abortedBy = ({ signal }: AbortController) => ({ timeoutMs: 5000, [abortSignal]: signal });

test('reads of a key overlap, later calls follow in one batch, and other keys do not wait', (t) => {
  const client = new ScriptedClient();
  void [client.get('b', 'k'), client.get('b', 'k'), client.incr('b', 'k'), client.get('b', 'k')];
  void [client.deleteMany('b', [Buffer.from('k')]), client.incr('b', 'other'), client.incr('c', 'k')];
  t.deepEqual(client.round(), ['get k', 'get k', 'incr other', 'incr k']);
  t.deepEqual(client.round(), ['incr k, get k, del k']);
  t.deepEqual(client.calls.counts, idle);
});

test('in a busy client, the calls that responses cause join the next batch of their key', async (t) => {
  const client = new ScriptedClient();
  const others = () => named('other', 20).map((key) => client.get('b', key));
  void [client.incr('b', 'k'), client.incr('b', 'k'), others()];
  client.round();
  void client.get('b', 'k');
  await client.clock.advance(0);
  void others();
  t.is(client.round()[0], 'incr k, get k');
  void [client.incr('b', 'k'), client.incr('b', 'k')];
  await client.clock.advance(0);
  t.deepEqual([client.round(), client.calls.counts], [['incr k, incr k'], idle]);
});

test('transactions that only compare a common key overlap', (t) => {
  const client = new ScriptedClient();
  for (const key of ['x', 'y'])
    void client.transact('b', { if: [{ key: 'k', revision: 1 }], do: [{ op: 'incr', key }] });
  void client.incr('b', 'k');
  t.deepEqual([client.round(), client.round()], [['txn', 'txn'], ['incr k']]);
});

test('random programs: conflicting calls are dispatched in order, overlap only in a batch, and all end', async (t) => {
  const conflict = (one: Call, other: Call) =>
    accessesOf(one).some((a) => accessesOf(other).some((b) => a.key.equals(b.key) && (a.isWrite || b.isWrite)));
  for (let seed = 1; seed <= 150; seed++) {
    const random = seededRandom(seed);
    const pick = <Item>(items: readonly Item[]) => items[randomBetween(random, 0, items.length - 1)] as Item;
    const key = () => pick(['a', 'b', 'c', 'd']);
    const client = new ScriptedClient(pick([1, 2, 100]));
    const controllers: AbortController[] = [];
    const options = () => abortedBy(controllers[controllers.push(new AbortController()) - 1] as AbortController);
    const makers = [
      () => client.get('b', key(), options()),
      () => client.incr('b', key(), 1, options()),
      () => client.deleteMany('b', [key(), key(), key()], options()),
      () => client.getMany('b', [key(), key()], options()),
      () =>
        client.transact(
          'b',
          { do: [key(), key()].map((key) => ({ op: pick(['get', 'delete'] as const), key })) },
          options(),
        ),
    ];
    const outcomes = [];
    for (let step = 0; step < 60 || client.inFlight.length > 0; step++) {
      const checked = client.turns.length;
      const action = step < 60 ? pick(['call', 'call', 'call', 'end', 'end', 'abort']) : 'end';
      if (action === 'call') outcomes.push(outcomeOf(pick(makers)()));
      else if (action === 'abort') pick(controllers)?.abort();
      else if (client.inFlight.length > 0) succeed(pick(client.inFlight));
      const all = client.turns.flat();
      for (const turn of client.turns.slice(checked)) {
        for (const call of turn) {
          const before = all.slice(0, all.indexOf(call)).filter((other) => conflict(call, other));
          if (before.some((other) => other.sequence > call.sequence || !(other.isSettled || turn.includes(other))))
            t.fail(`seed ${seed}`);
        }
      }
    }
    t.deepEqual(client.calls.counts, idle, `seed ${seed}`);
    await Promise.all(outcomes);
  }
});

test('after an unknown outcome, writes of that key need a fence until one succeeds', (t) => {
  const client = new ScriptedClient();
  const write = (key: string, end: typeof timeOut) => {
    void outcomeOf(client.incr('b', key));
    const [call] = client.inFlight;
    end(call);
    return call?.needsFence;
  };
  const fences = [
    write('k', timeOut),
    write('other', succeed),
    write('k', timeOut),
    write('k', succeed),
    write('k', succeed),
  ];
  t.deepEqual(fences, [false, false, true, true, false]);
});

test('an abort cancels what is in flight, and the rest is never dispatched', async (t) => {
  const client = new ScriptedClient(2);
  const controller = new AbortController();
  const outcomes = named('k', 4).map((key) => outcomeOf(client.incr('b', key, 1, abortedBy(controller))));
  t.is(getEventListeners(controller.signal, 'abort').length, 1);
  controller.abort();
  t.deepEqual(await Promise.all(outcomes), ['CLOSED unknown', 'CLOSED unknown', 'CLOSED no', 'CLOSED no']);
  t.deepEqual([client.turns.length, client.cancelled.length], [2, 2]);
  t.is(getEventListeners(controller.signal, 'abort').length, 0);
});

test('a call that times out or is closed while it waits is never dispatched, and leaves no timer', async (t) => {
  const client = new ScriptedClient();
  void client.incr('b', 'k');
  const late = outcomeOf(client.incr('b', 'k', 1, { timeoutMs: 100 }));
  const closed = outcomeOf(client.get('b', 'k'));
  t.is(await client.clock.until(late), 'TIMEOUT no');
  client.calls.close();
  t.is(await closed, 'CLOSED no');
  t.deepEqual([client.round(), client.round(), client.clock.pendingTimers], [['incr k'], [], 0]);
});

test('renewals pass a full client at once, and other calls when those in flight have stalled', async (t) => {
  const client = new ScriptedClient(2);
  void [client.get('b', 'dead0'), client.get('b', 'dead1'), client.get('b', 'healthy'), client.renew('b', '{l}')];
  t.deepEqual(client.names, ['get dead0', 'get dead1', 'renew {l}']);
  await client.clock.advance(100);
  t.is(client.names.at(-1), 'get healthy');
});

test('bulk calls take turns, and delay no single call, not even one on their last key', (t) => {
  const client = new ScriptedClient(1);
  void [client.deleteMany('b', named('x', 100)), client.deleteMany('b', named('y', 100)), client.get('b', 'x99')];
  t.deepEqual(client.round(), ['del x0', 'del x99']);
  t.deepEqual(client.round(), ['del y0', 'get x99']);
  t.deepEqual(client.round(), ['del x1']);
});

/** Sends 1,000 values of 2 kB over a link of 2 Mbit/s for nine seconds. */
async function sendOverSlowLink(client: ScriptedClient) {
  const { clock } = client;
  const bytesPerMs = 250;
  let [counted, freeAtMs, maxBacklogMs] = [0, 0, 0];
  const backlogMs = () => {
    for (const call of client.turns.slice(counted).flat())
      freeAtMs = Math.max(freeAtMs, clock.nowMs()) + call.bytes / bytesPerMs;
    counted = client.turns.length;
    return freeAtMs - clock.nowMs();
  };
  client.transport.flush = () => pause(clock, backlogMs() + 20);
  void client.putMany(
    'b',
    named('k', 1000).map((key) => [key, Buffer.alloc(2000)]),
  );
  for (let step = 0; step < 900; step++) {
    maxBacklogMs = Math.max(maxBacklogMs, backlogMs());
    await clock.advance(10);
  }
  return maxBacklogMs;
}

test('a slow link never has a second of bulk data waiting, and stays busy', async (t) => {
  const client = new ScriptedClient(10_000);
  const maxBacklogMs = await sendOverSlowLink(client);
  t.is(client.turns.length, 1000);
  t.true(maxBacklogMs < 1000, `${maxBacklogMs} ms`);
});

test('once a small call has shown the latency, the time that bulk data takes is not mistaken for it', async (t) => {
  const client = new ScriptedClient(10_000);
  void client.get('b', 'small');
  await client.clock.advance(20);
  client.round();
  const maxBacklogMs = await sendOverSlowLink(client);
  t.is(client.turns.length, 1001);
  t.true(maxBacklogMs < 400, `${maxBacklogMs} ms`);
});

test('a call that needs no request says nothing about the latency of a distant server', async (t) => {
  const client = new ScriptedClient(10_000);
  await client.getTogether('b', []);
  client.transport.flush = () => pause(client.clock, 300);
  void client.putMany(
    'b',
    named('k', 1000).map((key) => [key, Buffer.alloc(2000)]),
  );
  await client.clock.advance(4000);
  t.is(client.turns.length, 1000);
});

test('a read passes a stuck write only if it is served at a level that permits stale data', async (t) => {
  const client = new ScriptedClient();
  void client.incr('b', 'k');
  const [weak, strong] = [client.get('b', 'k'), client.get('b', 'k')];
  await client.clock.advance(250);
  const [, weakCopy, strongCopy] = client.inFlight;
  succeed(weakCopy, { servedLevel: ConsistencyLevel.Quorum, revision: 7 });
  succeed(strongCopy, { servedLevel: ConsistencyLevel.Linearizable, revision: 7 });
  t.like(await weak, { revision: 7, maybeStale: true });
  t.deepEqual([client.round(), client.round()], [['incr k'], ['get k']]);
  t.like(await strong, { revision: 1, maybeStale: false });
  t.deepEqual(client.calls.counts, idle);
});

test('a weak read passes a transaction that waits for a stuck write of another key', async (t) => {
  const client = new ScriptedClient();
  void [client.incr('b', 'k'), client.incr('b', 'stuck')];
  void client.transact('b', { do: ['k', 'stuck'].map((key) => ({ op: 'incr', key })) });
  void client.get('b', 'k', { consistency: 'one' });
  succeed(client.inFlight[0]);
  await client.clock.advance(250);
  t.deepEqual(client.names, ['incr stuck', 'get k']);
});

test('a getMany that repeats one key takes linear work', (t) => {
  const client = new ScriptedClient(1);
  const submit = client.calls.submit.bind(client.calls);
  let checks = 0;
  const get = (call: Call, name: string | symbol) => {
    if (name === 'state') checks++;
    return Reflect.get(call, name);
  };
  client.calls.submit = (call) => submit(new Proxy(call, { get }));
  void client.getMany('b', new Array<string>(500).fill('k'));
  t.true(checks < 20 * 500, `${checks} checks`);
});

test('a getTogether behind writes of all its keys takes linear work', (t) => {
  const client = new ScriptedClient();
  // Each write ends in a turn of its own, which is the worst case.
  client.clock.defer = (action) => action();
  const keys = named('k', 500);
  void [client.deleteMany('b', keys), client.getTogether('b', keys)];
  const { peek } = Fifo.prototype;
  let checks = 0;
  Fifo.prototype.peek = function () {
    checks++;
    return peek.call(this);
  };
  client.round();
  Fifo.prototype.peek = peek;
  t.is(client.names[0], 'get k0');
  t.true(checks < 20 * 500, `${checks} checks`);
});
