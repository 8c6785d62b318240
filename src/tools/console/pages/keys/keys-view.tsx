/** The key browser: the keys of a bucket on one side, the selected key on the other. */
import { useState } from 'preact/hooks';
import type { ClusterSummary } from '../../messages/cluster.js';
import type { BucketSummary, KeyRow } from '../../messages/keys.js';
import { viewUrlOf } from '../address.js';
import { isReadOnly } from '../buckets/bucket-kinds.js';
import { BucketSelect, selectedBucketName } from '../components/bucket-select.js';
import { SearchBox } from '../components/search-box.js';
import { isCreatedByCrdtOperation, NewCrdtKey } from '../values/crdt-value.js';
import { EditForm } from '../values/edit-form.js';
import { KeyDetail } from './key-detail.js';
import { indexPrefix, type KeyBrowserLocation, keyLocationUrl, parseKeyLocation } from './key-location.js';
import { IndexResults, KeysUnderPrefix, SubstringResults } from './key-results.js';
import { focusFirstRow } from './key-rows.js';
import { KeyTree, LayoutSwitch } from './key-tree.js';

function KeySearchBar({
  keyLocation,
  indexes,
}: {
  readonly keyLocation: KeyBrowserLocation;
  readonly indexes: readonly string[];
}) {
  const searchModes = new Map([
    ['', 'Key begins with'],
    ['keys', 'Key contains'],
    ['values', 'Value contains'],
    ...indexes.map((index) => [indexPrefix + index, `Index ${index}`] as const),
  ]);
  return (
    <div class="tools search">
      <select
        aria-label="Search by"
        value={keyLocation.by}
        onChange={({ currentTarget }) => location.replace(keyLocationUrl({ ...keyLocation, by: currentTarget.value }))}
      >
        {[...searchModes].map(([by, text]) => (
          <option key={by} value={by}>
            {text}
          </option>
        ))}
      </select>
      <SearchBox
        label="Search"
        placeholder={keyLocation.by.startsWith(indexPrefix) ? 'anna  >=18  18..30  an*' : 'Search  ( / )'}
        text={keyLocation.text}
        addressOf={(text) => keyLocationUrl({ ...keyLocation, text, key: '', isNew: false })}
        focusResults={focusFirstRow}
      />
    </div>
  );
}

function KeyResultsPane(props: Parameters<typeof KeysUnderPrefix>[0]) {
  const { by, text, tree } = props.keyLocation;
  if (by.startsWith(indexPrefix)) return <IndexResults {...props} />;
  if (by !== '' && text !== '') return <SubstringResults {...props} />;
  return by === '' && tree !== '' ? <KeyTree {...props} /> : <KeysUnderPrefix {...props} />;
}

type DetailProps = {
  readonly keyLocation: KeyBrowserLocation;
  readonly bucket: BucketSummary;
  readonly row: KeyRow | undefined;
  readonly onWritten: () => void;
};

function DetailPane({ keyLocation, bucket, row, onWritten }: DetailProps) {
  const closeUrl = keyLocationUrl({ ...keyLocation, key: '', isNew: false });
  if (keyLocation.isNew && !isReadOnly(bucket)) {
    const openKey = (id: string): void => {
      onWritten();
      location.replace(keyLocationUrl({ ...keyLocation, key: id, isNew: false }));
    };
    const NewKeyForm = isCreatedByCrdtOperation(bucket) ? NewCrdtKey : EditForm;
    return <NewKeyForm bucket={bucket} onDone={openKey} onCancel={() => location.replace(closeUrl)} />;
  }
  if (keyLocation.key === '') {
    return (
      <p class="quiet hint">
        Choose a key to see its value. <kbd>/</kbd> searches, <kbd>↑</kbd> <kbd>↓</kbd> move between keys,{' '}
        <kbd>Enter</kbd> opens one.
      </p>
    );
  }
  return (
    <KeyDetail
      key={keyLocation.key}
      id={keyLocation.key}
      bucket={bucket}
      row={row}
      closeUrl={closeUrl}
      onWritten={onWritten}
    />
  );
}

export function KeysView({ buckets, query }: Pick<ClusterSummary, 'buckets'> & { readonly query: URLSearchParams }) {
  const name = selectedBucketName(buckets, query);
  const bucket = buckets.find((candidate) => candidate.name === name);
  const keyLocation = parseKeyLocation(query, name);
  const [version, setVersion] = useState(0);
  const [row, setRow] = useState<KeyRow>();
  const isWritable = bucket !== undefined && !isReadOnly(bucket);
  const isOpen = bucket !== undefined && (keyLocation.key !== '' || (keyLocation.isNew && isWritable));
  const listKey = JSON.stringify([name, keyLocation.by, keyLocation.text, keyLocation.tree]);
  return (
    <div class={isOpen ? 'browser open' : 'browser'}>
      <section class="card">
        <div class="tools">
          <BucketSelect
            buckets={buckets}
            name={name}
            addressOf={(otherBucket) => viewUrlOf('keys', { bucket: otherBucket, tree: keyLocation.tree })}
          />
          <LayoutSwitch keyLocation={keyLocation} />
          {isWritable ? (
            <a class="button" href={keyLocationUrl({ ...keyLocation, key: '', isNew: true })}>
              New key
            </a>
          ) : null}
        </div>
        <KeySearchBar keyLocation={keyLocation} indexes={bucket?.indexes ?? []} />
        {bucket !== undefined && isReadOnly(bucket) ? (
          <p class="status">
            <span>
              Read-only <a href={viewUrlOf('mirrors')}>mirror</a> of {bucket.source}
            </span>
          </p>
        ) : null}
        {bucket === undefined ? (
          <p class="quiet hint">Bucket {name} not found.</p>
        ) : (
          <KeyResultsPane key={listKey} keyLocation={keyLocation} version={version} onRow={setRow} />
        )}
      </section>
      {bucket === undefined ? null : (
        <section class="card detail">
          <DetailPane
            key={name}
            keyLocation={keyLocation}
            bucket={bucket}
            row={row?.id === keyLocation.key ? row : undefined}
            onWritten={() => setVersion((previous) => previous + 1)}
          />
        </section>
      )}
    </div>
  );
}
