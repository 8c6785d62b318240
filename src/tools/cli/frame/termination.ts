/** Lets a command clean up when it is terminated. */

/** Returns a signal that aborts on Ctrl-C, SIGTERM or SIGHUP. The last two would otherwise end the process at once. */
export function terminationSignal(interruptSignal: AbortSignal): {
  readonly signal: AbortSignal;
  removeListeners(): void;
} {
  const controller = new AbortController();
  const abort = (): void => controller.abort();
  const signals = ['SIGTERM', 'SIGHUP'] as const;
  for (const name of signals) process.on(name, abort);
  return {
    signal: AbortSignal.any([interruptSignal, controller.signal]),
    removeListeners() {
      for (const name of signals) process.off(name, abort);
    },
  };
}
