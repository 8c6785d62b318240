/** Hooks that read from the console's server. They repeat a failed read, so that a view recovers from an outage. */
import { useEffect, useRef, useState } from 'preact/hooks';
import type { Queries } from '../messages/requests.js';
import { ask, pause, type Responses, untilAnswered } from './http-client.js';

/** Calls `action` when `value` changes, but not at first. */
export function useOnChange(value: unknown, action: () => void): void {
  const last = useRef(value);
  useEffect(() => {
    if (last.current !== value) action();
    last.current = value;
  }, [value]);
}

export type Answered<Answer> = {
  /** The last response. It is outdated if there is also a `failure`. */
  readonly answer?: Answer | undefined;
  readonly failure?: string;
  readonly reload: () => void;
};

/** Reads once, and again after the milliseconds that `refreshMs` returns for the response, if any. */
export function useAnswer<Path extends keyof Responses>(
  path: Path,
  fields: Queries[Path],
  refreshMs: (answer: Responses[Path]) => number | undefined = () => undefined,
): Answered<Responses[Path]> {
  const request = JSON.stringify([path, fields]);
  const [state, setState] = useState<Omit<Answered<Responses[Path]>, 'reload'> & { readonly request: string }>({
    request,
  });
  const [reads, setReads] = useState(0);
  useEffect(() => {
    const control = new AbortController();
    const { signal } = control;
    const onFailure = (failure: string): void =>
      setState((old) => ({ request, answer: old.request === request ? old.answer : undefined, failure }));
    const run = async (): Promise<void> => {
      for (;;) {
        const answer = await untilAnswered(() => ask(path, fields, signal), signal, onFailure);
        if (answer === undefined) return;
        setState({ request, answer });
        const delayMs = refreshMs(answer);
        if (delayMs === undefined) return;
        await pause(delayMs, signal);
      }
    };
    void run();
    return () => control.abort();
  }, [request, reads]);
  return { ...(state.request === request && state), reload: () => setReads((count) => count + 1) };
}

/** `next` is the position of the next page, or null at the end. */
type Page<Row> = { readonly rows: readonly Row[]; readonly next: string | null };

type PagesState<Row> = Page<Row> & { readonly isLoading: boolean; readonly failure: string | undefined };

export type Pages<Row> = PagesState<Row> & {
  readonly loadMore: () => void;
  /** Reads as many pages again as were loaded. The old rows stay until then. */
  readonly reload: () => void;
  readonly change: (next: (rows: readonly Row[]) => readonly Row[]) => void;
};

/**
 * Loads a list page by page. The component must be mounted anew for another list. One step reads pages until they have
 * `minRows` rows, but at most `maxPages` of them.
 */
export function usePages<Row>(
  read: (position: string | undefined, signal: AbortSignal) => Promise<Page<Row>>,
  { maxPages = 1, minRows = 1 } = {},
): Pages<Row> {
  const [state, setState] = useState<PagesState<Row>>({ rows: [], next: null, isLoading: true, failure: undefined });
  const control = useRef<AbortController | undefined>(undefined);
  const loaded = useRef(0);
  const load = async (from: string | undefined): Promise<void> => {
    control.current?.abort();
    control.current = new AbortController();
    const { signal } = control.current;
    const onFailure = (failure: string): void => setState((old) => ({ ...old, isLoading: false, failure }));
    setState((old) => ({ ...old, isLoading: true }));
    const [pagesBefore, pagesAgain] = from === undefined ? [0, loaded.current] : [loaded.current, 0];
    let isFirst = from === undefined;
    let unshown: readonly Row[] = [];
    for (let pages = 1, rows = 0, position = from; ; pages++) {
      const page: Page<Row> | undefined = await untilAnswered(() => read(position, signal), signal, onFailure);
      if (page === undefined) return;
      const { next } = page;
      position = next ?? undefined;
      rows += page.rows.length;
      unshown = unshown.concat(page.rows);
      if (next !== null && pages < pagesAgain) continue;
      const isLoading = next !== null && pages < maxPages && rows < minRows;
      const [added, replaces] = [unshown, isFirst];
      setState((old) => ({ rows: replaces ? added : [...old.rows, ...added], next, isLoading, failure: undefined }));
      loaded.current = pagesBefore + pages;
      if (!isLoading) return;
      isFirst = false;
      unshown = [];
    }
  };
  useEffect(() => {
    void load(undefined);
    return () => control.current?.abort();
  }, []);
  return {
    ...state,
    loadMore: () => void load(state.next ?? undefined),
    reload: () => void load(undefined),
    change: (next) => setState((old) => ({ ...old, rows: next(old.rows) })),
  };
}
