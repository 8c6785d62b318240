/** The state of the key list: loaded page by page, then kept up to date by a watch. */
import { useEffect, useState } from 'preact/hooks';
import type { KeyChange, KeyChanges, KeyRow } from '../messages/keys.js';
import { type Pages, useOnChange, usePages } from './answers.js';
import { ask, pathOf } from './http-client.js';
import { whileVisible } from './polls.js';
import { bytesOfId } from './value-forms.js';

export type ListedKey = KeyRow & {
  /** Whether the key was written while the list was displayed. */
  readonly isNews?: boolean;
};

/**
 * Whether the list is watched. It is `live` only while a watch has caught up and the cluster responds. `tooMany` means
 * that there are too many existing keys for a watch to send.
 */
export type Following =
  | { readonly state: 'no' | 'starting' | 'live' | 'tooMany' }
  | { readonly state: 'lost'; readonly reason: string };

export type KeyList = Pages<ListedKey> & { readonly following: Following; readonly follow: () => void };

/** Compares two keys by their bytes. */
export const inOrder = (one: KeyRow, other: KeyRow): number => {
  const [left, right] = [bytesOfId(one.id), bytesOfId(other.id)];
  return left < right ? -1 : Number(left > right);
};

const isSame = (one: KeyRow | undefined, other: KeyRow): boolean =>
  one?.revision === other.revision && one.preview === other.preview && one.bytes === other.bytes;

export function withChanges(
  rows: readonly ListedKey[],
  changes: readonly KeyChange[],
  isNews: boolean,
): readonly ListedKey[] {
  const all = new Map(rows.map((row) => [row.id, row]));
  for (const { id, row } of changes) {
    if (row === null) all.delete(id);
    else if (!isSame(all.get(id), row)) all.set(id, { ...row, isNews });
  }
  return [...all.values()].sort(inOrder);
}

/** Applies the existing keys and then each change to the list, until the returned function is called. */
function followKeys(
  fields: { readonly bucket: string; readonly prefix: string; readonly until: string | undefined },
  change: (next: (rows: readonly ListedKey[]) => readonly ListedKey[]) => void,
  onFollowing: (following: Following) => void,
): () => void {
  const source = new EventSource(pathOf('changes', fields));
  // The ids received until the watch has caught up. Rows that are not among them were deleted meanwhile.
  let first: Set<string> | undefined = new Set();
  let reason: string | undefined;
  source.addEventListener('open', () => {
    first = new Set();
    reason = undefined;
  });
  source.addEventListener('changes', ({ data }) => {
    const { changes, isCaughtUp, isReset }: KeyChanges = JSON.parse(data);
    if (isReset) first = new Set();
    const there = first;
    for (const { id, row } of changes) if (row !== null) there?.add(id);
    if (isCaughtUp) first = undefined;
    if (isCaughtUp || isReset) onFollowing({ state: isCaughtUp ? 'live' : 'starting' });
    change((rows) => {
      const next = withChanges(rows, changes, there === undefined);
      return there !== undefined && isCaughtUp ? next.filter(({ id }) => there.has(id)) : next;
    });
  });
  source.addEventListener('tooMany', () => {
    source.close();
    onFollowing({ state: 'tooMany' });
  });
  source.addEventListener('failure', ({ data }) => {
    reason = JSON.parse(data).message;
  });
  // The stream has ended, and the browser reconnects.
  source.addEventListener('error', () =>
    onFollowing({ state: 'lost', reason: reason ?? 'kvctl ui is not responding' }),
  );
  return () => {
    source.close();
    onFollowing({ state: 'starting' });
  };
}

/** The component must be mounted anew for another bucket or prefix. A list that is not watched reloads if `version` changes. */
export function useKeyList(bucket: string, prefix: string, version: number): KeyList {
  const [isAsked, setIsAsked] = useState(false);
  const [following, setFollowing] = useState<Following>({ state: 'starting' });
  const pages = usePages<ListedKey>(async (after, signal) => {
    const { rows, more } = await ask('keys', { bucket, prefix, after }, signal);
    // A list that fits on one page is watched automatically.
    if (after === undefined && !more) setIsAsked(true);
    return { rows, next: more ? (rows.at(-1)?.id ?? null) : null };
  });
  useOnChange(version, () => {
    if (!isAsked || following.state === 'tooMany') pages.reload();
  });
  const { next, change } = pages;
  useEffect(() => {
    if (!isAsked) return;
    return whileVisible(() => followKeys({ bucket, prefix, until: next ?? undefined }, change, setFollowing));
  }, [bucket, prefix, isAsked, next]);
  return { ...pages, following: isAsked ? following : { state: 'no' }, follow: () => setIsAsked(true) };
}
