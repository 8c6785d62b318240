/**
 * A watch as a series of long polls. Each response has a resume token, with which the next request continues on any
 * node.
 *
 * Invariants:
 * 1. The program sees the changes of a key in order, ending with its newest state. Intermediate states may be skipped,
 *    except those that the history of an ordered bucket retains. There the next entry then has `afterGap`.
 * 2. If the nodes no longer know which keys were deleted (`reset`), the program still gets the deletions, or an error
 *    that tells it to watch again. A watch that did not begin with a listing cannot name keys that it has never
 *    delivered, and warns of that.
 */
import { isError, pauseUnlessAborted, resultUnlessAborted, systemClock, warnOnce } from '../../base/index.js';
import type { KeyFilter } from '../../protocol/wire/index.js';
import { isRetained, type KvChange, operationOf, valueBytesOf } from './changes.js';
import type { StoredKvEntry } from './entries.js';
import { badRequestError, isDenied, isStoreError, JetStreamApiError } from './errors.js';
import type { KvWatchPage, WatchRequests } from './watch-requests.js';

const retryDelayMs = 250;
const maxBusyRetries = 20;
/** The maximum number of keys tracked. With more, a program that was disconnected for an hour has to watch again. */
const maxKnownKeys = 100_000;

const closedErrorPattern = /^(CONNECTION_CLOSED|CONNECTION_DRAINING|ClosedConnectionError|DrainingConnectionError)$/;

/** Whether the program has closed its connection. The two NATS client packages report it differently. */
function isConnectionClosedError(error: unknown): boolean {
  const { code, name, cause } = error as { readonly code?: unknown; readonly name?: unknown; readonly cause?: unknown };
  return (
    closedErrorPattern.test(String(code)) ||
    closedErrorPattern.test(String(name)) ||
    (isError(cause) && isConnectionClosedError(cause))
  );
}

/** Whether a retry would fail the same way. All other errors are transient, because nodes and servers come back. */
const isPermanentError = (error: unknown): boolean =>
  isDenied(error) || (error instanceof JetStreamApiError && error.status < 500);

const partialResetWarning =
  'a watch was reset, for example by a restore. Because it started without listing the keys, it reports removals only for keys that it has delivered. If you cache other keys, read them again';

type KvKeyedChange = KvChange & { readonly key: string };

/**
 * The keys that the program believes to exist, with their revisions. They are used to derive the deletions after a
 * reset.
 */
class DeliveredKeySet {
  private revisions: Map<string, number> | undefined = new Map();
  /** The keys that have not been reported again since a reset. */
  private unconfirmedKeys: Map<string, number> | undefined;

  record({ op, key, revision }: KvKeyedChange): void {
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
  *takeMissedDeletions(): Generator<KvKeyedChange> {
    for (const [key, revision] of this.unconfirmedKeys ?? []) yield { op: 'del', key, revision };
    this.unconfirmedKeys = undefined;
  }
}

/**
 * Fetches the next page, retrying through outages. Returns undefined once the watch is stopped or the connection is
 * closed.
 */
async function nextPage(requests: WatchRequests, since: string, signal: AbortSignal): Promise<KvWatchPage | undefined> {
  for (let failures = 0; !signal.aborted; failures++) {
    try {
      return await resultUnlessAborted(requests.pageAfter(since, false, signal), signal);
    } catch (error) {
      if (isConnectionClosedError(error)) return undefined;
      if (isPermanentError(error)) throw error;
      if (failures > 0) await pauseUnlessAborted(systemClock, retryDelayMs, signal);
    }
  }
  return undefined;
}

export type ReceivedChange = Omit<StoredKvEntry, 'bytes'> & {
  /** undefined if the value was too large for the response and must be read separately. */
  readonly bytes: Uint8Array | undefined;
  readonly isUpdate: boolean;
  readonly delta: number;
};

export type WatchStart = {
  readonly since: string;
  /** The first page of existing entries; undefined if only updates are wanted. */
  readonly firstPage: KvWatchPage | undefined;
  /** The program may hold keys that this watch does not deliver. */
  readonly isPartial: boolean;
};

/**
 * Retries once, at several nodes, because the first node may be silent or have no leader. It retries BUSY for longer.
 */
export async function fetchPageWithRetry(
  requests: WatchRequests,
  since: string | undefined,
  isUpdatesOnly = false,
  signal: AbortSignal = new AbortController().signal,
): Promise<KvWatchPage> {
  for (let failures = 0; ; failures++) {
    try {
      return await requests.pageAfter(since, isUpdatesOnly, signal);
    } catch (error) {
      signal.throwIfAborted();
      if (
        isConnectionClosedError(error) ||
        isPermanentError(error) ||
        failures >= (isStoreError(error, 'BUSY') ? maxBusyRetries : 1)
      )
        throw error;
      if (failures > 0) await pauseUnlessAborted(systemClock, retryDelayMs, signal);
    }
  }
}

/** Starts a watch. Once it resolves, no change is missed, however late the program starts reading. */
export async function beginWatch(requests: WatchRequests, isUpdatesOnly: boolean): Promise<WatchStart> {
  let page = await fetchPageWithRetry(requests, undefined, isUpdatesOnly);
  if (!isUpdatesOnly) return { since: page.since, firstPage: page, isPartial: false };
  while (!page.caughtUp) page = await fetchPageWithRetry(requests, page.since);
  return { since: page.since, firstPage: undefined, isPartial: true };
}

/**
 * Starts a watch of an ordered bucket at a revision. As in nats-server 2.9, one beyond the newest means the next. A watch from
 * before a restore starts over, because the restored values have older revisions.
 */
export async function resumeWatch(requests: WatchRequests, revision: number): Promise<WatchStart> {
  const page = await fetchPageWithRetry(requests, String(revision - 1));
  if (page.reset === true) return beginWatch(requests, true);
  const isStale = revision > 1 && revision - 1 <= (page.sequence?.restoredUpTo ?? 0);
  const firstPage = isStale ? { ...(await fetchPageWithRetry(requests, undefined)), reset: true } : page;
  return { since: firstPage.since, firstPage, isPartial: revision > 1 };
}

export const matchingChanges = ({ events }: KvWatchPage, filter: KeyFilter): readonly KvKeyedChange[] =>
  events.flatMap(({ key, ...change }) => (key !== undefined && filter.matches(key) ? { ...change, key } : []));

export const toReceivedChange = (change: KvKeyedChange): Omit<ReceivedChange, 'isUpdate' | 'delta'> => {
  const { key: rawKey, revision, writtenAtMs, afterGap } = change;
  return {
    rawKey,
    revision,
    writtenAtMs,
    ...(afterGap && { afterGap }),
    operation: operationOf(change),
    bytes: valueBytesOf(change),
  };
};

/** Yields the changes of a watch. `onCaughtUp` is called once all existing entries have been yielded. */
export async function* watchChanges(
  requests: WatchRequests,
  filter: KeyFilter,
  { since: startToken, firstPage, isPartial }: WatchStart,
  signal: AbortSignal,
  onCaughtUp: () => void,
): AsyncGenerator<ReceivedChange> {
  const deliveredKeys = new DeliveredKeySet();
  let isCaughtUp = firstPage === undefined;
  if (isCaughtUp) onCaughtUp();
  let since = startToken;
  let afterGap = false;
  for (let page = firstPage; ; page = undefined) {
    page ??= await nextPage(requests, since, signal);
    if (page === undefined) return;
    const { caughtUp, reset, sequence } = page;
    afterGap ||= page.gap !== undefined;
    if (reset === true) deliveredKeys.reset();
    if (reset === true && isPartial) warnOnce(partialResetWarning);
    const matching = matchingChanges(page, filter);
    for (const change of matching) deliveredKeys.record(change);
    // An update is delivered even if it has expired since, as it would have been a moment earlier.
    const changes = matching.filter((change) =>
      sequence === undefined || isCaughtUp ? change.marker !== 'hidden' : isRetained(change, sequence),
    );
    const pageChanges = caughtUp ? [...changes, ...deliveredKeys.takeMissedDeletions()] : changes;
    for (const [index, change] of pageChanges.entries()) {
      const remainingCount = pageChanges.length - 1 - index + (caughtUp ? 0 : 1);
      const delta = isCaughtUp ? 0 : remainingCount;
      yield { ...toReceivedChange(change), ...(afterGap && { afterGap }), isUpdate: isCaughtUp, delta };
      afterGap = false;
    }
    ({ since } = page);
    if (!caughtUp || isCaughtUp) continue;
    isCaughtUp = true;
    onCaughtUp();
  }
}
