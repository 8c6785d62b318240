/** Runs `child.ts` and parses its output. */
import { execFile } from 'node:child_process';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';

export type CountMode = 'copies' | 'heap' | 'unoptimized' | 'large';
export type CostMetrics = Record<string, number>;
export type ChildResult = {
  readonly workloads: Record<string, CostMetrics>;
  readonly codecs: Record<string, CostMetrics>;
};

const childPath = fileURLToPath(new URL('./child.js', import.meta.url));
/**
 * Large enough for everything that one workload allocates, because a garbage collection would spoil the measurement.
 */
const youngMegabytes = 512;
const heapArguments = [
  '--expose-gc',
  `--min-semi-space-size=${youngMegabytes}`,
  `--max-semi-space-size=${youngMegabytes}`,
  // V8 counts the young generation towards the limit at which a full collection begins.
  '--no-incremental-marking',
  '--initial-old-space-size=2048',
  // Only the young generation is measured, so no object may begin in the old one.
  '--no-allocation-site-pretenuring',
  // The order of compilation, and so the allocation, must not depend on threads and seeds.
  '--single-threaded',
  '--hash-seed=1',
  '--random-seed=1',
];

const modeArguments: Readonly<Record<CountMode, readonly string[]>> = {
  copies: [],
  large: [],
  heap: heapArguments,
  // How a loop over one message gets optimized varies by chance. Without optimization it is deterministic.
  unoptimized: [...heapArguments, '--no-opt'],
};

/** Rejects with what the child wrote to standard error when it failed. */
async function runChild(mode: CountMode): Promise<ChildResult> {
  const run = promisify(execFile);
  const childArguments = [...modeArguments[mode], childPath, mode];
  const { stdout } = await run(process.execPath, childArguments, { maxBuffer: 1e7 });
  return JSON.parse(stdout) as ChildResult;
}

const mergeCosts = (
  baseCosts: Record<string, CostMetrics>,
  extraCosts: Record<string, CostMetrics>,
): Record<string, CostMetrics> =>
  Object.fromEntries(Object.entries(baseCosts).map(([name, costs]) => [name, { ...costs, ...extraCosts[name] }]));

/** What is copied of values of 64 KiB. */
export const countLargeValueCopies = async (): Promise<Record<string, CostMetrics>> =>
  (await runChild('large')).workloads;

/** Collects all figures, one process at a time so that they do not compete for the processor. */
export async function countAll(): Promise<ChildResult> {
  const copyResult = await runChild('copies');
  const heapResult = await runChild('heap');
  const unoptimizedResult = await runChild('unoptimized');
  return {
    workloads: mergeCosts(copyResult.workloads, { ...heapResult.workloads, ...unoptimizedResult.workloads }),
    codecs: mergeCosts(copyResult.codecs, unoptimizedResult.codecs),
  };
}
