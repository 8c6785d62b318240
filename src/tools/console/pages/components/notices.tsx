/** Small parts that several views share: an error message, a table's head, and the button for the next page. */
import type { PagedList } from '../api/query-hooks.js';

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
