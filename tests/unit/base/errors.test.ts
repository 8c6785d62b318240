/** Goal: an error gives a program the facts that it needs to react. */
import test from '#ava';
import { ConflictError, errorCodes, isRingraftError, RingraftError } from '../../../src/base/index.js';

test('an error is retryable only if the operation did not happen and the cause is transient', (t) => {
  const retried = errorCodes.filter((code) => new RingraftError(code, '').mayRetry);
  const expected = ['NO_LEADER', 'NOT_LEADER', 'NO_QUORUM', 'TIMEOUT', 'BUSY', 'WRONG_SHARD', 'DISK_FULL', 'CORRUPT'];
  t.deepEqual(retried, [...expected, 'UNREACHABLE', 'TOO_STALE']);
  t.false(new RingraftError('TIMEOUT', '', { happened: 'unknown' }).mayRetry);
});

test('a conflict carries the current revision, as a property and among the fields', (t) => {
  const error = new ConflictError('it changed', 7);
  t.true(isRingraftError(error, 'CONFLICT'));
  t.false(isRingraftError(error, 'TIMEOUT'));
  t.deepEqual([error.revision, error.fields, error.happened, error.mayRetry], [7, { revision: 7 }, 'no', false]);
});

test("a program's subclass matches only its own instances", (t) => {
  class SoldOutError extends ConflictError {}
  const [own, conflict] = [new SoldOutError('sold out', 1), new ConflictError('it changed', 1)];
  t.deepEqual([own instanceof SoldOutError, own instanceof ConflictError, isRingraftError(own)], [true, true, true]);
  t.false(conflict instanceof SoldOutError);
  t.false(new RingraftError('CONFLICT', '') instanceof ConflictError);
  for (const other of [undefined, null, 'CONFLICT', new Error(), { ...conflict }]) t.false(isRingraftError(other));
});
