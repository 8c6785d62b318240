/** Lists the versions of an ordered bucket in the order of their revisions, with the requests of a watch. */
import { resultUnlessAborted } from '../../base/index.js';
import type { KeyFilter } from '../../protocol/wire/index.js';
import { isRetained } from './changes.js';
import type { Stored } from './entries.js';
import { errorOf } from './errors.js';
import type { Page, WatchRequests } from './watch-requests.js';
import { matchingIn, openingPage, type ReceivedChange, receivedOf } from './watching.js';

/** Unlike a watch, a listing fails in an outage. */
async function* pagesOf(
  requests: WatchRequests,
  signal: AbortSignal,
): AsyncGenerator<Required<Pick<Page, 'sequence'>> & Page> {
  for (let since: string | undefined, failures = 0; ; ) {
    const page: Page | undefined = await resultUnlessAborted(openingPage(requests, since, false, signal), signal);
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
  let held: readonly ReturnType<typeof receivedOf>[] = [];
  const release = (following: number): readonly ReceivedChange[] =>
    held.map((version, at) => ({ ...version, isUpdate: false, delta: held.length - 1 - at + following }));
  for await (const page of pagesOf(requests, signal)) {
    const next = matchingIn(page, filter).filter((change) => isRetained(change, page.sequence));
    if (next.length === 0) continue;
    yield* release(next.length);
    held = next.map(receivedOf);
  }
  yield* release(0);
}

/**
 * Adds the values that were too large for their pages. A write may have displaced such a version since. If the listing has
 * no later one of that key, its newest version comes at the end.
 */
export async function* withValues(
  history: AsyncIterable<ReceivedChange>,
  read: (rawKey: string, revision?: number) => Promise<Stored | null>,
): AsyncGenerator<Stored> {
  const displaced = new Set<string>();
  // An entry is held until the next one is known, since `delta` is 0 only if nothing follows.
  let held: Stored | undefined;
  for await (const { bytes, ...told } of history) {
    const found = bytes === undefined ? await read(told.rawKey, told.revision) : { bytes };
    if (found === null) {
      displaced.add(told.rawKey);
      continue;
    }
    displaced.delete(told.rawKey);
    if (held !== undefined) yield held;
    held = { ...told, ...found };
  }
  const rest = held === undefined ? [] : [held];
  for (const rawKey of displaced) {
    const newest = await read(rawKey);
    if (newest !== null) rest.push(newest);
  }
  rest.sort((one, other) => one.revision - other.revision);
  yield* rest.map((stored, at) => ({ ...stored, delta: rest.length - 1 - at }));
}

/** For each removed key, the revision below which its versions are dropped: with the marker once that has this age. */
export async function* removedKeys(
  requests: WatchRequests,
  filter: KeyFilter,
  olderMs: number,
): AsyncGenerator<{ readonly key: string; readonly below: number }> {
  for await (const page of pagesOf(requests, new AbortController().signal)) {
    for (const { op, key, revision, marker, superseded, writtenAtMs = 0 } of matchingIn(page, filter)) {
      if (op === 'put' || superseded === true || marker === 'hidden') continue;
      const isOld = Math.max(0, page.sequence.nowMs - writtenAtMs) >= olderMs;
      yield { key, below: isOld ? revision + 1 : revision };
    }
  }
}
