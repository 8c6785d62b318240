/** Instances of a program that declare the same unique index. A scenario can stop those of a release at an exact step. */
import { isRingraftError, pause } from '../../../../src/base/index.js';
import { createUniqueIndex, fetchMap, findDuplicateValues, isAllUnique } from '../../../../src/client/admin/index.js';
import type { ClusterMap } from '../../../../src/protocol/wire/index.js';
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

/** A moment before an instance asks the manager for a state of the constraint, or after the response. */
type Step = `${'before' | 'after'} ${'checking' | 'kept' | 'none'}`;

/** The requests of a client of release 0.5. Its waits have no timeout. */
export async function declareAsReleased(s: ClusterScenario, pass = async (_: Step) => {}): Promise<string> {
  const { raw, process } = s.client;
  const setUnique = async (unique: 'checking' | 'kept' | 'none'): Promise<void> => {
    await pass(`before ${unique}`);
    await raw.manage({ op: 'setUnique', ...indexNames, unique }, timeoutMs);
    await pass(`after ${unique}`);
  };
  const untilAllNodes = async (isMet: (state: { part: number; isUnique?: boolean }) => boolean): Promise<void> => {
    for (;;) {
      const statuses = await Promise.all(s.map.nodes.map(({ id }) => raw.nodeStatus(id, timeoutMs)));
      if (statuses.every(({ indexes }) => indexes?.some(isMet))) return;
      await pause(process.clock, 250);
    }
  };
  await raw.manage({ op: 'createIndex', ...command, unique: true }, timeoutMs);
  await untilAllNodes(({ part }) => part === 1);
  await setUnique('checking');
  await untilAllNodes(({ isUnique }) => isUnique === true);
  if (isAllUnique(await findDuplicateValues(raw, indexNames))) return setUnique('kept').then(() => 'ok');
  if (indexOf(await fetchMap(raw, timeoutMs))?.unique === 'kept') return 'ok';
  await setUnique('none');
  return 'NOT_UNIQUE';
}

type StoppedInstance = {
  /** Lets the instance go on, and resolves with `ok` or an error code. */
  finish(): Promise<string>;
  runUntil(step: Step): Promise<void>;
};

export async function declareReleasedUntil(s: ClusterScenario, firstStop: Step): Promise<StoppedInstance> {
  let nextStop: Step | undefined = firstStop;
  let resume: (() => void) | undefined;
  const pass = async (step: Step): Promise<void> => {
    if (step !== nextStop) return;
    await new Promise<void>((resolve) => {
      resume = resolve;
    });
  };
  const goOn = (step: Step | undefined): void => {
    nextStop = step;
    resume?.();
    resume = undefined;
  };
  const runUntil = async (step: Step): Promise<void> => {
    goOn(step);
    await s.until(() => resume !== undefined, 20_000, `an instance reaches the step "${step}"`);
  };
  const outcome = declareAsReleased(s, pass).catch((error: unknown) => outcomeOf(Promise.reject(error)));
  await runUntil(firstStop);
  return {
    runUntil,
    finish() {
      goOn(undefined);
      return s.wait(outcome);
    },
  };
}
