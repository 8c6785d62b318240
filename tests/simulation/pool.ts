/** Runs seeds in parallel processes and delivers the results as they arrive, in no particular order. */
import { fork } from 'node:child_process';
import { once } from 'node:events';
import { fileURLToPath } from 'node:url';
import type { SeedResult, SimMode } from './mode.js';
import type { MutantName } from './mutants/mutants.js';
import { assertNotStale } from './mutants/search/stale-mutant.js';
import type { WorkerRequest } from './worker.js';

export type PoolOptions = {
  readonly from: number;
  readonly seeds: number;
  readonly jobs: number;
  readonly mode: SimMode;
  readonly mutant: MutantName | undefined;
  /** One in this many seeds runs twice, to check determinism. */
  readonly repeatEvery: number;
  /** Returning false stops new seeds from starting. */
  readonly onResult: (result: SeedResult) => boolean;
};

/** These save CPU time: a run makes much short-lived garbage, and each mutant makes V8 optimize code again. */
const workerFlags = [
  '--enable-source-maps',
  '--min-semi-space-size=32',
  '--max-semi-space-size=32',
  '--no-turbo-inlining',
  '--single-threaded-gc',
];
const workerPath = fileURLToPath(new URL('./worker.js', import.meta.url));

/** A process that runs one seed at a time. */
export class SeedWorker {
  private readonly child = fork(workerPath, { execArgv: workerFlags });

  readonly run = async (request: WorkerRequest): Promise<SeedResult> => {
    const { child } = this;
    const { seed, mutant } = request;
    const result = await new Promise<SeedResult>((resolve, reject) => {
      const onExit = (code: number | null): void =>
        reject(
          new Error(`seed ${seed}${mutant === undefined ? '' : ` of ${mutant}`} ended its process with code ${code}`),
        );
      child.once('exit', onExit);
      child.once('message', (response: SeedResult) => {
        child.off('exit', onExit);
        resolve(response);
      });
      child.send(request, (error) => error && reject(error));
    });
    if (mutant !== undefined) assertNotStale(mutant, seed, result.failure);
    return result;
  };

  async stop(): Promise<void> {
    if (this.child.kill()) await once(this.child, 'exit');
  }
}

/** Calls `job` for each of `count` workers. The first error stops them all. */
export async function withWorkers(count: number, job: (worker: SeedWorker) => Promise<void>): Promise<void> {
  const workers = Array.from({ length: count }, () => new SeedWorker());
  try {
    await Promise.all(workers.map(job));
  } finally {
    await Promise.all(workers.map((worker) => worker.stop()));
  }
}

export function runPool({ from, seeds, jobs, mode, mutant, repeatEvery, onResult }: PoolOptions): Promise<void> {
  let nextSeed = from;
  let shouldContinue = true;
  return withWorkers(jobs, async ({ run }) => {
    while (shouldContinue && nextSeed < from + seeds) {
      const seed = nextSeed++;
      if (!onResult(await run({ seed, mode, mutant, repeat: seed % repeatEvery === 0 ? 'always' : 'on failure' })))
        shouldContinue = false;
    }
  });
}
