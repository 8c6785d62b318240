/** Goal: the queue keeps call order, creates the operations of batches lazily, and drops expired ones. */
import test from '#ava';
import { AdmissionQueue } from '../../../../src/client/core/admission-queue.js';

type Queued = { readonly index: number; readonly deadlineMs: number };

import { countHeld } from '../../../support/reachable.js';

const operation = (index: number, deadlineMs: number): Queued => ({ index, deadlineMs });

function drain(line: AdmissionQueue<Queued>): number[] {
  const order: number[] = [];
  for (let next = line.peek(); next !== undefined; next = line.peek()) {
    line.shift();
    order.push(next.index);
  }
  return order;
}

test('the queue is first in, first out, batches included', (t) => {
  const line = new AdmissionQueue<Queued>();
  line.push(operation(1, 10));
  line.pushLazily(3, (at) => (at === 1 ? undefined : operation(10 + at, 10)));
  line.push(operation(2, 10));
  t.deepEqual(drain(line), [1, 10, 12, 2]);
  t.is(line.length, 0);
});

test('a batch creates its operations only when they are next', (t) => {
  const line = new AdmissionQueue<Queued>();
  let made = 0;
  line.pushLazily(1_000_000, (at) => {
    made++;
    return operation(at, 10);
  });
  line.peek();
  line.shift();
  line.peek();
  t.is(made, 2);
});

test('a long queue returns every operation', (t) => {
  const line = new AdmissionQueue<Queued>();
  for (let at = 0; at < 10_000; at++) line.push(operation(at, 10));
  t.deepEqual(
    drain(line),
    Array.from({ length: 10_000 }, (_, at) => at),
  );
});

test('a queue retains no dequeued operation, however short it is and whatever still waits', async (t) => {
  const line = new AdmissionQueue<Queued>();
  const taken: WeakRef<object>[] = [];
  for (let at = 0; at < 10; at++) {
    const batch = { bytes: Buffer.alloc(10) };
    taken.push(new WeakRef(batch));
    line.pushLazily(1, () => operation(batch.bytes.length, 10));
  }
  t.is(drain(line).length, 10);
  line.push(operation(1, 10));
  t.is(await countHeld(taken), 0);
  t.is(line.length, 1);
});

test('expired operations leave the queue, and the rest keep their order', (t) => {
  const line = new AdmissionQueue<Queued>();
  line.push(operation(1, 5));
  line.push(operation(2, 20));
  line.pushLazily(2, (at) => operation(10 + at, 100));
  line.push(operation(3, 5));
  const expired: number[] = [];
  line.expire(10, ({ index }) => expired.push(index));
  t.deepEqual(expired, [1, 3]);
  t.deepEqual(drain(line), [2, 10, 11]);
});

test('draining the queue returns everything, including operations not yet created', (t) => {
  const line = new AdmissionQueue<Queued>();
  line.pushLazily(3, (at) => operation(at, 10));
  line.peek();
  line.push(operation(9, 10));
  const expired: number[] = [];
  line.clear(({ index }) => expired.push(index));
  t.deepEqual(
    expired.sort((a, b) => a - b),
    [0, 1, 2, 9],
  );
  t.is(line.peek(), undefined);
});
