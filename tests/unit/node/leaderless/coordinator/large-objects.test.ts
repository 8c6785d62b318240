/** Goal: large leaderless values are read a few at a time, and written only while there is memory. Method: a fake store on a virtual clock. */
import test from '#ava';
import type { BucketId } from '../../../../../src/base/index.js';
import type { CoordinatedRequest } from '../../../../../src/node/leaderless/coordinator/coordinated-request.js';
import { LargeObjectAdmission } from '../../../../../src/node/leaderless/coordinator/large-objects.js';
import { ReadBatcher } from '../../../../../src/node/leaderless/replicas/read-batcher.js';
import { ReplicaTasks } from '../../../../../src/node/leaderless/replicas/replica-tasks.js';
import { OperationKind } from '../../../../../src/protocol/wire/index.js';
import type { LeaderlessStore } from '../../../../../src/storage/state-machine/index.js';
import { VirtualClock } from '../../../../support/virtual-clock.js';

const keyOf = (at: number) => ({ bucketId: 1 as BucketId, key: Buffer.from(`k${at}`) });

/** No key is in memory. `calls` gets the number of keys in each call to the engine. */
function newTasks(valueBytes: number) {
  const clock = new VirtualClock();
  const calls: number[] = [];
  const found = { value: Buffer.alloc(valueBytes), revision: 1, expiresAtMs: 0 };
  const getMany: LeaderlessStore['getMany'] = (keys, _, callback) => {
    calls.push(keys.length);
    clock.defer(() =>
      callback(
        undefined,
        keys.map(() => found),
        new Map(),
      ),
    );
  };
  const store = { getCached: () => undefined, getMany } as unknown as LeaderlessStore;
  const tasks = new ReplicaTasks({ store, readBatcher: new ReadBatcher({ clock, store }) }, { isRemoved: false });
  return { clock, calls, tasks };
}

/** The calls for 1,000 tasks that read their key. */
async function callsFor(valueBytes: number, matches: (at: number) => boolean = () => true): Promise<number[]> {
  const { clock, calls, tasks } = newTasks(valueBytes);
  for (let at = 0; at < 1000; at++) {
    tasks.schedule([keyOf(at)], () => tasks.storedValueOf(keyOf(at)), {
      preempt: () => (matches(at) ? undefined : () => {}),
    });
  }
  await clock.advance(1);
  return calls;
}

const sumOf = (numbers: readonly number[]): number => numbers.reduce((sum, one) => sum + one, 0);

test('a lookup reads about 2 MiB of large values, and many small ones', async (t) => {
  const [large, small] = [await callsFor(250_000), await callsFor(100)];
  t.deepEqual([sumOf(large), Math.max(...large)], [1000, 8]);
  t.deepEqual([sumOf(small), Math.max(...small)], [1000, 128]);
});

test('no key is read for a caller that has given up', async (t) => {
  t.is(sumOf(await callsFor(100, (at) => at % 10 === 0)), 100);
});

test('overwrites that wait behind a read keep their order, and do not all become reads', async (t) => {
  const { clock, calls, tasks } = newTasks(100);
  const order: number[] = [];
  const schedule = (at: number): void =>
    tasks.schedule([keyOf(at)], () => {
      if (at === 0 || at === 200) tasks.storedValueOf(keyOf(at));
      if (at === 100) schedule(400);
      order.push(at);
    });
  for (let at = 0; at < 400; at++) schedule(at);
  await clock.advance(1);
  t.deepEqual([calls, order], [[8, 16], [...Array(401).keys()]]);
});

test('an overwrite that waits behind a lock runs only after the unlock', async (t) => {
  const { clock, tasks } = newTasks(100);
  let runCount = 0;
  tasks.schedule([keyOf(0)], () => tasks.storedValueOf(keyOf(0)));
  for (let at = 1; at <= 30; at++) {
    tasks.schedule([keyOf(at)], () => runCount++);
    if (at === 20) void tasks.lock();
  }
  await clock.advance(1);
  t.deepEqual([runCount, tasks.isLocked], [20, true]);
  tasks.unlock();
  await clock.advance(1);
  t.is(runCount, 30);
});

test('a small write to a large key is refused while memory is full, a delete is not, and both are while the store is behind', (t) => {
  const store = {
    pendingWriteBytes: 0,
    valueReader: { cachedStoredBytes: () => 250_000 } as unknown as LeaderlessStore['valueReader'],
  };
  const memory = { writeRefusalReason: (bytes: number) => `no space for ${bytes}`, isDiskBehind: () => false };
  const large = new LargeObjectAdmission({ clock: new VirtualClock(), store, memory, maxPendingWriteBytes: 10 });
  const delays = (): unknown[] =>
    [OperationKind.Touch, OperationKind.Delete].map((kind) =>
      large.busyReason({ operation: { kind }, key: keyOf(1), leaveQueue: () => {} } as CoordinatedRequest),
    );
  t.deepEqual(delays(), ['no space for 250000', undefined]);
  store.pendingWriteBytes = 11;
  t.deepEqual(delays(), Array(2).fill('the disk of this node is not keeping up with writes; retry later'));
});

test('uncached keys wait for a turn only while the engine returns one large object after another', (t) => {
  const store = {
    pendingWriteBytes: 0,
    valueReader: { cachedStoredBytes: () => undefined } as unknown as LeaderlessStore['valueReader'],
  };
  const large = new LargeObjectAdmission({ clock: new VirtualClock(), store, maxPendingWriteBytes: 10 });
  const request = (more?: Partial<CoordinatedRequest>) =>
    ({ key: keyOf(1), deadlineMs: Number.POSITIVE_INFINITY, ...more }) as CoordinatedRequest;
  const waits = (asked = request()): boolean => large.preemptRead(asked, () => {}) !== undefined;
  const read = (bytes: number): void => {
    const admitted = request({ leaveQueue: () => {} });
    waits(admitted);
    large.deferIfLarge(admitted, Buffer.alloc(bytes), () => {});
  };
  for (let count = 0; count < 7; count++) read(20_000);
  t.false(waits());
  read(20_000);
  t.true(waits());
  read(100);
  t.false(waits());
});
