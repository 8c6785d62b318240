/** Instances of a program that declare the same unique index. */
import { isRingraftError } from '../../../../src/base/index.js';
import type { ClusterMap } from '../../../../src/protocol/wire/index.js';
import { createUniqueIndex } from '../../../../src/router/admin-tasks/index.js';
import type { ClusterScenario } from '../cluster-scenario.js';

const name = 'default';
export const indexNames = { name, index: 'email' };
export const command = { ...indexNames, on: '$.email' };
export const timeoutMs = 5000;
/** The time in which every shard learns of a change of the constraint. */
export const propagationMs = 2000;

export const outcomeOf = (call: Promise<unknown>): Promise<string> =>
  call.then(
    () => 'ok',
    (error: unknown) => {
      if (!isRingraftError(error)) throw error;
      return error.code;
    },
  );

export const indexOf = ({ buckets }: ClusterMap) => buckets.find((bucket) => bucket.name === name)?.indexes?.[0];

/** Resolves with `ok` or an error code. All users have the same address. */
export const putUser = (s: ClusterScenario, key: string): Promise<string> =>
  s.wait(outcomeOf(s.client.raw.put(name, key, JSON.stringify({ email: 'a@example.org' }))));

export async function deleteUser(s: ClusterScenario, key: string): Promise<void> {
  await s.wait(s.client.raw.delete(name, key));
}

export async function startWithUsers(s: ClusterScenario, keys: readonly string[]): Promise<void> {
  await s.start();
  for (const key of keys) {
    const outcome = await putUser(s, key);
    if (outcome !== 'ok') throw new Error(`the put of ${key} failed with ${outcome}`);
  }
}

export const waitOptions = (s: ClusterScenario) => ({
  clock: s.client.process.clock,
  signal: new AbortController().signal,
  timeoutMs,
});

export const declare = (s: ClusterScenario, options = {}) =>
  createUniqueIndex(s.client.raw, command, { ...waitOptions(s), ...options });
