/** Lists the versions of an ordered bucket in the order of their revisions, with the requests of a watch. */
import { resultUnlessAborted } from '../../base/index.js';
import type { KeyFilter } from '../../protocol/wire/index.js';
import { isRetained } from './changes.js';
import type { StoredKvEntry } from './entries.js';
import { errorOf } from './errors.js';
import type { KvWatchPage, WatchRequests } from './watch-requests.js';
import { fetchPageWithRetry, matchingChanges, type ReceivedChange, toReceivedChange } from './watching.js';

/** Unlike a watch, a listing fails in an outage. */
async function* iteratePages(
  requests: WatchRequests,
  signal: AbortSignal,
): AsyncGenerator<Required<Pick<KvWatchPage, 'sequence'>> & KvWatchPage> {
  for (let since: string | undefined, failures = 0; ;) {
    const page: KvWatchPage | undefined = await resultUnlessAborted(
      fetchPageWithRetry(requests, since, false, signal),
      signal,
    );
    if (page === undefined) return;
    const { sequence, noLeader, reset, caughtUp } = page;
    if (noLeader === true) {
      // The first node that has no leader names others to ask.
      if (failures++ > 0) throw errorOf({ code: 'NO_LEADER', message: 'the shard of the bucket has no leader' });
      continue;
    }
    if (reset === true || sequence === undefined)
      throw errorOf({ code: 'BUSY', message: 'the bucket was replaced or rolled back during the listing; try again' });
    yield { ...page, sequence };
    if (caughtUp) return;
    ({ since } = page);
    failures = 0;
  }
}

/** Every retained version. `delta` counts the versions that follow in the same page, so it is a lower bound. */
export async function* orderedHistory(
  requests: WatchRequests,
  filter: KeyFilter,
  signal: AbortSignal,
): AsyncGenerator<ReceivedChange> {
  // A page is held until the next one is known, since `delta` is 0 only if nothing follows.
  let bufferedVersions: readonly ReturnType<typeof toReceivedChange>[] = [];
  const flushBuffered = (followingCount: number): readonly ReceivedChange[] =>
    bufferedVersions.map((version, index) => ({
      ...version,
      isUpdate: false,
      delta: bufferedVersions.length - 1 - index + followingCount,
    }));
  for await (const page of iteratePages(requests, signal)) {
    const retainedChanges = matchingChanges(page, filter).filter((change) => isRetained(change, page.sequence));
    if (retainedChanges.length === 0) continue;
    yield* flushBuffered(retainedChanges.length);
    bufferedVersions = retainedChanges.map(toReceivedChange);
  }
  yield* flushBuffered(0);
}

/**
 * Adds the values that were too large for their pages. A write may have displaced such a version since. If the listing has
 * no later one of that key, its newest version comes at the end.
 */
export async function* fetchOversizedValues(
  history: AsyncIterable<ReceivedChange>,
  read: (rawKey: string, revision?: number) => Promise<StoredKvEntry | null>,
): AsyncGenerator<StoredKvEntry> {
  const displacedKeys = new Set<string>();
  // An entry is held until the next one is known, since `delta` is 0 only if nothing follows.
  let bufferedEntry: StoredKvEntry | undefined;
  for await (const { bytes, ...change } of history) {
    const fetched = bytes === undefined ? await read(change.rawKey, change.revision) : { bytes };
    if (fetched === null) {
      displacedKeys.add(change.rawKey);
      continue;
    }
    displacedKeys.delete(change.rawKey);
    if (bufferedEntry !== undefined) yield bufferedEntry;
    bufferedEntry = { ...change, ...fetched };
  }
  const trailingEntries = bufferedEntry === undefined ? [] : [bufferedEntry];
  for (const rawKey of displacedKeys) {
    const newestEntry = await read(rawKey);
    if (newestEntry !== null) trailingEntries.push(newestEntry);
  }
  trailingEntries.sort((a, b) => a.revision - b.revision);
  yield* trailingEntries.map((stored, index) => ({ ...stored, delta: trailingEntries.length - 1 - index }));
}

/** For each removed key, the revision below which its versions are dropped: with the marker once that has this age. */
export async function* removedKeys(
  requests: WatchRequests,
  filter: KeyFilter,
  minAgeMs: number,
): AsyncGenerator<{ readonly key: string; readonly below: number }> {
  for await (const page of iteratePages(requests, new AbortController().signal)) {
    for (const { op, key, revision, marker, superseded, writtenAtMs = 0 } of matchingChanges(page, filter)) {
      if (op === 'put' || superseded === true || marker === 'hidden') continue;
      const isOld = Math.max(0, page.sequence.nowMs - writtenAtMs) >= minAgeMs;
      yield { key, below: isOld ? revision + 1 : revision };
    }
  }
}
