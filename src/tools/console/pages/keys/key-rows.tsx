/** The rows of keys that the list and the searches show, and keyboard navigation between them. */
import type { ListedKey } from './key-list.js';
import { type KeyBrowserLocation, keyLocationUrl } from './key-location.js';

function KeyListItem({ row, keyLocation }: { readonly row: ListedKey; readonly keyLocation: KeyBrowserLocation }) {
  return (
    <li>
      <a
        href={keyLocationUrl({ ...keyLocation, key: row.id, isNew: false })}
        aria-current={row.id === keyLocation.key ? 'true' : undefined}
      >
        <span class="key">{row.name}</span>
        {row.expiresAtMs === null ? null : (
          <span class="tag" title={`Until ${new Date(row.expiresAtMs).toLocaleString('en-GB')}`}>
            {/* A leaderless bucket sends no event when a key expires. */}
            {row.expiresAtMs > Date.now() ? 'expires' : 'expired'}
          </span>
        )}
        {row.values > 1 ? <span class="tag busy">{row.values} siblings</span> : null}
        {row.indexed === undefined ? null : <span class="indexed">{row.indexed}</span>}
        <span key={`${row.revision} ${row.preview}`} class={row.isNews ? 'preview news' : 'preview'}>
          {row.preview}
        </span>
      </a>
    </li>
  );
}

/** Moves the focus between keys and folders with the up and down arrow keys. */
export function moveFocus(event: KeyboardEvent): void {
  const step = { ArrowDown: 1, ArrowUp: -1 }[event.key];
  if (step === undefined) return;
  const items = [...(event.currentTarget as HTMLElement).querySelectorAll<HTMLElement>('a, button')];
  const nextItem = items[items.indexOf(event.target as HTMLElement) + step];
  if (nextItem === undefined) return;
  event.preventDefault();
  nextItem.focus();
}

/** Focuses the first key or folder as soon as there is one. The returned function ends the wait. */
export function focusFirstRow(): () => void {
  const focus = (): void => document.querySelector<HTMLElement>('.keys :is(li > a, .folder)')?.focus();
  const observer = new MutationObserver(focus);
  observer.observe(document.body, { childList: true, subtree: true });
  focus();
  return () => observer.disconnect();
}

export function KeyRows({
  rows,
  keyLocation,
}: {
  readonly rows: readonly ListedKey[];
  readonly keyLocation: KeyBrowserLocation;
}) {
  return (
    <ul class="keys" onKeyDown={moveFocus}>
      {rows.map((row) => (
        <KeyListItem key={row.id} row={row} keyLocation={keyLocation} />
      ))}
    </ul>
  );
}
