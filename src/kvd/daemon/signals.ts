/** Turns termination signals into a graceful stop of kvd, and SIGHUP into a reload. */
import type { Logger } from '../../base/index.js';
import { exitCodes } from './exit-codes.js';
import type { ParentLink } from './processes/parent-link.js';

/**
 * The result is aborted by the first signal, and a second signal ends the process. A supervised child treats all
 * signals as one, because terminals and systemd signal every process and the supervisor forwards its own too.
 */
export function stopOnSignals(logger: Logger, parent: ParentLink | undefined): AbortSignal {
  const stopping = new AbortController();
  const stop = (signal: string): void => {
    if (stopping.signal.aborted && parent === undefined) process.exit(exitCodes.error);
    if (stopping.signal.aborted) return;
    logger.info({ signal }, 'stopping: transferring leaderships');
    stopping.abort();
  };
  process.on('SIGTERM', () => stop('SIGTERM'));
  process.on('SIGINT', () => stop('SIGINT'));
  // The child exits as a killed single node would, so that its directory is free when the service restarts.
  parent?.onDisconnect(() => {
    logger.error(
      {},
      'stopping at once: the process that started this one has ended. Start kvd again, unless its service manager does',
    );
    process.exit(exitCodes.error);
  });
  return stopping.signal;
}

/** Returns a function that sets the action for SIGHUP. If a signal has come in the meantime, the action runs at once. */
export function listenForHangUps(): (action: () => void) => void {
  let isPending = false;
  let onHangUp = (): void => {
    isPending = true;
  };
  process.on('SIGHUP', () => onHangUp());
  return (action) => {
    onHangUp = action;
    if (isPending) action();
  };
}
