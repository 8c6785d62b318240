/**
 * Tells whether a reader's last revision belongs to a write that the bucket has lost. A restore, a forced recovery and a
 * forced promotion make the sequence leap, and the lost revisions lie at the start of that gap. A bucket's head does not
 * tell a leap from a purge, and overwritten revisions leave a gap too, so a gap counts only with a sign of its cause.
 */
import type { BucketHead, VersionPage } from '../../../protocol/wire/index.js';
import { type OrderedReads, retainedVersionsQuery } from './ordered-reads.js';
import { allKeysSelection, type OrderedBucket } from './version-requests.js';

/** A restore leaves out more revisions than this. */
const minRestoreGap = 500_000;
/** A forced recovery leaves out more revisions than this, which writes alone do not. */
const minRecoveryGap = 2 ** 35;

/** Reads nothing unless the head allows a leap after the revision. Rejects like `OrderedReads.read`. */
export async function isLostRevision(
  reads: Pick<OrderedReads, 'read'>,
  bucket: OrderedBucket,
  { revision, head }: { readonly revision: number; readonly head: BucketHead },
  timeoutMs: number,
): Promise<boolean> {
  if (revision === 0 || head.vanishedAfter - revision < minRestoreGap) return false;
  const firstAfter = (after: number): Promise<VersionPage> =>
    reads.read(
      bucket,
      allKeysSelection,
      { ...retainedVersionsQuery, after, withoutValues: true, maxCount: 1 },
      timeoutMs,
    );
  const nextPage = await firstAfter(revision - 1);
  const gap = (nextPage.versions[0]?.revision ?? nextPage.upTo) - revision;
  if (gap < minRestoreGap) return false;
  if (bucket.replaces !== undefined || gap >= minRecoveryGap) return true;
  // A bucket that was restored into a new cluster is younger than its versions. One of the configuration has no known age.
  const [oldest] = (await firstAfter(0)).versions;
  return oldest !== undefined && oldest.writtenAtMs < (bucket.createdAtMs ?? Number.POSITIVE_INFINITY);
}
