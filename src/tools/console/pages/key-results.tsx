/** The flat views of the key browser: the keys with a prefix, and the results of a search by substring or by index. */
import { useEffect, useState } from 'preact/hooks';
import type { KeyRow } from '../messages/keys.js';
import { type Pages, useOnChange, usePages } from './answers.js';
import { ask } from './http-client.js';
import { type KeyList, useKeyList } from './key-list.js';
import { indexMark, type Place } from './key-place.js';
import { Rows } from './key-rows.js';
import { NothingFound } from './nothing-found.js';
import { Failure, More } from './notices.js';
import { counted, countText } from './quantities.js';

export type ResultsProps = {
  readonly place: Place;
  /** Changes when the user has written a key. */
  readonly version: number;
};

/** One step of a substring search. The user starts each further step, because a search of a large bucket is costly. */
const searchStep = { maxPages: 10, minRows: 100 };

const hasResult = ({ rows, isLoading, failure }: Pick<Pages<unknown>, 'rows' | 'isLoading' | 'failure'>): boolean =>
  rows.length > 0 || (!isLoading && failure === undefined);

function countOf(pages: Pages<KeyRow>): string {
  const { rows, next, failure } = pages;
  if (!hasResult(pages)) return failure === undefined ? 'Loading ...' : '';
  return next === null ? counted(rows.length, 'key') : `The first ${countText(rows.length)} keys`;
}

export const Refresh = ({ onClick }: { readonly onClick: () => void }) => (
  <button type="button" class="link" onClick={onClick}>
    Refresh
  </button>
);

function Following({ following, follow, next }: KeyList) {
  switch (following.state) {
    case 'live':
      return (
        <span class="live" title="Changes show as they happen">
          live
        </span>
      );
    case 'lost':
      return (
        <span class="state bad" role="alert">
          Out of date, reconnecting: {following.reason}
        </span>
      );
    case 'tooMany':
      return <span>too many keys for live updates: type a longer prefix</span>;
    case 'starting':
      return <span>connecting ...</span>;
    default:
      return next === null ? null : (
        <button type="button" class="link" onClick={follow}>
          Follow changes
        </button>
      );
  }
}

/** `onRow` receives the row of the selected key whenever it changes. */
export function PrefixList({
  place,
  version,
  onRow,
}: ResultsProps & { readonly onRow: (row: KeyRow | undefined) => void }) {
  const list = useKeyList(place.bucket, place.text, version);
  const row = list.rows.find(({ id }) => id === place.key);
  useEffect(() => onRow(row), [row]);
  return (
    <>
      <p class="status">
        <span>{countOf(list)}</span>
        <Following {...list} />
      </p>
      <Rows rows={list.rows} place={place} />
      {list.rows.length === 0 && hasResult(list) ? <NothingFound place={place} /> : null}
      <Failure text={list.failure} />
      <More pages={list} />
    </>
  );
}

export function SubstringResults({ place, version }: ResultsProps) {
  const { bucket, text, by } = place;
  const [searched, setSearched] = useState({ keys: 0, until: '' });
  const pages = usePages(async (after, signal) => {
    const page = await ask('search', { bucket, text, in: by === 'values' ? by : 'keys', after }, signal);
    const { keys = 0, until = '' } = page.searched ?? {};
    setSearched((old) => ({ keys: keys + (after === undefined ? 0 : old.keys), until }));
    return page;
  }, searchStep);
  const { rows, next, isLoading, failure, reload } = pages;
  const found = `${countText(rows.length)} found`;
  // A long search is repeated only on request.
  const [isContinued, setIsContinued] = useState(false);
  useOnChange(version, () => isContinued || reload());
  const loadMore = (): void => {
    setIsContinued(true);
    pages.loadMore();
  };
  return (
    <>
      <p class="status">
        {next !== null ? (
          <span>
            {found} in the first {counted(searched.keys, 'key')}, up to <span class="key">{searched.until}</span>
          </span>
        ) : null}
        {next === null && hasResult(pages) ? (
          <span>
            {found} in all {counted(searched.keys, 'key')}
          </span>
        ) : null}
        {isLoading ? <span>Searching ...</span> : <Refresh onClick={reload} />}
      </p>
      <Rows rows={rows} place={place} />
      {rows.length === 0 && next === null && hasResult(pages) ? <NothingFound place={place} /> : null}
      <Failure text={failure} />
      <More pages={{ ...pages, loadMore }} text="Search further" />
    </>
  );
}

export function IndexResults({ place, version }: ResultsProps) {
  const { bucket, text: where } = place;
  const index = place.by.slice(indexMark.length);
  const pages = usePages((after, signal) => ask('find', { bucket, index, where, after }, signal));
  useOnChange(version, pages.reload);
  // A value that changes between two pages may move its key to the later one.
  const rows = [...new Map(pages.rows.map((row) => [row.id, row])).values()];
  return (
    <>
      <p class="status">
        <span>{countOf({ ...pages, rows })}</span>
        <span>sorted by {index}</span>
        <Refresh onClick={pages.reload} />
      </p>
      <Rows rows={rows} place={place} />
      {rows.length === 0 && hasResult(pages) ? (
        <p class="quiet">
          No key in bucket {bucket} matches. Enter a value, <code>{'>=18'}</code>, <code>18..30</code> or{' '}
          <code>an*</code>. A number that is stored as a string needs quotes: <code>"8001"</code>.
        </p>
      ) : null}
      <Failure text={pages.failure} />
      <More pages={pages} />
    </>
  );
}
