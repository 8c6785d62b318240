/** Sequences that random calls would hardly hit. The model judges them like any other. */
import { type Door, supportedOptionsOf } from './door.js';
import { keys } from './generator.js';
import type { ModelSession } from './session.js';
import { callOf, type ModelCall } from './vocabulary.js';

/**
 * A transaction writes, and reads more than a response can hold: first only in JSON, where each of these bytes takes
 * six, then in any form. An API may refuse it with TOO_LARGE, but then nothing must have changed.
 */
export async function oversizedTransactions(
  session: ModelSession,
  doors: readonly Door[],
  setupDoor: Door,
): Promise<void> {
  const readKeys = ['a.1', 'a.2', 'b.1'];
  const parts = [callOf('txn.incr', 'large', 'c'), ...readKeys.map((key) => callOf('txn.get', 'large', key))];
  for (const bytes of [70_000, 400_000]) {
    for (const key of readKeys)
      await session.run({ door: setupDoor, call: callOf('put', 'large', key, '\x01'.repeat(bytes)) });
    for (const door of doors.filter(({ ops }) => ops.includes('txn'))) {
      await session.run({ door, call: { ...callOf('txn', 'large'), parts } }, 'TOO_LARGE');
    }
  }
}

/**
 * Each API sends a write that a unique index refuses and one that it accepts. Both are retried after the value is free,
 * and after the index is gone.
 */
export async function requestIdsWithUniqueIndex(
  session: ModelSession,
  doors: readonly Door[],
  admin: Door,
): Promise<void> {
  const runAsAdmin = (...args: Parameters<typeof callOf>): Promise<unknown> =>
    session.run({ door: admin, call: callOf(...args) });
  const user = (email: string): string => JSON.stringify({ email });
  for (const key of keys) await runAsAdmin('del', 'users', key);
  await runAsAdmin('createIndex', 'users', 'email', '$.email', { unique: true });
  await runAsAdmin('put', 'users', 'a.1', user('taken'));
  const steps = doors.flatMap((door, at) =>
    (['put', 'txn', 'transact'] as const)
      .filter((op) => door.ops.includes(op) && supportedOptionsOf(door, op).includes('requestId'))
      .flatMap((op) =>
        ['taken', `free ${at} ${op}`].map((email) => {
          const put = callOf(op === 'put' ? op : `${op}.put`, 'users', 'b.1', user(email));
          const options = { requestId: `unique ${at} ${op} ${email}` };
          const call: ModelCall =
            op === 'put' ? { ...put, options } : { ...callOf(op, 'users', '', '', options), parts: [put] };
          return { door, call };
        }),
      ),
  );
  for (const step of steps) await session.run(step);
  await runAsAdmin('del', 'users', 'a.1');
  for (const step of steps) await session.run(step);
  await runAsAdmin('dropIndex', 'users', 'email');
  for (const step of steps) await session.run(step);
}
