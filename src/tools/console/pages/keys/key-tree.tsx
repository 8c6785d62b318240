/** The keys as a tree. A folder's entries are loaded when it is opened. */
import { useState } from 'preact/hooks';
import type { KeyFolder } from '../../messages/keys.js';
import { sendQuery } from '../api/http-client.js';
import { useOnChange, usePages } from '../api/query-hooks.js';
import { LoadMoreButton, StaleNotice } from '../components/notices.js';
import { countText } from '../quantities.js';
import { bytesOfId } from '../values/value-formats.js';
import { keyLocationUrl } from './key-location.js';
import { RefreshButton, type ResultsProps } from './key-results.js';
import { moveFocus } from './key-rows.js';
import { NothingFound } from './nothing-found.js';

const allSeparators = '/.:';

function folderContainsKey(folder: string, key: string): boolean {
  try {
    return bytesOfId(key).startsWith(bytesOfId(folder));
  } catch {
    // The key is from the URL, and may be malformed.
    return false;
  }
}

function Folder({ folder, ...props }: ResultsProps & { readonly folder: KeyFolder }) {
  const { id, label, keys, hasMore } = folder;
  const { key } = props.keyLocation;
  const [isOpen, setIsOpen] = useState(() => folderContainsKey(id, key));
  useOnChange(key, () => folderContainsKey(id, key) && setIsOpen(true));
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
      {isOpen ? <TreeLevel {...props} folder={id} /> : null}
    </li>
  );
}

/** The entries of a folder, or of the root if `folder` is absent. */
function TreeLevel({ folder, ...props }: ResultsProps & { readonly folder?: string }) {
  const { keyLocation, version } = props;
  const { bucket, text: prefix, tree: separators } = keyLocation;
  const pages = usePages(async (from, signal) => {
    const levelFields = folder === undefined ? { prefix } : { folder };
    const { entries, next } = await sendQuery('tree', { bucket, separators, from, ...levelFields }, signal);
    return { rows: entries, next };
  });
  useOnChange(version, pages.reload);
  const { rows, isLoading, failure, readAtMs } = pages;
  // The root speaks for its folders, unless the read of one fails.
  const notice = folder === undefined || failure !== undefined ? <StaleNotice reading={{ readAtMs, failure }} /> : null;
  const isEmpty = rows.length === 0 && failure === undefined;
  if (isEmpty && !isLoading && folder === undefined)
    return (
      <>
        {notice}
        <NothingFound keyLocation={keyLocation} />
      </>
    );
  return (
    <div class="level">
      {notice}
      <ul>
        {rows.map((entry) =>
          entry.type === 'folder' ? (
            <Folder key={`${entry.id}/`} folder={entry} {...props} />
          ) : (
            <li key={entry.id}>
              <a
                class="key"
                href={keyLocationUrl({ ...keyLocation, key: entry.id, isNew: false })}
                aria-current={entry.id === keyLocation.key ? 'true' : undefined}
              >
                {entry.label}
              </a>
            </li>
          ),
        )}
      </ul>
      {isEmpty ? <p class="quiet">{isLoading ? 'Loading ...' : 'No keys.'}</p> : null}
      <LoadMoreButton pages={pages} />
    </div>
  );
}

export function KeyTree({ keyLocation, version }: ResultsProps) {
  const [refreshCount, setRefreshCount] = useState(0);
  return (
    <>
      <p class="status">
        <label>
          Split at{' '}
          <select
            value={keyLocation.tree}
            onChange={({ currentTarget }) =>
              location.replace(keyLocationUrl({ ...keyLocation, tree: currentTarget.value }))
            }
          >
            {[allSeparators, ...allSeparators].map((separators) => (
              <option key={separators} value={separators}>
                {[...separators].join(' ')}
              </option>
            ))}
          </select>
        </label>
        <RefreshButton onClick={() => setRefreshCount(refreshCount + 1)} />
      </p>
      <ul class="keys tree" onKeyDown={moveFocus}>
        <li>
          <TreeLevel keyLocation={keyLocation} version={version + refreshCount} />
        </li>
      </ul>
    </>
  );
}

/** Switches between the flat list and the tree. */
export function LayoutSwitch({ keyLocation }: Pick<ResultsProps, 'keyLocation'>) {
  const isTree = keyLocation.tree !== '' && keyLocation.by === '';
  // Only a search by prefix can be shown as a tree.
  const treeLocation = {
    ...keyLocation,
    tree: keyLocation.tree || allSeparators,
    ...(keyLocation.by !== '' && { by: '', text: '' }),
  };
  return (
    <span class="layouts">
      <a href={keyLocationUrl({ ...keyLocation, tree: '' })} aria-current={isTree ? undefined : 'true'}>
        List
      </a>
      <a href={keyLocationUrl(treeLocation)} aria-current={isTree ? 'true' : undefined}>
        Tree
      </a>
    </span>
  );
}
