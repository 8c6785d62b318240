/** Instances of a program that declare the same unique index, and that a scenario can stop at an exact step. */
import { isRingraftError } from '../../../src/base/index.js';
import { createUniqueIndex, type IndexClient } from '../../../src/client/admin/index.js';
import type { ClusterScenario } from '../scenarios/cluster-scenario.js';

const name = 'default';
export const declarationTimeoutMs = 5000;

const outcomeOf = (call: Promise<unknown>): Promise<string> =>
  call.then(
    () => 'ok',
    (error: unknown) => {
      if (!isRingraftError(error)) throw error;
      return error.code;
    },
  );

/** Resolves with `ok` or an error code. All users have the same address. */
export const putUser = (s: ClusterScenario, key: string): Promise<string> =>
  s.wait(outcomeOf(s.client.raw.put(name, key, JSON.stringify({ email: 'a@example.org' }))));

export async function deleteUser(s: ClusterScenario, key: string): Promise<void> {
  await s.wait(s.client.raw.delete(name, key));
}

export async function startWithDuplicates(s: ClusterScenario): Promise<void> {
  await s.start();
  for (const key of ['anna', 'ben']) {
    const outcome = await putUser(s, key);
    if (outcome !== 'ok') throw new Error(`the put of ${key} failed with ${outcome}`);
  }
}

/** A moment before an instance asks the manager for a state of the constraint, or after the response. */
type Step = `${'before' | 'after'} ${'checking' | 'kept' | 'none'}`;

/** Runs an instance until the step. The returned function lets it go on, and resolves with `ok` or an error code. */
export async function declareUntil(s: ClusterScenario, step: Step): Promise<() => Promise<string>> {
  const { raw, process } = s.client;
  let resume: (() => void) | undefined;
  const pass = async (currentStep: string): Promise<void> => {
    if (currentStep !== step || resume !== undefined) return;
    await new Promise<void>((resolve) => {
      resume = resolve;
    });
  };
  const client: IndexClient = {
    nodeStatus: raw.nodeStatus.bind(raw),
    find: raw.find.bind(raw),
    get: raw.get.bind(raw),
    bucketNamed: raw.bucketNamed.bind(raw),
    async manage(request, ...otherArgs) {
      if (request.op === 'setUnique') await pass(`before ${request.unique}`);
      const response = await raw.manage(request, ...otherArgs);
      if (request.op === 'setUnique') await pass(`after ${request.unique}`);
      return response;
    },
  };
  const options = { clock: process.clock, signal: new AbortController().signal, timeoutMs: declarationTimeoutMs };
  const outcome = outcomeOf(createUniqueIndex(client, { name, index: 'email', on: '$.email' }, options));
  await s.until(() => resume !== undefined, 20_000, `an instance reaches the step "${step}"`);
  return () => {
    resume?.();
    return outcome;
  };
}

/** The time in which every shard learns of a change of the constraint. */
export const propagationMs = 2000;
