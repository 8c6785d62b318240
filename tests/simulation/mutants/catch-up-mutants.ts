/** Known bugs of catching up behind a snapshot; see `mutants.ts`. */
import { LogRetention } from '../../../src/node/multiraft/snapshots/log-retention.js';

/** A leader keeps only as much of the log behind a snapshot as fits in its memory. */
function logTrimmedBehindSnapshot(): void {
  const { begin } = LogRetention.prototype;
  LogRetention.prototype.begin = function (this: LogRetention, ...args) {
    const retention = begin.apply(this, args);
    retention?.reader?.close();
    return retention && Object.assign(retention, { reader: undefined });
  };
}

export const catchUpMutants = { 'log-trimmed-behind-snapshot': logTrimmedBehindSnapshot } as const;
