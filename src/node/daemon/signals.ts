/** What tells a kvd to stop. */
import type { Logger } from '../../base/index.js';
import { exitCodes } from './exit-codes.js';
import type { ParentLink } from './parent-link.js';

/**
 * Aborted by the first signal; a second one ends the process. One of several processes takes them all for one: terminals and systemd
 * signal every process, and the parent passes its own on besides.
 */
export function stopOnSignals(logger: Logger, parent: ParentLink | undefined): AbortSignal {
  const stopping = new AbortController();
  const stop = (signal: string): void => {
    if (stopping.signal.aborted && parent === undefined) process.exit(exitCodes.error);
    if (stopping.signal.aborted) return;
    logger.info({ signal }, 'stopping: handing leaderships over');
    stopping.abort();
  };
  process.on('SIGTERM', () => stop('SIGTERM'));
  process.on('SIGINT', () => stop('SIGINT'));
  // As a single node ends that is killed. So its directory is free when the service is started again.
  parent?.whenGone(() => {
    logger.error({}, 'stopping at once: the process that started this one has ended');
    process.exit(exitCodes.error);
  });
  return stopping.signal;
}
