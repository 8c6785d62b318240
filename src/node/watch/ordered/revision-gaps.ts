/**
 * Finds the changes that a watcher misses because only the history is left of them. Every change of an ordered bucket takes the
 * next revision, so a revision without a version is such a change. Its key is unknown.
 */
import type { RevisionGap, VersionPage } from '../../../protocol/wire/index.js';
import type { KeySelection } from '../prefix-index.js';
import type { OrderedBucket } from './version-requests.js';

/** The revisions above `after`, up to `upTo`. */
type RevisionRange = { readonly after: number; readonly upTo: number };

/** A longer range is reported as a gap without a proof. */
const maxSearchedPages = 4;

/** Spans the revisions of the range that a page of all keys lacks. */
export function gapIn({ versions }: VersionPage, { after, upTo }: RevisionRange): RevisionGap | undefined {
  const revisions = versions.map(({ revision }) => revision).filter((revision) => revision > after && revision <= upTo);
  if (revisions.length >= upTo - after) return undefined;
  let [fromRevision, toRevision] = [after + 1, upTo];
  for (let i = 0; revisions[i] === fromRevision; i++) fromRevision++;
  for (let i = revisions.length - 1; revisions[i] === toRevision; i--) toRevision--;
  return { fromRevision, toRevision };
}

/** The revisions of the range at which the page may lack changes of the selected keys. Rejects like `OrderedReads.read`. */
export async function findGap(
  reads: { readWithoutValues(bucket: OrderedBucket, after: number): Promise<VersionPage> },
  { bucket, selection }: { readonly bucket: OrderedBucket; readonly selection: KeySelection },
  page: VersionPage,
  range: RevisionRange,
): Promise<RevisionGap | undefined> {
  if (page.isComplete) return undefined;
  if (selection.prefix.length === 0 && selection.filter === undefined) return gapIn(page, range);
  // A key that has lost a version has a later one, unless the bucket has dropped the whole key.
  const { revision, droppedUpTo, vanishedAfter } = page.head;
  const lastVersion = page.versions.at(-1)?.revision ?? 0;
  const lastPossible = page.upTo < revision ? page.upTo : Math.max(lastVersion - 1, droppedUpTo, vanishedAfter);
  const upTo = Math.min(range.upTo, lastPossible);
  let { after } = range;
  for (let count = 0; after < upTo && count < maxSearchedPages; count++) {
    const allKeysPage = await reads.readWithoutValues(bucket, after);
    const gap = gapIn(allKeysPage, { after, upTo: Math.min(upTo, allKeysPage.upTo) });
    if (gap !== undefined) return allKeysPage.upTo < upTo ? { ...gap, toRevision: upTo } : gap;
    after = Math.max(after, allKeysPage.upTo);
  }
  return after < upTo ? { fromRevision: after + 1, toRevision: upTo } : undefined;
}
