/** Hooks that read from the console's server. They repeat a failed read, so that a view recovers from an outage. */
import { useEffect, useRef, useState } from 'preact/hooks';
import type { ConsoleQueryFields } from '../../messages/requests.js';
import { delayUntilVisible, type Responses, retryRead, sendQuery } from './http-client.js';
import type { Reading } from './staleness.js';

/** Calls `action` when `value` changes, but not at first. */
export function useOnChange(value: unknown, action: () => void): void {
  const lastValue = useRef(value);
  useEffect(() => {
    if (lastValue.current !== value) action();
    lastValue.current = value;
  }, [value]);
}

export type QueryState<Result> = Reading & {
  /** The last response, which stays while later reads fail. */
  readonly response?: Result | undefined;
  /** Reads again. Resolves once that read has succeeded or failed. */
  readonly reload: () => Promise<void>;
};

/**
 * Reads once for each `requestKey`, and again after the milliseconds that `refreshMs` returns for the response, if any.
 */
export function useRead<Result>(
  requestKey: string,
  read: (signal: AbortSignal) => Promise<Result>,
  refreshMs: (response: Result) => number | undefined = () => undefined,
): QueryState<Result> {
  const [state, setState] = useState<Omit<QueryState<Result>, 'reload'> & { readonly requestKey: string }>({
    requestKey,
  });
  const [reloadCount, setReloadCount] = useState(0);
  const controller = useRef<AbortController | undefined>(undefined);
  const reloadWaiters = useRef<(() => void)[]>([]).current;
  const settle: typeof setState = (nextState) => {
    setState(nextState);
    for (const resolve of reloadWaiters.splice(0)) resolve();
  };
  useEffect(() => {
    controller.current = new AbortController();
    const { signal } = controller.current;
    const onFailure = (failure: string): void =>
      settle((previous) => ({ ...(previous.requestKey === requestKey && previous), requestKey, failure }));
    const run = async (): Promise<void> => {
      for (;;) {
        const response = await retryRead(() => read(signal), signal, onFailure);
        if (response === undefined) return;
        settle({ requestKey, response, readAtMs: Date.now() });
        const delayMs = refreshMs(response);
        if (delayMs === undefined) return;
        await delayUntilVisible(delayMs, signal);
      }
    };
    void run();
    return () => controller.current?.abort();
  }, [requestKey, reloadCount]);
  const reload = (): Promise<void> => {
    // A read in flight may have an older state.
    controller.current?.abort();
    setReloadCount((count) => count + 1);
    return new Promise((resolve) => reloadWaiters.push(resolve));
  };
  return { ...(state.requestKey === requestKey && state), reload };
}

export const useQuery = <Path extends keyof Responses>(
  path: Path,
  fields: ConsoleQueryFields[Path],
  refreshMs?: (response: Responses[Path]) => number | undefined,
): QueryState<Responses[Path]> =>
  useRead(JSON.stringify([path, fields]), (signal) => sendQuery(path, fields, signal), refreshMs);

/** `next` is the position of the next page, or null at the end. */
type RowPage<Row> = { readonly rows: readonly Row[]; readonly next: string | null };

/** `readAtMs` is that of the first page, which is the oldest. */
type PagedListState<Row> = RowPage<Row> & Reading & { readonly isLoading: boolean };

export type PagedList<Row> = PagedListState<Row> & {
  readonly loadMore: () => void;
  /** Reads as many pages again as were loaded. The old rows stay until then. */
  readonly reload: () => void;
  readonly updateRows: (update: (rows: readonly Row[]) => readonly Row[]) => void;
};

/**
 * Loads a list page by page. The component must be mounted anew for another list. One step reads pages until they have
 * `minRows` rows, but at most `maxPages` of them.
 */
export function usePages<Row>(
  fetchPage: (position: string | undefined, signal: AbortSignal) => Promise<RowPage<Row>>,
  { maxPages = 1, minRows = 1 } = {},
): PagedList<Row> {
  const [state, setState] = useState<PagedListState<Row>>({ rows: [], next: null, isLoading: true });
  const controller = useRef<AbortController | undefined>(undefined);
  const loadedPageCount = useRef(0);
  const load = async (from: string | undefined): Promise<void> => {
    controller.current?.abort();
    controller.current = new AbortController();
    const { signal } = controller.current;
    const onFailure = (failure: string): void => setState((previous) => ({ ...previous, isLoading: false, failure }));
    setState((previous) => ({ ...previous, isLoading: true }));
    const [pagesBefore, pagesToReload] =
      from === undefined ? [0, loadedPageCount.current] : [loadedPageCount.current, 0];
    let isFirstPage = from === undefined;
    let pendingRows: readonly Row[] = [];
    for (let pageCount = 1, rows = 0, position = from; ; pageCount++) {
      const page: RowPage<Row> | undefined = await retryRead(() => fetchPage(position, signal), signal, onFailure);
      if (page === undefined) return;
      const { next } = page;
      position = next ?? undefined;
      rows += page.rows.length;
      pendingRows = pendingRows.concat(page.rows);
      if (next !== null && pageCount < pagesToReload) continue;
      const isLoading = next !== null && pageCount < maxPages && rows < minRows;
      const [addedRows, shouldReplace] = [pendingRows, isFirstPage];
      setState((previous) => ({
        rows: shouldReplace ? addedRows : [...previous.rows, ...addedRows],
        next,
        isLoading,
        readAtMs: shouldReplace ? Date.now() : previous.readAtMs,
      }));
      loadedPageCount.current = pagesBefore + pageCount;
      if (!isLoading) return;
      isFirstPage = false;
      pendingRows = [];
    }
  };
  useEffect(() => {
    void load(undefined);
    return () => controller.current?.abort();
  }, []);
  return {
    ...state,
    loadMore: () => void load(state.next ?? undefined),
    reload: () => void load(undefined),
    updateRows: (update) => setState((previous) => ({ ...previous, rows: update(previous.rows) })),
  };
}
