/** The keys as a tree. A folder's entries are loaded when it is opened. */
import { useState } from 'preact/hooks';
import type { KeyFolder } from '../messages/keys.js';
import { useOnChange, usePages } from './answers.js';
import { ask } from './http-client.js';
import { addressIn } from './key-place.js';
import { Refresh, type ResultsProps } from './key-results.js';
import { moveFocus } from './key-rows.js';
import { NothingFound } from './nothing-found.js';
import { Failure, More } from './notices.js';
import { countText } from './quantities.js';
import { bytesOfId } from './value-forms.js';

const anySeparator = '/.:';

function holdsKey(folder: string, key: string): boolean {
  try {
    return bytesOfId(key).startsWith(bytesOfId(folder));
  } catch {
    // The key is from the URL, and may be malformed.
    return false;
  }
}

function Folder({ folder, ...props }: ResultsProps & { readonly folder: KeyFolder }) {
  const { id, label, keys, hasMore } = folder;
  const { key } = props.place;
  const [isOpen, setIsOpen] = useState(() => holdsKey(id, key));
  useOnChange(key, () => holdsKey(id, key) && setIsOpen(true));
  return (
    <li>
      <button
        type="button"
        class="folder"
        aria-expanded={isOpen}
        onClick={() => setIsOpen(!isOpen)}
        onKeyDown={(event) => {
          if (event.key === 'ArrowRight' || event.key === 'ArrowLeft') setIsOpen(event.key === 'ArrowRight');
        }}
      >
        <span class="key">{label}</span>
        <span class="tag">{`${countText(keys)}${hasMore ? '+' : ''} keys`}</span>
      </button>
      {isOpen ? <Level {...props} folder={id} /> : null}
    </li>
  );
}

/** The entries of a folder, or of the root if `folder` is absent. */
function Level({ folder, ...props }: ResultsProps & { readonly folder?: string }) {
  const { place, version } = props;
  const { bucket, text: prefix, tree: separators } = place;
  const pages = usePages(async (from, signal) => {
    const level = folder === undefined ? { prefix } : { folder };
    const { entries, next } = await ask('tree', { bucket, separators, from, ...level }, signal);
    return { rows: entries, next };
  });
  useOnChange(version, pages.reload);
  const { rows, isLoading, failure } = pages;
  const isEmpty = rows.length === 0 && failure === undefined;
  if (isEmpty && !isLoading && folder === undefined) return <NothingFound place={place} />;
  return (
    <div class="level">
      <ul>
        {rows.map((entry) =>
          entry.type === 'folder' ? (
            <Folder key={`${entry.id}/`} folder={entry} {...props} />
          ) : (
            <li key={entry.id}>
              <a
                class="key"
                href={addressIn({ ...place, key: entry.id, isNew: false })}
                aria-current={entry.id === place.key ? 'true' : undefined}
              >
                {entry.label}
              </a>
            </li>
          ),
        )}
      </ul>
      {isEmpty ? <p class="quiet">{isLoading ? 'Loading ...' : 'No keys.'}</p> : null}
      <Failure text={failure} />
      <More pages={pages} />
    </div>
  );
}

export function KeyTree({ place, version }: ResultsProps) {
  const [refreshes, setRefreshes] = useState(0);
  return (
    <>
      <p class="status">
        <label>
          Split at{' '}
          <select
            value={place.tree}
            onChange={({ currentTarget }) => location.replace(addressIn({ ...place, tree: currentTarget.value }))}
          >
            {[anySeparator, ...anySeparator].map((each) => (
              <option key={each} value={each}>
                {[...each].join(' ')}
              </option>
            ))}
          </select>
        </label>
        <Refresh onClick={() => setRefreshes(refreshes + 1)} />
      </p>
      <ul class="keys tree" onKeyDown={moveFocus}>
        <li>
          <Level place={place} version={version + refreshes} />
        </li>
      </ul>
    </>
  );
}

/** Switches between the flat list and the tree. */
export function Layouts({ place }: Pick<ResultsProps, 'place'>) {
  const isTree = place.tree !== '' && place.by === '';
  // Only a search by prefix can be shown as a tree.
  const asTree = { ...place, tree: place.tree || anySeparator, ...(place.by !== '' && { by: '', text: '' }) };
  return (
    <span class="layouts">
      <a href={addressIn({ ...place, tree: '' })} aria-current={isTree ? undefined : 'true'}>
        List
      </a>
      <a href={addressIn(asTree)} aria-current={isTree ? 'true' : undefined}>
        Tree
      </a>
    </span>
  );
}
