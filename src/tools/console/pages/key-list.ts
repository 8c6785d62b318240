/** The state of the key list: loaded page by page, then kept up to date by a watch. */
import { useCallback, useEffect, useState } from 'preact/hooks';
import type { KeyChange, KeyChanges, KeyRow } from '../messages/keys.js';
import { ask, messageOf, pathOf } from './http-client.js';
import { whileVisible } from './polls.js';

export type ListedKey = KeyRow & {
  /** Whether the key was written while the list was displayed. */
  readonly isNews?: boolean;
};

type State = {
  readonly rows: readonly ListedKey[];
  readonly more: boolean;
  readonly isLoading: boolean;
  readonly failure?: string | undefined;
};

/** Whether the list is watched. `tooMany` means that there are too many existing keys for a watch to send. */
export type Following = 'no' | 'yes' | 'tooMany';

export type KeyList = State & {
  readonly following: Following;
  readonly loadMore: () => void;
  readonly follow: () => void;
};

/** Compares two keys by their bytes. */
export const inOrder = (one: KeyRow, other: KeyRow): number => {
  const [left, right] = [one, other].map(({ id }) => atob(id.replaceAll('-', '+').replaceAll('_', '/'))) as [
    string,
    string,
  ];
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

const nothing: State = { rows: [], more: false, isLoading: true };

/** Applies the existing keys and then each change to the list, until the returned function is called. */
function followKeys(
  fields: { readonly bucket: string; readonly prefix: string; readonly until: string | undefined },
  change: (next: (rows: readonly ListedKey[]) => readonly ListedKey[]) => void,
  onTooMany: () => void,
): () => void {
  const source = new EventSource(pathOf('changes', fields));
  // The ids received until the watch has caught up. Rows that are not among them were deleted meanwhile.
  let first: Set<string> | undefined = new Set();
  source.addEventListener('open', () => {
    first = new Set();
  });
  source.addEventListener('changes', ({ data }) => {
    const { changes, isCaughtUp, isReset }: KeyChanges = JSON.parse(data);
    if (isReset) first = new Set();
    const there = first;
    for (const { id, row } of changes) if (row !== null) there?.add(id);
    if (isCaughtUp) first = undefined;
    change((rows) => {
      const next = withChanges(rows, changes, there === undefined);
      return there !== undefined && isCaughtUp ? next.filter(({ id }) => there.has(id)) : next;
    });
  });
  source.addEventListener('tooMany', () => {
    source.close();
    onTooMany();
  });
  return () => source.close();
}

export function useKeyList(bucket: string, prefix: string): KeyList {
  const [state, setState] = useState<State>(nothing);
  const [following, setFollowing] = useState<Following>('no');
  const load = useCallback(
    async (after: string | undefined, signal: AbortSignal | null): Promise<void> => {
      setState((old) => ({ ...old, isLoading: true }));
      try {
        const { rows, more } = await ask('keys', { bucket, prefix, after }, signal);
        setState((old) => ({ rows: after === undefined ? rows : [...old.rows, ...rows], more, isLoading: false }));
        // A list that fits on one page is watched automatically.
        if (after === undefined) setFollowing(more ? 'no' : 'yes');
      } catch (error) {
        if (signal?.aborted !== true) setState({ ...nothing, isLoading: false, failure: messageOf(error) });
      }
    },
    [bucket, prefix],
  );
  useEffect(() => {
    const control = new AbortController();
    setFollowing('no');
    void load(undefined, control.signal);
    return () => control.abort();
  }, [load]);
  const last = state.more ? state.rows.at(-1)?.id : undefined;
  useEffect(() => {
    if (following !== 'yes') return;
    const change: Parameters<typeof followKeys>[1] = (next) => setState((old) => ({ ...old, rows: next(old.rows) }));
    return whileVisible(() => followKeys({ bucket, prefix, until: last }, change, () => setFollowing('tooMany')));
  }, [bucket, prefix, following, last]);
  return {
    ...state,
    following,
    loadMore: () => load(state.rows.at(-1)?.id, null),
    follow: () => setFollowing('yes'),
  };
}
