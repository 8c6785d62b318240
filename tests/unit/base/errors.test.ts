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
