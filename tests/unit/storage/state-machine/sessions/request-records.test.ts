/**
 * Goal: from feature level 2 on, a shard forgets the outcomes of writes only by age. Method: the limits are so small
 * that almost nothing fits in memory.
 */
import test from '#ava';
import { applicationSequenceBase, CommandKind, codeNumber } from '../../../../../src/protocol/wire/index.js';
import { fc } from '../../../../support/fast-check.js';
import {
  type CommandSpec,
  type EntrySpec,
  StoreFixture,
  testShard,
} from '../../../../support/storage/store-fixture.js';

const idleMs = 100_000;
const sessions = { maxSessions: 2, maxOutcomes: 4, idleMs };
const featureLevel = 2;
const add = (key: string, sequence: number, value = '100'): CommandSpec => ({
  kind: CommandKind.Increment,
  key,
  value,
  sequence,
});
/** A name of eight characters. */
const nameOf = (number: number): string => `r${String(number).padStart(7, '0')}`;

/** An entry with a request id, for which the client acknowledges nothing. */
const request = (client: string, commands: readonly CommandSpec[], timeMs = 1000): EntrySpec => ({
  featureLevel,
  timeMs,
  client,
  commands,
});

test('a request is applied once, however many others come between its retries', async (t) => {
  const fixture = await StoreFixture.start({ sessions });
  const [first] = await fixture.apply(request('payment1', [add('balance', 7)]));
  t.is(first?.number, 100);
  for (let n = 0; n < 500; n++)
    await fixture.apply(request(nameOf(n), [{ key: `order${n % 9}`, value: 'x', sequence: 1 }]));
  t.deepEqual(await fixture.apply(request('payment1', [add('balance', 7)])), [first]);
  await fixture.sync();
  await fixture.restart();
  t.deepEqual(await fixture.apply(request('payment1', [add('balance', 7)])), [first], 'after a restart');
  t.is(await fixture.readText('balance'), '100');
});

test('at level 1 a request is forgotten when others need the space', async (t) => {
  const fixture = await StoreFixture.start({ sessions });
  const old = (client: string, commands: readonly CommandSpec[]): EntrySpec => ({ client, commands });
  await fixture.apply(old('payment1', [add('balance', 7)]));
  for (let n = 0; n < 3; n++) await fixture.apply(old(nameOf(n), [{ key: 'order', value: 'x', sequence: 1 }]));
  await fixture.apply(old('payment1', [add('balance', 7)]));
  t.is(await fixture.readText('balance'), '200');
});

test('a request from before the level rose is remembered after it', async (t) => {
  const fixture = await StoreFixture.start({ sessions });
  const [first] = await fixture.apply({ client: 'payment1', commands: [add('balance', 7)] });
  t.deepEqual(await fixture.apply(request('payment1', [add('balance', 7)])), [first]);
  for (let n = 0; n < 5; n++) {
    await fixture.apply({ ...request(nameOf(n), [{ key: 'k', value: 'x', sequence: 9 }]), ackedBelow: 5 });
  }
  t.deepEqual(await fixture.apply(request('payment1', [add('balance', 7)])), [first]);
  t.is(await fixture.readText('balance'), '100');
});

test('an entry of a leader that does not know the new level does not restore the old rules', async (t) => {
  const fixture = await StoreFixture.start({ sessions });
  const [first] = await fixture.apply(request('payment1', [add('balance', 7)]));
  t.deepEqual(await fixture.apply({ client: 'payment1', commands: [add('balance', 7)] }), [first]);
  t.is(await fixture.readText('balance'), '100');
});

test('one request id on several keys names one write per key', async (t) => {
  const fixture = await StoreFixture.start({ sessions });
  const both = request('order--1', [add('{a}stock', 7), add('{a}sold', 7)]);
  const first = await fixture.apply(both);
  t.deepEqual(await fixture.apply(both), first);
  t.deepEqual([await fixture.readText('{a}stock'), await fixture.readText('{a}sold')], ['100', '100']);
});

test('a client whose session was evicted from memory gets its first results, and its stale writes are refused', async (t) => {
  const fixture = await StoreFixture.start({ sessions });
  const client = (name: string, sequence: number, ackedBelow: number): EntrySpec => ({
    ...request(name, [add('counter', sequence, '1')]),
    ackedBelow,
  });
  await fixture.apply(client('client-a', 5, 5));
  const [sixth] = await fixture.apply(client('client-a', 6, 6));
  for (const name of ['client-b', 'client-c', 'client-d']) await fixture.apply(client(name, 1, 1));
  t.deepEqual(await fixture.apply(client('client-a', 6, 6)), [sixth]);
  t.is((await fixture.apply(client('client-a', 5, 1)))[0]?.code, codeNumber('SESSION_EXPIRED'));
  await fixture.sync();
  for (const name of ['client-b', 'client-c', 'client-d']) await fixture.apply(client(name, 1, 1));
  await fixture.sync();
  await fixture.restart();
  t.deepEqual(await fixture.apply(client('client-a', 6, 6)), [sixth], 'after a restart');
  t.is(await fixture.readText('counter'), '5');
});

/** Advances session time, which grows by at most 10 s per entry. */
async function pass(fixture: StoreFixture, fromMs: number, ms: number): Promise<number> {
  let timeMs = fromMs;
  for (const endMs = fromMs + ms; timeMs < endMs;) {
    timeMs += 10_000;
    await fixture.apply({ featureLevel, timeMs, commands: [{ key: 'clock', value: 'x' }] });
  }
  return timeMs;
}

test('an outcome that is not requested again for two time slots is deleted', async (t) => {
  const fixture = await StoreFixture.start({ sessions });
  const remembered = (): number => fixture.engine.dump().filter(([key]) => key[0] === 0x71).length;
  await fixture.apply(request('payment1', [add('balance', 7)], 1000));
  let nowMs = await pass(fixture, 1000, idleMs);
  await fixture.apply(request('payment1', [add('balance', 7)], nowMs));
  t.is(await fixture.readText('balance', nowMs), '100', 'remembered for a slot at least');
  await fixture.sync();
  t.is(remembered(), 2, 'and counted from when it was last asked for');
  nowMs = await pass(fixture, nowMs, 3 * idleMs);
  // The deletion runs in the background.
  while (remembered() > 0) await new Promise((resolve) => setTimeout(resolve, 5));
  await fixture.apply(request('payment1', [add('balance', 7)], nowMs));
  t.is(await fixture.readText('balance', nowMs), '200');
});

const step = fc.oneof(
  {
    weight: 8,
    arbitrary: fc.record({ ask: fc.nat(11), again: fc.boolean(), aheadMs: fc.constantFrom(0, 0, 5000, 10_000) }),
  },
  { weight: 1, arbitrary: fc.constant('restart' as const) },
  { weight: 1, arbitrary: fc.constant('snapshot' as const) },
);

test('a retry within one slot gets the first result, across restarts and snapshots', async (t) => {
  const property = fc.property(fc.array(step, { minLength: 20, maxLength: 120 }), async (steps) => {
    const fixture = await StoreFixture.start({ sessions });
    const first = new Map<string, { readonly outcome: unknown; askedMs: number }>();
    let nowMs = 1000;
    let booked = 0;
    let next = 1;
    const last = new Map<number, number>();
    for (const what of steps) {
      if (what === 'restart') {
        await fixture.sync();
        await fixture.restart();
      } else if (what === 'snapshot') {
        if (fixture.nextIndex === 1) continue;
        const { path, metadata } = await fixture.stageSnapshot();
        await fixture.store.installSnapshot(testShard, path, metadata);
      } else {
        const { ask, again, aheadMs } = what;
        nowMs += aheadMs;
        // Half of the senders number their writes, and retry the last one.
        const isClient = ask < 6;
        const sequence = again && last.has(ask) ? (last.get(ask) as number) : next++;
        last.set(ask, sequence);
        const ackedBelow = isClient ? sequence : 0;
        const [outcome] = await fixture.apply({
          ...request(nameOf(ask), [add('sum', sequence, '1')], nowMs),
          ackedBelow,
        });
        const name = `${ask} ${sequence}`;
        const known = first.get(name);
        if (known === undefined || nowMs - known.askedMs > idleMs) {
          // It may be remembered for up to two slots.
          if (outcome?.number === booked + 1) booked++;
          else t.deepEqual(outcome, known?.outcome);
          first.set(name, { outcome, askedMs: nowMs });
        } else {
          t.deepEqual(outcome, known.outcome);
          known.askedMs = nowMs;
        }
      }
      t.deepEqual(fixture.failures, []);
    }
    if (booked > 0) t.is(await fixture.readText('sum', nowMs), String(booked));
  });
  await fc.assert(property, { numRuns: 60 });
});

test('an application’s outcome keeps its key through a restart, in memory or parked', async (t) => {
  const fixture = await StoreFixture.start({ sessions });
  const sequence = applicationSequenceBase + 1;
  const send = async (client: number, key: string) =>
    (await fixture.apply({ ...request(nameOf(client), [add(key, sequence)]), ackedBelow: sequence }))[0];
  for (const client of [1, 2, 3]) await send(client, 'balance');
  await fixture.sync();
  await fixture.restart();
  for (const client of [3, 1]) {
    t.is((await send(client, 'balance'))?.number, 100 * client);
    t.like(await send(client, 'other'), { code: codeNumber('BAD_REQUEST'), number: undefined });
  }
  t.is(await fixture.readText('balance'), '300');
});

test('an application’s write that has met a dropped bucket can follow its name to another', async (t) => {
  const fixture = await StoreFixture.start({ sessions });
  const sequence = applicationSequenceBase + 1;
  const send = async (bucketId: number) =>
    (await fixture.apply({ ...request(nameOf(1), [{ ...add('n', sequence), bucketId }]), ackedBelow: sequence }))[0];
  await fixture.apply({ featureLevel, commands: [{ drop: true, key: '', bucketId: 5 }] });
  t.is((await send(5))?.code, codeNumber('NOT_FOUND'));
  t.is((await send(6))?.number, 100);
});
