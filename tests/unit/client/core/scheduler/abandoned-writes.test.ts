/** Goal: the next write of a key whose write was given up gets a fence, however many such keys there are. */
import test from '#ava';
import { AbandonedWrites } from '../../../../../src/client/core/scheduler/abandoned-writes.js';
import type { Call } from '../../../../../src/protocol/calls/call.js';

const writeOf = (key: string) =>
  ({ sequence: 1, access: { bucket: 'b', key: Buffer.from(key), isWrite: true } }) as Call;

test('the oldest of 150,000 abandoned keys still need a fence, and few other keys do', (t) => {
  const abandoned = new AbandonedWrites();
  const writes = Array.from({ length: 150_000 }, (_, index) => writeOf(`lost/${index}`));
  for (const write of writes) abandoned.add(write);
  t.is(writes.filter((write) => !abandoned.hasAbandonedWriteOnKeys(write)).length, 0);

  const others = Array.from({ length: 10_000 }, (_, index) => writeOf(`other/${index}`));
  t.true(others.filter((write) => abandoned.hasAbandonedWriteOnKeys(write)).length < 200);
});
