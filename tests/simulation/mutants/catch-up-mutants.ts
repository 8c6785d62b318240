/** Known bugs of catching up behind a snapshot; see `mutants.ts`. */

import { LogRetention } from '../../../src/node/multiraft/snapshots/log-retention.js';
import { setReadonly } from '../../support/patching.js';

/** A leader keeps only as much of the log behind a snapshot as fits in its memory. */
function logTrimmedBehindSnapshot(): void {
  const { begin } = LogRetention.prototype;
  LogRetention.prototype.begin = function (this: LogRetention, ...args) {
    const retention = begin.apply(this, args);
    retention?.reader?.close();
    if (retention !== undefined) setReadonly(retention, 'reader', undefined);
    return retention;
  };
}

export const catchUpMutants = { 'log-trimmed-behind-snapshot': logTrimmedBehindSnapshot } as const;
