/** Small parts that several views share: the mark of stale data, an error message, a table's head, and a button. */
import { useContext } from 'preact/hooks';
import { PollContext } from '../api/polls.js';
import type { PagedList } from '../api/query-hooks.js';
import { type Reading, stalenessOf } from '../api/staleness.js';
import { timeText } from '../quantities.js';

/**
 * Every card has one, which shows nothing while the card's data is current. Otherwise it gives the time of the data and
 * the cause, and the style sheet greys out the elements that follow it, and hides those of class `none`. Without `reading`, the data is the poll's.
 */
export function StaleNotice({ reading }: { readonly reading?: Reading & { readonly reload?: () => void } }) {
  const polls = useContext(PollContext);
  const { readAtMs, reload } = reading ?? { ...polls, reload: undefined };
  const staleness = stalenessOf(reading ?? polls, polls, Date.now());
  if (staleness === undefined) return null;
  const time = readAtMs === undefined ? undefined : timeText(readAtMs);
  if (staleness.cause !== undefined) {
    return (
      <p class="stale" role="status">
        <b>{time === undefined ? 'Cannot be read' : `Stale, as of ${time}`}:</b> {staleness.cause}
      </p>
    );
  }
  return (
    <p class="aged quiet">
      As of {time}.{' '}
      {reload === undefined ? null : (
        <button type="button" class="link" onClick={reload}>
          Read again
        </button>
      )}
    </p>
  );
}

/** For the failure of a command. That of a read belongs in `StaleNotice`. */
export const ErrorMessage = ({ text }: { readonly text: string | undefined }) =>
  text === undefined ? null : (
    <p class="failure" role="alert">
      {text}
    </p>
  );

/** `numericTitles` are the titles of the numeric columns. An empty title is that of the buttons. */
export function TableHead({
  titles,
  numericTitles = [],
}: {
  readonly titles: readonly string[];
  readonly numericTitles?: readonly string[];
}) {
  return (
    <thead>
      <tr>
        {titles.map((title) => (
          <th
            key={title}
            scope="col"
            class={numericTitles.includes(title) ? 'figure' : undefined}
            aria-label={title === '' ? 'Actions' : undefined}
          >
            {title}
          </th>
        ))}
      </tr>
    </thead>
  );
}

export function LoadMoreButton({
  pages,
  text = 'Show more',
}: {
  readonly pages: Pick<PagedList<unknown>, 'next' | 'isLoading' | 'loadMore'>;
  readonly text?: string;
}) {
  if (pages.next === null) return null;
  return (
    <button type="button" class="more" onClick={pages.loadMore} disabled={pages.isLoading}>
      {text}
    </button>
  );
}
