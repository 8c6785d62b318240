/**
 * Turns the pages of a watch into the entries that `@nats-io/kv` delivers.
 *
 * Invariants:
 * 1. The program sees the changes of a key in order, ending with its newest state. Intermediate states may be skipped,
 *    except those that the history of an ordered bucket retains. There the next entry then has `afterGap`.
 * 2. If the nodes no longer know which keys were deleted (`reset`), the program still gets the deletions, or an error
 *    that tells it to watch again. A watch that did not begin with a listing cannot name keys that it has never
 *    delivered, and warns of that.
 */
import { isRingraftError, warnOnce } from '../../base/index.js';
import { Mark } from '../../protocol/wire/index.js';
import type { ChangePage, ChangeReader } from '../api/index.js';
import { badRequestError } from './errors.js';
import { isRetained, type KeyedChange, type PageSource, type ReceivedChange, toReceivedChange } from './pages.js';

/** The maximum number of keys tracked. With more, a program that was disconnected for an hour has to watch again. */
const maxKnownKeys = 100_000;

const partialResetWarning =
  'a watch was reset, for example by a restore. Because it started without listing the keys, it reports removals only for keys that it has delivered. If you cache other keys, read them again';

/**
 * The keys that the program believes to exist, with their revisions. They are used to derive the deletions after a
 * reset.
 */
class DeliveredKeySet {
  private revisions: Map<string, number> | undefined = new Map();
  /** The keys that have not been reported again since a reset. */
  private unconfirmedKeys: Map<string, number> | undefined;

  record({ op, key, revision }: KeyedChange): void {
    this.unconfirmedKeys?.delete(key);
    if (op === 'put') this.revisions?.set(key, revision);
    else this.revisions?.delete(key);
    if ((this.revisions?.size ?? 0) > maxKnownKeys) this.revisions = undefined;
  }

  reset(): void {
    if (this.revisions === undefined) {
      throw badRequestError('the watch was disconnected for too long and may have missed deletions; start a new watch');
    }
    this.unconfirmedKeys = new Map([...this.revisions, ...(this.unconfirmedKeys ?? [])]);
    this.revisions = new Map();
  }

  /** Yields a deletion for each key that was not reported again. Call it once the watch has caught up. */
  *takeMissedDeletions(): Generator<KeyedChange> {
    for (const [key, revision] of this.unconfirmedKeys ?? []) yield { op: 'del', key, value: undefined, revision };
    this.unconfirmedKeys = undefined;
  }
}

export type WatchStart = {
  /** It holds no request between two pages, so a watch that is never read needs no closing. */
  readonly reader: ChangeReader;
  /** The first page of existing entries; undefined if only updates are wanted. */
  readonly firstPage: ChangePage | undefined;
  /** The program may hold keys that this watch does not deliver. */
  readonly isPartial: boolean;
};

/** Starts a watch. Once it resolves, no change is missed, however late the program starts reading. */
export async function beginWatch(source: PageSource, isUpdatesOnly: boolean): Promise<WatchStart> {
  const reader = source.openReader(undefined, isUpdatesOnly);
  let page = await source.nextInTime(reader);
  if (!isUpdatesOnly) return { reader, firstPage: page, isPartial: false };
  while (!page.isCaughtUp) page = await source.nextInTime(reader);
  return { reader, firstPage: undefined, isPartial: true };
}

/**
 * Starts a watch of an ordered bucket at a revision. As in nats-server 2.9, one beyond the newest means the next. A watch from
 * before a restore starts over, because the restored values have older revisions.
 */
export async function resumeWatch(source: PageSource, revision: number): Promise<WatchStart> {
  const reader = source.openReader(String(revision - 1));
  // The first page must not wait for a change.
  reader.requestCatchUpCheck();
  const page = await source.nextInTime(reader);
  if (page.isReset) return beginWatch(source, true);
  const isPartial = revision > 1;
  if (!isPartial || revision - 1 > (page.sequence?.restoredUpTo ?? 0)) {
    // Unlike a plain revision, the node's token reveals a later restore.
    reader.since = page.since;
    return { reader, firstPage: page, isPartial };
  }
  const listing = source.openReader();
  return { reader: listing, firstPage: { ...(await source.nextInTime(listing)), isReset: true }, isPartial };
}

/** Waits through outages. Returns undefined once the watch is stopped or the connection is closed. */
async function nextPage(
  source: PageSource,
  reader: ChangeReader,
  signal: AbortSignal,
): Promise<ChangePage | undefined> {
  try {
    return await reader.next();
  } catch (error) {
    return signal.aborted || isRingraftError(error, 'CLOSED') ? undefined : source.client.rethrow(error);
  }
}

/** Yields the changes of a watch. `onCaughtUp` is called once all existing entries have been yielded. */
export async function* watchChanges(
  source: PageSource,
  { reader, firstPage, isPartial }: WatchStart,
  signal: AbortSignal,
  onCaughtUp: () => void,
): AsyncGenerator<ReceivedChange> {
  signal.addEventListener('abort', () => reader.close());
  const deliveredKeys = new DeliveredKeySet();
  let wasCaughtUp = firstPage === undefined;
  if (wasCaughtUp) onCaughtUp();
  let afterGap = false;
  for (let page = firstPage; !signal.aborted; page = undefined) {
    page ??= await nextPage(source, reader, signal);
    if (page === undefined) return;
    const { isCaughtUp, isReset, sequence } = page;
    afterGap ||= page.gap !== undefined;
    if (isReset) deliveredKeys.reset();
    if (isReset && isPartial) warnOnce(partialResetWarning);
    const matching = source.matchingChanges(page);
    for (const change of matching) deliveredKeys.record(change);
    // An update is delivered even if it has expired since, as it would have been a moment earlier.
    const changes = matching.filter((change) =>
      sequence === undefined || wasCaughtUp ? change.version?.mark !== Mark.Hidden : isRetained(change, sequence),
    );
    const pageChanges = isCaughtUp ? [...changes, ...deliveredKeys.takeMissedDeletions()] : changes;
    for (const [index, change] of pageChanges.entries()) {
      const remainingCount = pageChanges.length - 1 - index + (isCaughtUp ? 0 : 1);
      yield toReceivedChange(change, wasCaughtUp ? 0 : remainingCount, wasCaughtUp, afterGap);
      afterGap = false;
    }
    if (!isCaughtUp || wasCaughtUp) continue;
    wasCaughtUp = true;
    onCaughtUp();
  }
}
