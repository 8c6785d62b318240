/**
 * Runs a long-running program of tests/ and sets its exit code: 0 if all checks held, 1 if one did not or the program
 * failed, 2 for a usage error, and 130 after a signal, once everything that it started has been stopped.
 */

/** The run was stopped by a signal. */
export class RunStoppedError extends Error {}

export type ProgramRun = {
  /** Returns the exit code. SIGINT, SIGTERM and SIGHUP abort `stop` with `RunStoppedError`. */
  run(stop: AbortSignal): Promise<number>;
  /** The message for a usage error, or undefined for any other error. */
  usageOf(error: unknown): string | undefined;
};

/** Runs the program and then exits the process. */
export function runAndExit({ run, usageOf }: ProgramRun): void {
  const stopping = new AbortController();
  // The first signal stops the run. A second one changes nothing, because the child processes must still be stopped.
  for (const signal of ['SIGINT', 'SIGTERM', 'SIGHUP'] as const) {
    process.on(signal, () => stopping.abort(new RunStoppedError()));
  }
  run(stopping.signal).then(
    // Standard output may be a pipe that is still being read.
    (code) => process.stdout.write('', () => process.exit(code)),
    (error: unknown) => {
      const usage = usageOf(error);
      const isStopped = error instanceof RunStoppedError;
      const text = isStopped ? 'stopped' : (usage ?? String((error as Error).stack ?? error));
      process.stderr.write(`${text}\n`);
      process.exit(isStopped ? 130 : usage === undefined ? 1 : 2);
    },
  );
}

/** Returns the result of `work`, unless the run is stopped first; `work` then continues and its result is ignored. */
export async function unlessStopped<T>(stop: AbortSignal, work: () => Promise<T>): Promise<T> {
  stop.throwIfAborted();
  const stopped = new Promise<never>((_, reject) => {
    stop.addEventListener('abort', () => reject(stop.reason));
  });
  return Promise.race([stopped, work()]);
}
