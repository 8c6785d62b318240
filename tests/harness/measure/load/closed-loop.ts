/** A closed loop of the load generator, for the rate at which a cluster serves one kind of operation. */
import { systemClock } from '../../../../src/base/index.js';
import { type LoadOperation, LoadRun } from '../../../../src/tools/load-generator/index.js';
import { operationTimeoutMs } from '../runner/program.js';

/** The client times out every operation before this limit. */
const responseTimeoutMs = 2 * operationTimeoutMs;

/** The rate includes the wait for the last responses. Rejects if an operation does. */
export async function runClosedLoop(
  seconds: number,
  concurrency: number,
  runOperation: LoadOperation,
): Promise<readonly [perSecond: number, p99Ms: number]> {
  const run = new LoadRun({
    clock: systemClock,
    intensity: { type: 'closed', concurrency },
    runOperation,
    classifyError: () => undefined,
    warmupSeconds: 0,
    seconds,
    responseTimeoutMs,
  });
  await run.run();
  return [(1000 * run.measurements.ok) / (systemClock.nowMs() - run.startMs), run.measurements.latencyMs().p99];
}
