/** Restarts the node within one process, for example to renew its state. Each run is a new incarnation. */

export type Running = { stop(): Promise<void> };

/**
 * Resolves after `stopping` is aborted and the node has stopped cleanly. `begin` receives a callback that requests a
 * restart.
 */
export async function runRestartLoop(
  begin: (again: () => void) => Promise<Running>,
  stopping: AbortSignal,
): Promise<void> {
  while (!stopping.aborted) {
    let end = (): void => {};
    const ended = new Promise<void>((resolve) => {
      end = resolve;
    });
    stopping.addEventListener('abort', end, { once: true });
    const running = await begin(end);
    if (!stopping.aborted) await ended;
    await running.stop();
    stopping.removeEventListener('abort', end);
  }
}
