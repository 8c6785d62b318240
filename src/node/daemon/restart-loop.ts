/** A process may live several times as a node: it begins anew, without ending, when its state is to be renewed. */

export type Running = { stop(): Promise<void> };

/** Resolves once it was told to stop and has done so in good order. `begin` is given what ends a life for the next one. */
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
