/** The key browser: the keys of a bucket on one side, the selected key on the other. */
import { useRef, useState } from 'preact/hooks';
import type { ClusterSummary } from '../../messages/cluster.js';
import type { BucketSummary } from '../../messages/keys.js';
import { viewUrlOf } from '../address.js';
import { isReadOnly } from '../buckets/bucket-kinds.js';
import { BucketSelect, selectedBucketName } from '../components/bucket-select.js';
import { SearchBox } from '../components/search-box.js';
import { keyIdOf } from '../values/value-formats.js';
import { DetailCard } from './detail-card.js';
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

/** A deleted key is in no list, so its history is found by its whole name. */
function HistoryLink({ keyLocation }: { readonly keyLocation: KeyBrowserLocation }) {
  const { by, text } = keyLocation;
  if (by !== '' || text === '') return null;
  return (
    <p class="status">
      <a href={keyLocationUrl({ ...keyLocation, key: keyIdOf(text), isNew: false })}>
        Open this exact key, even if it is deleted
      </a>
    </p>
  );
}

export function KeysView({ buckets, query }: Pick<ClusterSummary, 'buckets'> & { readonly query: URLSearchParams }) {
  const name = selectedBucketName(buckets, query);
  const bucket = buckets.find((candidate) => candidate.name === name);
  const keyLocation = parseKeyLocation(query, name);
  const [version, setVersion] = useState(0);
  // The detail card outlasts the removal of its bucket, because it may have a draft.
  const lastBucket = useRef<BucketSummary | undefined>(undefined);
  if (bucket !== undefined || lastBucket.current?.name !== name) lastBucket.current = bucket;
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
        {bucket !== undefined && bucket.history > 1 ? <HistoryLink keyLocation={keyLocation} /> : null}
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
          <KeyResultsPane key={listKey} keyLocation={keyLocation} version={version} />
        )}
      </section>
      {lastBucket.current === undefined ? null : (
        <DetailCard
          key={name}
          keyLocation={keyLocation}
          bucket={lastBucket.current}
          onWritten={() => setVersion((previous) => previous + 1)}
        />
      )}
    </div>
  );
}
