/** The key browser: the keys of a bucket on one side, the selected key on the other. */
import { useState } from 'preact/hooks';
import type { ClusterSummary } from '../messages/cluster.js';
import type { BucketSummary, KeyRow } from '../messages/keys.js';
import { addressOf } from './address.js';
import { BucketChoice, chosenName } from './bucket-choice.js';
import { isReadOnly } from './bucket-kinds.js';
import { EditForm } from './edit-form.js';
import { KeyDetail } from './key-detail.js';
import { addressIn, indexMark, type Place, placeIn } from './key-place.js';
import { IndexResults, PrefixList, SubstringResults } from './key-results.js';
import { focusFirstRow } from './key-rows.js';
import { KeyTree, Layouts } from './key-tree.js';
import { canBegin, NewMergingKey } from './merging-value.js';
import { SearchBox } from './search-box.js';

function Search({ place, indexes }: { readonly place: Place; readonly indexes: readonly string[] }) {
  const ways = new Map([
    ['', 'Key begins with'],
    ['keys', 'Key contains'],
    ['values', 'Value contains'],
    ...indexes.map((index) => [indexMark + index, `Index ${index}`] as const),
  ]);
  return (
    <div class="tools search">
      <select
        aria-label="Search by"
        value={place.by}
        onChange={({ currentTarget }) => location.replace(addressIn({ ...place, by: currentTarget.value }))}
      >
        {[...ways].map(([by, text]) => (
          <option key={by} value={by}>
            {text}
          </option>
        ))}
      </select>
      <SearchBox
        label="Search"
        placeholder={place.by.startsWith(indexMark) ? 'anna  >=18  18..30  an*' : 'Search  ( / )'}
        text={place.text}
        addressOf={(text) => addressIn({ ...place, text, key: '', isNew: false })}
        focusResults={focusFirstRow}
      />
    </div>
  );
}

function Results(props: Parameters<typeof PrefixList>[0]) {
  const { by, text, tree } = props.place;
  if (by.startsWith(indexMark)) return <IndexResults {...props} />;
  if (by !== '' && text !== '') return <SubstringResults {...props} />;
  return by === '' && tree !== '' ? <KeyTree {...props} /> : <PrefixList {...props} />;
}

type DetailProps = {
  readonly place: Place;
  readonly bucket: BucketSummary;
  readonly row: KeyRow | undefined;
  readonly onWritten: () => void;
};

function Detail({ place, bucket, row, onWritten }: DetailProps) {
  const close = addressIn({ ...place, key: '', isNew: false });
  if (place.isNew && !isReadOnly(bucket)) {
    const open = (id: string): void => {
      onWritten();
      location.replace(addressIn({ ...place, key: id, isNew: false }));
    };
    const Form = canBegin(bucket) ? NewMergingKey : EditForm;
    return <Form bucket={bucket} onDone={open} onCancel={() => location.replace(close)} />;
  }
  if (place.key === '') {
    return (
      <p class="quiet hint">
        Choose a key to see its value. <kbd>/</kbd> searches, <kbd>↑</kbd> <kbd>↓</kbd> move between keys,{' '}
        <kbd>Enter</kbd> opens one.
      </p>
    );
  }
  return <KeyDetail key={place.key} id={place.key} bucket={bucket} row={row} close={close} onWritten={onWritten} />;
}

export function KeysView({ buckets, query }: Pick<ClusterSummary, 'buckets'> & { readonly query: URLSearchParams }) {
  const name = chosenName(buckets, query);
  const bucket = buckets.find((each) => each.name === name);
  const place = placeIn(query, name);
  const [version, setVersion] = useState(0);
  const [row, setRow] = useState<KeyRow>();
  const isWritable = bucket !== undefined && !isReadOnly(bucket);
  const isOpen = bucket !== undefined && (place.key !== '' || (place.isNew && isWritable));
  const listed = JSON.stringify([name, place.by, place.text, place.tree]);
  return (
    <div class={isOpen ? 'browser open' : 'browser'}>
      <section class="card">
        <div class="tools">
          <BucketChoice
            buckets={buckets}
            name={name}
            addressOf={(other) => addressOf('keys', { bucket: other, tree: place.tree })}
          />
          <Layouts place={place} />
          {isWritable ? (
            <a class="button" href={addressIn({ ...place, key: '', isNew: true })}>
              New key
            </a>
          ) : null}
        </div>
        <Search place={place} indexes={bucket?.indexes ?? []} />
        {bucket !== undefined && isReadOnly(bucket) ? (
          <p class="status">
            <span>
              Read-only <a href={addressOf('mirrors')}>mirror</a> of {bucket.source}
            </span>
          </p>
        ) : null}
        {bucket === undefined ? (
          <p class="quiet hint">Bucket {name} not found.</p>
        ) : (
          <Results key={listed} place={place} version={version} onRow={setRow} />
        )}
      </section>
      {bucket === undefined ? null : (
        <section class="card detail">
          <Detail
            key={name}
            place={place}
            bucket={bucket}
            row={row?.id === place.key ? row : undefined}
            onWritten={() => setVersion((old) => old + 1)}
          />
        </section>
      )}
    </div>
  );
}
