/** The state of the key list: loaded page by page, then kept up to date by a watch. */
import { useContext, useEffect, useRef, useState } from 'preact/hooks';
import type { KeyRow, KeyRowChange, KeyRowChanges } from '../../messages/keys.js';
import { consoleGoneMessage, queryUrlOf, sendQuery } from '../api/http-client.js';
import { PollContext, whileVisible } from '../api/polls.js';
import { type PagedList, useOnChange, usePages } from '../api/query-hooks.js';
import { bytesOfId } from '../values/value-formats.js';

export type ListedKey = KeyRow & {
  /** Whether the key was written while the list was displayed. */
  readonly isNews?: boolean;
};

/**
 * Whether the list is watched. It is `live` only while a watch has caught up and the cluster responds. `tooMany` means
 * that there are too many existing keys for a watch to send.
 */
type LiveUpdateStatus =
  { readonly state: 'no' | 'starting' | 'live' | 'tooMany' } | { readonly state: 'lost'; readonly reason: string };

export type KeyList = PagedList<ListedKey> & {
  readonly liveStatus: LiveUpdateStatus;
  readonly startWatching: () => void;
};

/** Compares two keys by their bytes. */
const compareKeyRows = (a: KeyRow, b: KeyRow): number => {
  const [left, right] = [bytesOfId(a.id), bytesOfId(b.id)];
  return left < right ? -1 : Number(left > right);
};

const isSameRow = (a: KeyRow | undefined, b: KeyRow): boolean =>
  a?.revision === b.revision && a.preview === b.preview && a.bytes === b.bytes && a.expiresAtMs === b.expiresAtMs;

function withChanges(
  rows: readonly ListedKey[],
  changes: readonly KeyRowChange[],
  isUpdated: boolean,
): readonly ListedKey[] {
  const rowsById = new Map(rows.map((row) => [row.id, row]));
  for (const { id, row } of changes) {
    if (row === null) rowsById.delete(id);
    else if (!isSameRow(rowsById.get(id), row)) rowsById.set(id, { ...row, isNews: isUpdated });
  }
  return [...rowsById.values()].sort(compareKeyRows);
}

/** Applies the existing keys and then each change to the list, until the returned function is called. */
function watchKeys(
  fields: { readonly bucket: string; readonly prefix: string; readonly until: string | undefined },
  updateRows: (updatedRows: (rows: readonly ListedKey[]) => readonly ListedKey[]) => void,
  onLiveStatus: (liveStatus: LiveUpdateStatus) => void,
): () => void {
  const eventSource = new EventSource(queryUrlOf('changes', fields));
  // The ids received until the watch has caught up. Rows that are not among them were deleted meanwhile.
  let initialIds: Set<string> | undefined = new Set();
  let reason: string | undefined;
  eventSource.addEventListener('open', () => {
    initialIds = new Set();
    reason = undefined;
  });
  eventSource.addEventListener('changes', ({ data }) => {
    const { changes, isCaughtUp, isReset }: KeyRowChanges = JSON.parse(data);
    if (isReset) initialIds = new Set();
    const receivedIds = initialIds;
    for (const { id, row } of changes) if (row !== null) receivedIds?.add(id);
    if (isCaughtUp) initialIds = undefined;
    if (isCaughtUp || isReset) onLiveStatus({ state: isCaughtUp ? 'live' : 'starting' });
    updateRows((rows) => {
      const updatedRows = withChanges(rows, changes, receivedIds === undefined);
      return receivedIds !== undefined && isCaughtUp
        ? updatedRows.filter(({ id }) => receivedIds.has(id))
        : updatedRows;
    });
  });
  eventSource.addEventListener('tooMany', () => {
    eventSource.close();
    onLiveStatus({ state: 'tooMany' });
  });
  eventSource.addEventListener('failure', ({ data }) => {
    reason = JSON.parse(data).message;
  });
  // The stream has ended, and the browser reconnects.
  eventSource.addEventListener('error', () => onLiveStatus({ state: 'lost', reason: reason ?? consoleGoneMessage }));
  return () => {
    eventSource.close();
    onLiveStatus({ state: 'starting' });
  };
}

/** The component must be mounted anew for another bucket or prefix. A list that is not watched reloads if `writeCount` changes. */
export function useKeyList(bucket: string, prefix: string, writeCount: number): KeyList {
  const [isWatchRequested, setIsWatchRequested] = useState(false);
  const [liveStatus, setLiveStatus] = useState<LiveUpdateStatus>({ state: 'starting' });
  const pages = usePages<ListedKey>(async (after, signal) => {
    const { rows, more } = await sendQuery('keys', { bucket, prefix, after }, signal);
    // A list that fits on one page is watched automatically.
    if (after === undefined && !more) setIsWatchRequested(true);
    return { rows, next: more ? (rows.at(-1)?.id ?? null) : null };
  });
  useOnChange(writeCount, () => {
    if (!isWatchRequested || liveStatus.state === 'tooMany') pages.reload();
  });
  const { next, updateRows } = pages;
  useEffect(() => {
    if (!isWatchRequested) return;
    return whileVisible(() => watchKeys({ bucket, prefix, until: next ?? undefined }, updateRows, setLiveStatus));
  }, [bucket, prefix, isWatchRequested, next]);
  // The poll of the cluster notices some outages before the watch does.
  const { failure: outage } = useContext(PollContext);
  const status: LiveUpdateStatus = outage === undefined ? liveStatus : { state: 'lost', reason: outage };
  const lastLiveMs = useRef(0);
  if (status.state === 'live') lastLiveMs.current = Date.now();
  return {
    ...pages,
    readAtMs: pages.readAtMs && Math.max(pages.readAtMs, lastLiveMs.current),
    failure: status.state === 'lost' ? status.reason : pages.failure,
    liveStatus: isWatchRequested ? status : { state: 'no' },
    startWatching: () => setIsWatchRequested(true),
  };
}
