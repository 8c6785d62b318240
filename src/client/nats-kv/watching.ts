/**
 * A watch as a series of long polls. Each response has a resume token, with which the next request continues on any
 * node.
 *
 * Invariants:
 * 1. The program sees the changes of a key in order, ending with its newest state. Intermediate states may be skipped,
 *    except those that the history of an ordered bucket retains.
 * 2. If the nodes no longer know which keys were deleted (`reset`), the program still gets the deletions, or an error
 *    that tells it to watch again. A watch that did not begin with a listing cannot name keys that it has never
 *    delivered, and warns of that.
 */
import { pauseUnlessAborted, resultUnlessAborted, systemClock, warnOnce } from '../../base/index.js';
import type { KeyFilter } from '../../protocol/wire/index.js';
import { bytesOf, type Change, isRetained, operationOf } from './changes.js';
import type { Stored } from './entries.js';
import { isDenied, isStoreError, JetStreamApiError, refused } from './errors.js';
import type { Page, WatchRequests } from './watch-requests.js';

const retryMs = 250;
const maxBusyRetries = 20;
/** The maximum number of keys tracked. With more, a program that was disconnected for an hour has to watch again. */
const maxKnownKeys = 100_000;

const closed = /^(CONNECTION_CLOSED|CONNECTION_DRAINING|ClosedConnectionError|DrainingConnectionError)$/;

/** Whether the program has closed its connection. The two NATS client packages report it differently. */
function isClosed(error: unknown): boolean {
  const { code, name, cause } = error as { readonly code?: unknown; readonly name?: unknown; readonly cause?: unknown };
  return closed.test(String(code)) || closed.test(String(name)) || (cause instanceof Error && isClosed(cause));
}

/** Whether a retry would fail the same way. All other errors are transient, because nodes and servers come back. */
const isFinal = (error: unknown): boolean =>
  isDenied(error) || (error instanceof JetStreamApiError && error.status < 500);

const partialResetWarning =
  'a watch was reset, for example by a restore. Because it started without listing the keys, it reports removals only for keys that it has delivered. If you cache other keys, read them again';

type KnownChange = Change & { readonly key: string };

/**
 * The keys that the program believes to exist, with their revisions. They are used to derive the deletions after a
 * reset.
 */
class KnownKeys {
  private revisions: Map<string, number> | undefined = new Map();
  /** The keys that have not been reported again since a reset. */
  private doubtful: Map<string, number> | undefined;

  note({ op, key, revision }: KnownChange): void {
    this.doubtful?.delete(key);
    if (op === 'put') this.revisions?.set(key, revision);
    else this.revisions?.delete(key);
    if ((this.revisions?.size ?? 0) > maxKnownKeys) this.revisions = undefined;
  }

  reset(): void {
    if (this.revisions === undefined) {
      throw refused('the watch was disconnected for too long and may have missed deletions; start a new watch');
    }
    this.doubtful = new Map([...this.revisions, ...(this.doubtful ?? [])]);
    this.revisions = new Map();
  }

  /** Yields a deletion for each key that was not reported again. Call it once the watch has caught up. */
  *takeGone(): Generator<KnownChange> {
    for (const [key, revision] of this.doubtful ?? []) yield { op: 'del', key, revision };
    this.doubtful = undefined;
  }
}

/**
 * Fetches the next page, retrying through outages. Returns undefined once the watch is stopped or the connection is
 * closed.
 */
async function nextPage(requests: WatchRequests, since: string, signal: AbortSignal): Promise<Page | undefined> {
  for (let failures = 0; !signal.aborted; failures++) {
    try {
      return await resultUnlessAborted(requests.pageAfter(since, false, signal), signal);
    } catch (error) {
      if (isClosed(error)) return undefined;
      if (isFinal(error)) throw error;
      if (failures > 0) await pauseUnlessAborted(systemClock, retryMs, signal);
    }
  }
  return undefined;
}

export type ReceivedChange = Omit<Stored, 'bytes'> & {
  /** undefined if the value was too large for the response and must be read separately. */
  readonly bytes: Uint8Array | undefined;
  readonly isUpdate: boolean;
  readonly delta: number;
};

export type WatchStart = {
  readonly since: string;
  /** The first page of existing entries; undefined if only updates are wanted. */
  readonly first: Page | undefined;
  /** The program may hold keys that this watch does not deliver. */
  readonly isPartial: boolean;
};

/**
 * Retries once, at several nodes, because the first node may be silent or have no leader. It retries BUSY for longer.
 */
export async function openingPage(
  requests: WatchRequests,
  since: string | undefined,
  isUpdatesOnly = false,
  signal: AbortSignal = new AbortController().signal,
): Promise<Page> {
  for (let failures = 0; ; failures++) {
    try {
      return await requests.pageAfter(since, isUpdatesOnly, signal);
    } catch (error) {
      signal.throwIfAborted();
      if (isClosed(error) || isFinal(error) || failures >= (isStoreError(error, 'BUSY') ? maxBusyRetries : 1))
        throw error;
      if (failures > 0) await pauseUnlessAborted(systemClock, retryMs, signal);
    }
  }
}

/** Starts a watch. Once it resolves, no change is missed, however late the program starts reading. */
export async function beginWatch(requests: WatchRequests, isUpdatesOnly: boolean): Promise<WatchStart> {
  let page = await openingPage(requests, undefined, isUpdatesOnly);
  if (!isUpdatesOnly) return { since: page.since, first: page, isPartial: false };
  while (!page.caughtUp) page = await openingPage(requests, page.since);
  return { since: page.since, first: undefined, isPartial: true };
}

/**
 * Starts a watch of an ordered bucket at a revision. As in nats-server 2.9, one beyond the newest means the next. A watch from
 * before a restore starts over, because the restored values have older revisions.
 */
export async function resumeWatch(requests: WatchRequests, revision: number): Promise<WatchStart> {
  const page = await openingPage(requests, String(revision - 1));
  if (page.reset === true) return beginWatch(requests, true);
  const isStale = revision > 1 && revision - 1 <= (page.sequence?.restoredUpTo ?? 0);
  const first = isStale ? { ...(await openingPage(requests, undefined)), reset: true } : page;
  return { since: first.since, first, isPartial: revision > 1 };
}

export const matchingIn = ({ events }: Page, filter: KeyFilter): readonly KnownChange[] =>
  events.flatMap(({ key, ...change }) => (key !== undefined && filter.matches(key) ? { ...change, key } : []));

export const receivedOf = (change: KnownChange): Omit<ReceivedChange, 'isUpdate' | 'delta'> => {
  const { key: rawKey, revision, writtenAtMs } = change;
  return { rawKey, revision, writtenAtMs, operation: operationOf(change), bytes: bytesOf(change) };
};

/** Yields the changes of a watch. `onCaughtUp` is called once all existing entries have been yielded. */
export async function* watched(
  requests: WatchRequests,
  filter: KeyFilter,
  { since: begunAt, first, isPartial }: WatchStart,
  signal: AbortSignal,
  onCaughtUp: () => void,
): AsyncGenerator<ReceivedChange> {
  const known = new KnownKeys();
  let isCaughtUp = first === undefined;
  if (isCaughtUp) onCaughtUp();
  let since = begunAt;
  for (let page = first; ; page = undefined) {
    page ??= await nextPage(requests, since, signal);
    if (page === undefined) return;
    const { caughtUp, reset, sequence } = page;
    if (reset === true) known.reset();
    if (reset === true && isPartial) warnOnce(partialResetWarning);
    const matching = matchingIn(page, filter);
    for (const change of matching) known.note(change);
    // An update is delivered even if it has expired since, as it would have been a moment earlier.
    const changes = matching.filter((change) =>
      sequence === undefined || isCaughtUp ? change.marker !== 'hidden' : isRetained(change, sequence),
    );
    const all = caughtUp ? [...changes, ...known.takeGone()] : changes;
    for (const [at, change] of all.entries()) {
      const left = all.length - 1 - at + (caughtUp ? 0 : 1);
      yield { ...receivedOf(change), isUpdate: isCaughtUp, delta: isCaughtUp ? 0 : left };
    }
    ({ since } = page);
    if (!caughtUp || isCaughtUp) continue;
    isCaughtUp = true;
    onCaughtUp();
  }
}
