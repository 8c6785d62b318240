/** The flat views of the key browser: the keys with a prefix, and the results of a search by substring or by index. */
import { useState } from 'preact/hooks';
import type { KeyRow } from '../../messages/keys.js';
import { sendQuery } from '../api/http-client.js';
import { type PagedList, useOnChange, usePages } from '../api/query-hooks.js';
import { LoadMoreButton, StaleNotice } from '../components/notices.js';
import { countText, countWithNoun } from '../quantities.js';
import { type KeyList, useKeyList } from './key-list.js';
import { indexPrefix, type KeyBrowserLocation } from './key-location.js';
import { KeyRows } from './key-rows.js';
import { NothingFound } from './nothing-found.js';

export type ResultsProps = {
  readonly keyLocation: KeyBrowserLocation;
  /** Changes when the user has written a key. */
  readonly version: number;
};

/** One step of a substring search. The user starts each further step, because a search of a large bucket is costly. */
const searchStepLimits = { maxPages: 10, minRows: 100 };

const hasLoaded = ({ rows, isLoading, failure }: Pick<PagedList<unknown>, 'rows' | 'isLoading' | 'failure'>): boolean =>
  rows.length > 0 || (!isLoading && failure === undefined);

function countLabel(pages: PagedList<KeyRow>): string {
  const { rows, next, failure } = pages;
  if (!hasLoaded(pages)) return failure === undefined ? 'Loading ...' : '';
  return next === null ? countWithNoun(rows.length, 'key') : `The first ${countText(rows.length)} keys`;
}

export const RefreshButton = ({ onClick }: { readonly onClick: () => void }) => (
  <button type="button" class="link" onClick={onClick}>
    Refresh
  </button>
);

function LiveStatus({ liveStatus, startWatching, next }: KeyList) {
  switch (liveStatus.state) {
    case 'live':
      return (
        <span class="live" title="Changes show as they happen">
          live
        </span>
      );
    case 'tooMany':
      return <span>too many keys for live updates: type a longer prefix</span>;
    case 'starting':
    case 'lost':
      return <span>connecting ...</span>;
    default:
      return next === null ? null : (
        <button type="button" class="link" onClick={startWatching}>
          Follow changes
        </button>
      );
  }
}

export function KeysUnderPrefix({ keyLocation, version }: ResultsProps) {
  const list = useKeyList(keyLocation.bucket, keyLocation.text, version);
  return (
    <>
      <StaleNotice reading={list} />
      <p class="status">
        <span>{countLabel(list)}</span>
        <LiveStatus {...list} />
      </p>
      <KeyRows rows={list.rows} keyLocation={keyLocation} />
      {list.rows.length === 0 && hasLoaded(list) ? <NothingFound keyLocation={keyLocation} /> : null}
      <LoadMoreButton pages={list} />
    </>
  );
}

export function SubstringResults({ keyLocation, version }: ResultsProps) {
  const { bucket, text, by } = keyLocation;
  const [searched, setSearched] = useState({ keys: 0, until: '' });
  const pages = usePages(async (after, signal) => {
    const page = await sendQuery('search', { bucket, text, in: by === 'values' ? by : 'keys', after }, signal);
    const { keys = 0, until = '' } = page.searched ?? {};
    setSearched((previous) => ({ keys: keys + (after === undefined ? 0 : previous.keys), until }));
    return page;
  }, searchStepLimits);
  const { rows, next, isLoading, reload } = pages;
  const foundText = `${countText(rows.length)} found`;
  // A long search is repeated only on request.
  const [isContinued, setIsContinued] = useState(false);
  useOnChange(version, () => isContinued || reload());
  const loadMore = (): void => {
    setIsContinued(true);
    pages.loadMore();
  };
  return (
    <>
      <StaleNotice reading={{ readAtMs: pages.readAtMs, failure: pages.failure }} />
      <p class="status">
        {next !== null ? (
          <span>
            {foundText} in the first {countWithNoun(searched.keys, 'key')}, up to{' '}
            <span class="key">{searched.until}</span>
          </span>
        ) : null}
        {next === null && hasLoaded(pages) ? (
          <span>
            {foundText} in all {countWithNoun(searched.keys, 'key')}
          </span>
        ) : null}
        {isLoading ? <span>Searching ...</span> : <RefreshButton onClick={reload} />}
      </p>
      <KeyRows rows={rows} keyLocation={keyLocation} />
      {rows.length === 0 && next === null && hasLoaded(pages) ? <NothingFound keyLocation={keyLocation} /> : null}
      <LoadMoreButton pages={{ ...pages, loadMore }} text="Search further" />
    </>
  );
}

export function IndexResults({ keyLocation, version }: ResultsProps) {
  const { bucket, text: where } = keyLocation;
  const index = keyLocation.by.slice(indexPrefix.length);
  const pages = usePages((after, signal) => sendQuery('find', { bucket, index, where, after }, signal));
  useOnChange(version, pages.reload);
  // A value that changes between two pages may move its key to the later one.
  const rows = [...new Map(pages.rows.map((row) => [row.id, row])).values()];
  return (
    <>
      <StaleNotice reading={{ readAtMs: pages.readAtMs, failure: pages.failure }} />
      <p class="status">
        <span>{countLabel({ ...pages, rows })}</span>
        <span>sorted by {index}</span>
        <RefreshButton onClick={pages.reload} />
      </p>
      <KeyRows rows={rows} keyLocation={keyLocation} />
      {rows.length === 0 && hasLoaded(pages) ? (
        <p class="quiet">
          No key in bucket {bucket} matches. Enter a value, <code>{'>=18'}</code>, <code>18..30</code> or{' '}
          <code>an*</code>. A number that is stored as a string needs quotes: <code>"8001"</code>.
        </p>
      ) : null}
      <LoadMoreButton pages={pages} />
    </>
  );
}
