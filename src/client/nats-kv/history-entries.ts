/** Turns the pages of a watch into the history of an ordered bucket, in the order of its revisions. */
import { resultUnlessAborted } from '../../base/index.js';
import { Mark, type WatchedSequence } from '../../protocol/wire/index.js';
import type { StoredKvEntry } from './entries.js';
import { errorOf } from './errors.js';
import { isRetained, type KeyedChange, type PageSource, type ReceivedChange, toReceivedChange } from './pages.js';

/** Unlike a watch, a listing fails in an outage. */
async function* iteratePages(
  source: PageSource,
  signal: AbortSignal,
): AsyncGenerator<{ readonly changes: readonly KeyedChange[]; readonly sequence: WatchedSequence }> {
  const reader = source.openReader();
  try {
    for (let failures = 0; !signal.aborted;) {
      const page = await resultUnlessAborted(source.nextInTime(reader), signal);
      if (page === undefined) return;
      const { sequence, isLeaderUnreachable, isReset, isCaughtUp } = page;
      if (isLeaderUnreachable) {
        // After the first node that has no leader, the reader asks the others.
        if (failures++ > 0) throw errorOf({ code: 'NO_LEADER', message: 'the shard of the bucket has no leader' });
        continue;
      }
      if (isReset || sequence === undefined)
        throw errorOf({
          code: 'BUSY',
          message: 'the bucket was replaced or rolled back during the listing; try again',
        });
      yield { changes: source.matchingChanges(page), sequence };
      if (isCaughtUp) return;
      failures = 0;
    }
  } finally {
    reader.close();
  }
}

/** Every retained version. `delta` counts the versions that follow in the same page, so it is a lower bound. */
export async function* orderedHistory(source: PageSource, signal: AbortSignal): AsyncGenerator<ReceivedChange> {
  // A page is held until the next one is known, since `delta` is 0 only if nothing follows.
  let bufferedChanges: readonly KeyedChange[] = [];
  const flushBuffered = (followingCount: number): readonly ReceivedChange[] =>
    bufferedChanges.map((change, index) =>
      toReceivedChange(change, bufferedChanges.length - 1 - index + followingCount),
    );
  for await (const { changes, sequence } of iteratePages(source, signal)) {
    const retainedChanges = changes.filter((change) => isRetained(change, sequence));
    if (retainedChanges.length === 0) continue;
    yield* flushBuffered(retainedChanges.length);
    bufferedChanges = retainedChanges;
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
  source: PageSource,
  minAgeMs: number,
): AsyncGenerator<{ readonly key: string; readonly below: number }> {
  for await (const { changes, sequence } of iteratePages(source, new AbortController().signal)) {
    for (const { op, key, revision, version } of changes) {
      if (op === 'put' || version === undefined || version.isSuperseded || version.mark === Mark.Hidden) continue;
      const isOld = Math.max(0, sequence.nowMs - version.writtenAtMs) >= minAgeMs;
      yield { key, below: isOld ? revision + 1 : revision };
    }
  }
}
