/**
 * Decides when each job of a test run starts. Real clusters depend on their timers, so the machine must not be overloaded.
 *
 * Invariants:
 * 1. One job runs for each core. Another starts only after a period in which the machine had idle time.
 * 2. At most two jobs run for each core, since the idle time of a container's host says nothing about its CPU quota.
 * 3. While jobs that mostly wait are queued, those that only compute get at most half of the cores.
 */
import { availableParallelism, cpus, getPriority } from 'node:os';
import { type Clock, systemClock } from '../../../src/base/index.js';

export type MachineLoad = {
  readonly clock: Clock;
  readonly cores: number;
  /** The time that all cores together have spent idle, or on work that gives way to the jobs. */
  idleMs(): number;
};

export const idleCheckIntervalMs = 500;
const minIdleCores = 0.3;

const thisMachine: MachineLoad = {
  clock: systemClock,
  cores: Math.min(availableParallelism(), 8),
  idleMs: () => cpus().reduce((sum, { times }) => sum + times.idle + (getPriority() > 0 ? 0 : times.nice), 0),
};

type JobKind = 'computing' | 'waiting';

/** Resolves with the results in the order in which the jobs ended. */
export function runAll<T>(
  jobs: Readonly<Record<JobKind, readonly (() => Promise<T>)[]>>,
  { clock, cores, idleMs }: MachineLoad = thisMachine,
): Promise<readonly T[]> {
  const queued = { computing: [...jobs.computing], waiting: [...jobs.waiting] };
  const running = { computing: 0, waiting: 0 };
  const results: T[] = [];
  return new Promise((resolve, reject) => {
    const tryStartJob = (maxJobs: number): boolean => {
      if (running.computing + running.waiting >= maxJobs) return false;
      const mayCompute = queued.waiting.length === 0 || running.computing + 1 <= cores / 2;
      const kind = mayCompute && queued.computing.length > 0 ? 'computing' : 'waiting';
      const job = queued[kind].shift();
      if (job === undefined) return false;
      running[kind]++;
      job().then((result) => {
        running[kind]--;
        results.push(result);
        fillCores();
      }, reject);
      return true;
    };
    const watchIdleTime = (previousIdleMs = idleMs()) =>
      clock.after(idleCheckIntervalMs, () => {
        if (idleMs() - previousIdleMs >= minIdleCores * idleCheckIntervalMs) tryStartJob(2 * cores);
        timer = watchIdleTime();
      });
    let timer = watchIdleTime();
    const fillCores = (): void => {
      while (tryStartJob(cores));
      if (running.computing + running.waiting > 0) return;
      timer.cancel();
      resolve(results);
    };
    fillCores();
  });
}
