/**
 * Goal: locks are mutually exclusive, survive outages, and notify a holder that lost its key. Method: the product's
 * locks on an in-memory shard with a virtual clock.
 */
import test from '#ava';
import { isRingraftError, pause, RingraftError } from '../../../../src/base/index.js';
import {
  elect,
  type Held,
  KeptLease,
  type LockDeps,
  lock,
  readQueue,
  semaphore,
} from '../../../../src/client/locks/index.js';
import { LockStore } from '../../../support/fakes/lock-store.js';
import type { VirtualClock } from '../../../support/virtual-clock.js';

const ttlMs = 3000;
const tryOnce = { ttlMs, waitMs: 0 };
const keyOf = (store: LockStore, prefix: string): string =>
  [...store.keys.keys()].find((key) => key.startsWith(prefix)) ?? '';

const removals: Readonly<Record<string, (store: LockStore) => unknown>> = {
  'its place is deleted': (store) => store.write(keyOf(store, '{job}/election/')),
  'its place is overwritten': (store) => store.write(keyOf(store, '{job}/election/'), '{}'),
  'its index entry is deleted': (store) => store.write(keyOf(store, '{job}/tickets/')),
  'its value is deleted': (store) => store.write('{job}/leader'),
  'its bucket is removed': (store) => {
    store.failure = new RingraftError('NOT_FOUND', 'there is no such bucket');
  },
};

for (const [what, remove] of Object.entries(removals)) {
  test(`a leader is told at the next renewal that ${what}, even without a watch`, async (t) => {
    const store = new LockStore();
    store.areWatchesSilent = true;
    const held = await elect<string>(store.client(), 'job', 'me', String, { ttlMs });
    await store.clock.advance(2 * ttlMs);
    t.true(held.isHeld);
    remove(store);
    await store.clock.advance(ttlMs / 3);
    t.like(held.signal.reason, { code: 'LEASE_OVER' });
    t.false(held.isHeld);
    await t.throwsAsync(held.proclaim('still me'), { code: 'LEASE_OVER' });
  });
}

test('a holder whose key cannot be read loses the lock after its TTL, although its renewals succeed', async (t) => {
  const store = new LockStore();
  let isFailing = false;
  const beforeCall = async (operation: string): Promise<void> => {
    if (isFailing && operation === 'exists') throw new RingraftError('BUSY', 'not now');
  };
  const held = await lock(store.client({ beforeCall }), 'job', { ttlMs });
  isFailing = true;
  await store.clock.advance(ttlMs);
  t.true(held.signal.aborted);
});

const acquisitions: Readonly<Record<string, (deps: LockDeps) => Promise<Held | KeptLease>>> = {
  lock: (deps) => lock(deps, 'job', { ttlMs }),
  semaphore: (deps) => semaphore(deps, 'job', 2, { ttlMs }),
  election: (deps) => elect<string>(deps, 'job', 'me', String, { ttlMs }),
  lease: (deps) => KeptLease.grant(deps, '{job}', ttlMs),
};

/** No timer runs during a stall. */
const stalls: Readonly<Record<string, (clock: VirtualClock, durationMs: number) => void>> = {
  'the event loop was blocked': (clock, durationMs) => clock.skip(durationMs),
  'the machine was suspended': (clock, durationMs) => {
    clock.suspendedMs += durationMs;
  },
};

function throwsIfAborted(signal: AbortSignal): boolean {
  try {
    signal.throwIfAborted();
    return false;
  } catch (error) {
    return isRingraftError(error, 'LEASE_OVER');
  }
}

const showsLoss: Readonly<Record<string, (signal: AbortSignal, held: Held | KeptLease) => unknown>> = {
  aborted: (signal) => signal.aborted,
  reason: (signal) => isRingraftError(signal.reason, 'LEASE_OVER'),
  throwIfAborted: throwsIfAborted,
  'AbortSignal.any': (_, held) => AbortSignal.any([held.signal]).aborted,
  isHeld: (_, held) => !held.isHeld,
};

for (const [kind, hold] of Object.entries(acquisitions)) {
  for (const [stall, stallFor] of Object.entries(stalls)) {
    test(`${kind}: the signal is aborted at its first use after ${stall} for a TTL`, async (t) => {
      for (const [use, isLost] of Object.entries(showsLoss)) {
        const store = new LockStore();
        const held = await hold(store.client());
        const { signal } = held;
        let abortEvents = 0;
        signal.addEventListener('abort', () => abortEvents++);
        stallFor(store.clock, ttlMs - 1);
        t.false(isLost(signal, held), use);
        stallFor(store.clock, 1);
        t.true(isLost(signal, held), use);
        t.deepEqual([signal.aborted, abortEvents], [true, 1], use);
      }
    });
  }
}

test('the signal shows a loss that came before the release, and none that would have come after it', async (t) => {
  for (const blockedMs of [0, ttlMs]) {
    const store = new LockStore();
    const held = await lock(store.client(), 'job', { ttlMs });
    store.clock.skip(blockedMs);
    await held.release();
    store.clock.skip(ttlMs);
    t.is(held.signal.aborted, blockedMs > 0);
  }
});

test('a holder keeps its lock when its wall clock is set forward or back', async (t) => {
  const store = new LockStore();
  const { clock } = store;
  const held = await lock(store.client(), 'job', { ttlMs });
  for (const jumpMs of [3_600_000, -7_200_000]) {
    clock.wallOffsetMs += jumpMs;
    t.false(held.signal.aborted);
    await clock.advance(2 * ttlMs);
    t.true(held.isHeld);
  }
});

test('a holder with a long TTL learns of a removal through its watch, and the waiter follows', async (t) => {
  const store = new LockStore();
  const held = await lock(store.client(), 'job', { ttlMs: 3_600_000 });
  const place = keyOf(store, '{job}/lock/');
  const next = lock(store.client(), 'job', { ttlMs });
  await store.clock.advance(1000);
  store.write(place);
  t.true((await store.clock.until(next, 0)).fencing > held.fencing);
  t.false(held.isHeld);
});

test('a try-lock gets a free lock from a slow store, and leaves nothing behind when it is refused', async (t) => {
  const store = new LockStore();
  const held = await store.clock.until(lock(store.slowClient(100), 'job', tryOnce));
  await t.throwsAsync(lock(store.client(), 'job', tryOnce), {
    code: 'TIMEOUT',
    message: /^job is held by another client/,
  });
  await store.clock.until(held.release());
  t.deepEqual([store.keys.size, store.leases.size], [0, 0]);
});

test('of simultaneous try-locks exactly one succeeds', async (t) => {
  for (let round = 0; round < 20; round++) {
    const store = new LockStore();
    const tries = Array.from({ length: 8 }, () => lock(store.slowClient(5), 'job', tryOnce));
    const outcomes = await store.clock.until(Promise.allSettled(tries));
    t.is(outcomes.filter(({ status }) => status === 'fulfilled').length, 1);
  }
});

test('a wait that ends during an outage names the outage', async (t) => {
  const store = new LockStore();
  store.failure = new RingraftError('NO_LEADER', 'the shard has no leader');
  for (const waitMs of [0, 5000]) {
    const taking = store.clock.until(lock(store.client(), 'job', { ttlMs, waitMs }), waitMs);
    await t.throwsAsync(taking, {
      code: 'TIMEOUT',
      message: `job was not acquired within ${waitMs} ms: the shard has no leader`,
    });
  }
});

test('candidates outlast an outage of many TTLs, and enqueue again', async (t) => {
  const store = new LockStore();
  const first = await elect(store.client(), 'job', 'first', String, { ttlMs });
  const standby = elect(store.client(), 'job', 'standby', String, { ttlMs });
  await store.clock.advance(100);
  const outage = store.simulateOutage(20 * ttlMs);
  const late = elect(store.client(), 'other', 'late', String, { ttlMs });
  await outage;
  const leaders = await store.clock.until(Promise.all([standby, late]), ttlMs);
  t.deepEqual(
    [first, ...leaders].map(({ isHeld }) => isHeld),
    [false, true, true],
  );
  t.is(String(store.keys.get('{job}/leader')?.value), 'standby');
  t.is(store.leases.size, 2);
});

for (const limit of [1, 2]) {
  test(`a waiter whose entry was deleted goes to the back of the queue (limit ${limit})`, async (t) => {
    const store = new LockStore();
    const take = (): Promise<Held> => semaphore(store.client(), 'job', limit, { ttlMs });
    const [first] = await Promise.all(Array.from({ length: limit }, take));
    const order: string[] = [];
    const waiters = ['deleted', 'next'].map(async (name) => {
      const held = await take();
      order.push(name);
      await held.release();
    });
    await store.clock.advance(0);
    store.write([...store.leases.keys()][limit] ?? '');
    await first?.release();
    await store.clock.until(Promise.all(waiters));
    t.deepEqual(order, ['next', 'deleted']);
  });
}

test('a waiter ends with CLOSED when its client is closed', async (t) => {
  const store = new LockStore();
  await lock(store.client(), 'job', { ttlMs });
  const waiting = lock(store.client(), 'job', { ttlMs });
  await store.clock.advance(0);
  store.failure = new RingraftError('CLOSED', 'the client is closed');
  await t.throwsAsync(store.clock.until(waiting), { code: 'CLOSED' });
});

test('a waiter does not overtake a client whose index entry moves during the scan', async (t) => {
  const store = new LockStore();
  const first = await lock(store.client(), 'job', { ttlMs });
  let entries = 0;
  const isMove = (operation: string, key: string): boolean =>
    operation === 'put' && key.includes('/tickets/') && ++entries === 2;
  const moving = store.client({ beforeCall: (...call) => (isMove(...call) ? pause(store.clock, 10) : undefined) });
  const scanning = store.client({ beforeValues: ({ reverse }) => (reverse ? pause(store.clock, 20) : undefined) });
  const holders: string[] = [];
  void lock(moving, 'job', { ttlMs }).then(() => holders.push('moving'));
  void lock(scanning, 'job', { ttlMs }).then(() => holders.push('scanning'));
  await store.clock.advance(5);
  await first.release();
  await store.clock.advance(100);
  t.deepEqual(holders, ['moving']);
});

for (const limit of [1, 3]) {
  test(`clients that overtake one another fill ${limit} permits and no more`, async (t) => {
    const store = new LockStore();
    const { clock, random } = store;
    let [holders, highest] = [0, 0];
    const work = async (): Promise<void> => {
      for (let round = 0; round < 12; round++) {
        const waitMs = [undefined, undefined, 0, 40][random.nextU32() % 4];
        const held = await semaphore(store.slowClient(8), 'job', limit, { ttlMs, waitMs }).catch(
          (error) => void t.like(error, { code: 'TIMEOUT' }),
        );
        if (held === undefined) continue;
        highest = Math.max(highest, ++holders);
        await pause(clock, random.nextU32() % 150);
        holders--;
        await held.release();
      }
    };
    await clock.until(Promise.all(Array.from({ length: 8 }, work)));
    t.deepEqual([highest, store.keys.size], [limit, 0]);
  });
}

test('the next waiter of a semaphore follows whichever holder leaves', async (t) => {
  for (const leaving of [0, 1, 2]) {
    const store = new LockStore();
    const take = (): Promise<Held> => semaphore(store.client(), 'job', 3, { ttlMs });
    const holders = await Promise.all([take(), take(), take()]);
    const next = take();
    await store.clock.advance(100);
    await holders[leaving]?.release();
    t.true((await store.clock.until(next, 0)).isHeld);
  }
});

test('a name may be longer than a request id', async (t) => {
  t.true((await semaphore(new LockStore().client(), 'n'.repeat(3000), 2, { ttlMs })).isHeld);
});

test('a holder that a simulation kills during a renewal does not renew again', async (t) => {
  const store = new LockStore();
  const beforeCall = (operation: string) => (operation === 'renew' ? pause(store.clock, 100) : undefined);
  const held = await lock(store.client({ beforeCall }), 'job', { ttlMs });
  await store.clock.advance(ttlMs / 3 + 50);
  held['lease']['stop']();
  await store.clock.advance(ttlMs + 100);
  t.is(store.leases.size, 0);
});

test('a leader that lost only its value keeps the next candidate waiting until it has released', async (t) => {
  const store = new LockStore();
  const held = await elect(store.client(), 'job', 'first', String, { ttlMs });
  const next = elect(store.client(), 'job', 'next', String, { ttlMs });
  store.write('{job}/leader');
  await store.clock.advance(ttlMs / 2);
  t.deepEqual([held.isHeld, store.keys.has('{job}/leader')], [false, false]);
  await held.release();
  t.true((await store.clock.until(next, 0)).isHeld);
});

test('the index of one lock is not the queue of another', async (t) => {
  const store = new LockStore();
  await lock(store.client(), 'shop', tryOnce);
  t.true((await lock(store.client(), '{shop}/tickets', tryOnce)).isHeld);
});

test('a waiter outlasts an outage that keeps its watch from starting', async (t) => {
  const store = new LockStore();
  const first = await lock(store.client(), 'job', { ttlMs });
  const client = store.client();
  // kvctl opens a connection for each watch.
  const watchChanges: typeof client.watchChanges = (...watch) => {
    if (store.clock.nowMs() < endMs) throw new RingraftError('UNREACHABLE', 'no node answers');
    return client.watchChanges(...watch);
  };
  const endMs = store.clock.nowMs() + 2000;
  const waiting = lock({ ...client, watchChanges }, 'job', { ttlMs });
  store.clock.after(2500, () => void first.release());
  t.true((await store.clock.until(waiting)).isHeld);
});

test('a waiter does not take the lock through a restored copy of its queue entry', async (t) => {
  const store = new LockStore();
  const first = await lock(store.client(), 'job', { ttlMs });
  const waiting = lock(store.client(), 'job', { ttlMs: 60_000 });
  await store.clock.advance(0);
  // A restore brings keys back with their revisions, but on another lease.
  const place = [...store.leases.keys()][1] ?? '';
  const copies = [...store.keys].filter(([, { leaseName }]) => leaseName === place).map(([key]) => key);
  const ticket = store.keys.get(place)?.revision ?? 0;
  store.leases.delete(place);
  store.clock.after(60_000, () => copies.map((key) => store.write(key)));
  await first.release();
  t.true((await store.clock.until(waiting, 120_000)).fencing > ticket);
});

const namesInQueue = async (store: LockStore, kind: 'lock' | 'semaphore') =>
  (await readQueue(store.client(), { name: '{job}', kind }, 1000)).map(({ holder, isHolder }) => [holder, isHolder]);

test('holders and waiters have names, and the values that other clients parse are unchanged', async (t) => {
  const store = new LockStore();
  const client = { ...store.client(), defaultHolder: 'host (pid 7)' };
  const held = await semaphore(client, 'job', 2, { ttlMs, holder: 'Zoë "1"' });
  await semaphore(client, 'job', 2, { ttlMs });
  const waiting = semaphore(client, 'job', 2, { ttlMs, holder: 'third' });
  await store.clock.advance(1);
  t.deepEqual(await namesInQueue(store, 'semaphore'), [
    ['Zoë "1"', true],
    ['host (pid 7)', true],
    ['third', false],
  ]);
  const shapesUnder = (prefix: string) =>
    [...store.keys].filter(([key]) => key.startsWith(prefix)).map(([, { value }]) => String(value).replace(/\d+/, 'N'));
  t.deepEqual(shapesUnder('{job}/semaphore/'), ['{"holding":N}', '{"holding":N}', '{}']);
  t.deepEqual(shapesUnder('{job}/tickets/semaphore-order/'), [
    '{"holding":N}',
    '{"holding":N}',
    '{"lockHolder":"third"}',
  ]);
  await held.release();
  await waiting;
  t.deepEqual(await namesInQueue(store, 'semaphore'), [
    ['host (pid 7)', true],
    ['third', true],
  ]);
});

test('a client whose value has no valid name is anonymous', async (t) => {
  const store = new LockStore();
  const values = ['{}', 'null', 'text', '{"lockHolder":7}', `{"lockHolder":"${'x'.repeat(201)}"}`];
  for (const [index, value] of values.entries()) {
    store.write(`{job}/lock/q${index}`, '{}');
    store.write(`{job}/tickets/lock-order/${index}-q${index}`, value);
  }
  t.deepEqual(
    await namesInQueue(store, 'lock'),
    values.map((_, index) => [null, index === 0]),
  );
});

test('an invalid name of a holder is refused before anything is written', async (t) => {
  const store = new LockStore();
  for (const holder of ['', 'x'.repeat(201), 7 as never])
    await t.throwsAsync(lock(store.client(), 'job', { ttlMs, holder }), { code: 'BAD_REQUEST' });
  t.is(store.leases.size, 0);
});
