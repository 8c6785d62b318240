/** Restarts the node within one process, for example to renew its state. Each run is a new incarnation. */

export type RunningIncarnation = { stop(): Promise<void> };

/**
 * Resolves after `stopping` is aborted and the node has stopped cleanly. `startNode` receives a callback that requests a
 * restart.
 */
export async function runRestartLoop(
  startNode: (requestRestart: () => void) => Promise<RunningIncarnation>,
  stopping: AbortSignal,
): Promise<void> {
  while (!stopping.aborted) {
    const { promise: incarnationEnded, resolve } = Promise.withResolvers<void>();
    const endIncarnation = (): void => resolve();
    stopping.addEventListener('abort', endIncarnation, { once: true });
    const incarnation = await startNode(endIncarnation);
    if (!stopping.aborted) await incarnationEnded;
    await incarnation.stop();
    stopping.removeEventListener('abort', endIncarnation);
  }
}
