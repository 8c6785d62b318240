/** Known bugs of snapshot scans; see `mutants.ts`. */
import { ScanWritePauses } from '../../../src/node/multiraft/backups/scan-pauses.js';
import { readAllOrThrow } from '../../../src/storage/state-machine/records/isolated-reads.js';
import { PinnedRecords } from '../../../src/storage/state-machine/records/pinned-records.js';
import { BucketView } from '../../../src/storage/state-machine/views/bucket-view.js';

/** A key that a committed transaction has locked shows its old value. */
function snapshotIgnoresDecisions(): void {
  BucketView.prototype.applyDecidedTransactions = () => {};
}

/** Each node captures its shards at its own moment. */
function snapshotWithoutPause(): void {
  ScanWritePauses.prototype.begin = () => ({ isIntact: () => true, end: () => {} });
}

/** The keys are those of the moment, but their values are the engine's current ones. */
function snapshotReadsLaterValues(): void {
  PinnedRecords.prototype.getMany = function (this: PinnedRecords, keys) {
    return readAllOrThrow(this['engine'], keys);
  };
}

export const snapshotMutants = {
  'snapshot-ignores-decisions': snapshotIgnoresDecisions,
  'snapshot-without-pause': snapshotWithoutPause,
  'snapshot-reads-later-values': snapshotReadsLaterValues,
} as const;
