/** Goal: only the store's own errors are completed, and only its silence becomes DENIED. */
import test from '#ava';
import { RingraftError } from '../../../../src/base/index.js';
import { addErrorContext, type ErrorContext, withErrorContext } from '../../../../src/client/core/index.js';
import { LockWait } from '../../../../src/client/locks/lock-wait.js';
import { VirtualClock } from '../../../support/virtual-clock.js';

const context = { bucket: 'b', events: { refusal: new RingraftError('DENIED', 'refused') } } as ErrorContext;
const owner = { run: async (change: () => unknown) => ({ result: change() }) };
addErrorContext(owner, ['run'], () => context, 0);

test("a node's response does not become DENIED", (t) => {
  const codes = ['TIMEOUT', 'UNREACHABLE', 'BUSY', 'NO_LEADER', 'NO_QUORUM'] as const;
  t.deepEqual(
    codes.map((code) => withErrorContext(new RingraftError(code, ''), context).code),
    ['DENIED', 'DENIED', 'BUSY', 'NO_LEADER', 'NO_QUORUM'],
  );
});

test('a lock that another client holds does not become DENIED', (t) => {
  const error = t.throws(() => new LockWait(new VirtualClock(), 'a', { waitMs: 0 }).onBlocked());
  t.like(withErrorContext(error, context), { code: 'TIMEOUT', fields: { bucket: 'b' } });
});

test("the error of a program's function does not become DENIED", async (t) => {
  const error = new RingraftError('TIMEOUT', 'of another store');
  const fail = (): never => {
    throw error;
  };
  await t.throwsAsync(owner.run(fail), { is: error });
});

test("a program's subclass is not copied", (t) => {
  const error = new (class extends RingraftError {})('TIMEOUT', 'own');
  t.is(withErrorContext(error, context), error);
});

test('a synchronous function stays synchronous', async (t) => {
  t.deepEqual(await owner.run(() => 1), { result: 1 });
});
