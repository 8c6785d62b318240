/** Runs seeds in parallel processes and delivers the results as they arrive, in no particular order. */
import { fork } from 'node:child_process';
import { fileURLToPath } from 'node:url';
import type { Mode, SeedResult } from './mode.js';
import type { MutantName } from './mutants.js';
import { assertNotStale } from './stale-mutant.js';
import type { WorkerRequest } from './worker.js';

export type PoolOptions = {
  readonly from: number;
  readonly seeds: number;
  readonly jobs: number;
  readonly mode: Mode;
  readonly mutant: MutantName | undefined;
  /** One in this many seeds runs twice, to check determinism. */
  readonly checkEvery: number;
  /** Returning false stops new seeds from starting. */
  readonly onResult: (result: SeedResult) => boolean;
};

const workerPath = fileURLToPath(new URL('./worker.js', import.meta.url));

export function runPool(options: PoolOptions): Promise<void> {
  let next = options.from;
  const end = options.from + options.seeds;
  let goesOn = true;
  const job = (): Promise<void> =>
    new Promise((resolve, reject) => {
      const child = fork(workerPath, options.mutant === undefined ? [] : [options.mutant], {
        execArgv: ['--enable-source-maps'],
      });
      let running: number | undefined;
      const feed = (): void => {
        if (!goesOn || next >= end) {
          running = undefined;
          child.kill();
          resolve();
          return;
        }
        running = next++;
        const twice = options.checkEvery > 0 && running % options.checkEvery === 0;
        const request: WorkerRequest = { seed: running, mode: options.mode, twice };
        child.send(request);
      };
      child.on('message', (answer: SeedResult) => {
        try {
          if (options.mutant !== undefined) assertNotStale(options.mutant, answer.seed, answer.failure);
        } catch (error) {
          goesOn = false;
          reject(error);
          feed();
          return;
        }
        if (!options.onResult(answer)) goesOn = false;
        feed();
      });
      child.on('exit', (code) => {
        if (running !== undefined) reject(new Error(`seed ${running} ended its process with code ${code}`));
      });
      feed();
    });
  return Promise.all(Array.from({ length: options.jobs }, job)).then(() => {});
}
