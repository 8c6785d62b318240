/** Runs a benchmark program as the command of this process. */
import { isRingraftError } from '../../../../src/base/index.js';
import { type ProgramRun, runAndExit } from '../../../support/program-runner.js';

/** Reports progress on standard error, because standard output has the result. */
export function log(text: string): void {
  process.stderr.write(`${process.uptime().toFixed(1).padStart(7)} s  ${text}\n`);
}

export function runCommand(run: ProgramRun['run']): void {
  runAndExit({ run, usageOf: (error) => (isRingraftError(error, 'BAD_REQUEST') ? error.message : undefined) });
}
