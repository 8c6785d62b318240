/** The key browser: the keys of a bucket on one side, the selected key on the other. */
import { useEffect, useRef, useState } from 'preact/hooks';
import type { ClusterSummary } from '../messages/cluster.js';
import type { BucketSummary } from '../messages/keys.js';
import { addressOf } from './address.js';
import { EditForm } from './edit-form.js';
import { KeyDetail } from './key-detail.js';
import { type KeyList, type ListedKey, useKeyList } from './key-list.js';
import { canBegin, NewMergingKey } from './merging-value.js';
import { counted, countText } from './quantities.js';

const typingMs = 250;

type Place = { readonly bucket: string; readonly prefix: string; readonly key: string; readonly isNew: boolean };

const addressIn = ({ bucket, prefix, key, isNew }: Place): string =>
  addressOf('keys', { bucket, prefix, key, new: isNew ? 'yes' : undefined });

function Search({ place }: { readonly place: Place }) {
  const { bucket, prefix } = place;
  const [typed, setTyped] = useState(prefix);
  const input = useRef<HTMLInputElement>(null);
  useEffect(() => setTyped(prefix), [prefix]);
  useEffect(() => {
    if (typed === prefix) return;
    // Replace the URL, so that typing does not add a history entry per letter.
    const timer = setTimeout(() => location.replace(addressOf('keys', { bucket, prefix: typed })), typingMs);
    return () => clearTimeout(timer);
  }, [typed, prefix, bucket]);
  useEffect(() => {
    const focus = (event: KeyboardEvent): void => {
      const isTyping = event.target instanceof HTMLElement && event.target.matches('input, textarea, select');
      if (event.key !== '/' || isTyping) return;
      event.preventDefault();
      input.current?.focus();
    };
    addEventListener('keydown', focus);
    return () => removeEventListener('keydown', focus);
  }, []);
  return (
    <input
      ref={input}
      type="search"
      aria-label="Keys that begin with"
      placeholder="Keys that begin with ...  ( / )"
      value={typed}
      onInput={({ currentTarget }) => setTyped(currentTarget.value)}
      autocapitalize="off"
      spellcheck={false}
    />
  );
}

function Row({ row, place }: { readonly row: ListedKey; readonly place: Place }) {
  return (
    <li>
      <a
        href={addressIn({ ...place, key: row.id, isNew: false })}
        aria-current={row.id === place.key ? 'true' : undefined}
      >
        <span class="key">{row.name}</span>
        {row.expiresAtMs === null ? null : (
          <span class="tag" title={`Until ${new Date(row.expiresAtMs).toLocaleString('en-GB')}`}>
            expires
          </span>
        )}
        {row.values > 1 ? <span class="tag busy">{row.values} side by side</span> : null}
        <span key={`${row.revision} ${row.preview}`} class={row.isNews ? 'preview news' : 'preview'}>
          {row.preview}
        </span>
      </a>
    </li>
  );
}

/** Moves the focus between keys with the up and down arrow keys. */
function moveFocus(event: KeyboardEvent): void {
  const step = { ArrowDown: 'nextElementSibling', ArrowUp: 'previousElementSibling' }[event.key] as
    | 'nextElementSibling'
    | undefined;
  if (step === undefined || !(event.target instanceof HTMLElement)) return;
  const next = event.target.closest('li')?.[step]?.querySelector('a');
  if (next === null || next === undefined) return;
  event.preventDefault();
  next.focus();
}

function Status({ rows, more, isLoading, following, follow }: KeyList) {
  const count = more ? `The first ${countText(rows.length)} keys` : counted(rows.length, 'key');
  return (
    <p class="status">
      <span>{isLoading && rows.length === 0 ? 'Looking ...' : count}</span>
      {following === 'yes' ? (
        <span class="live" title="Changes show as they happen">
          live
        </span>
      ) : null}
      {following === 'no' && !isLoading ? (
        <button type="button" class="link" onClick={follow}>
          Follow changes
        </button>
      ) : null}
      {following === 'tooMany' ? <span>too many keys to follow: type more of their beginning</span> : null}
    </p>
  );
}

function List({ list, place }: { readonly list: KeyList; readonly place: Place }) {
  const { rows, more, isLoading, failure, loadMore } = list;
  if (failure !== undefined) return <p class="failure">{failure}</p>;
  return (
    <>
      <Status {...list} />
      <ul class="keys" onKeyDown={moveFocus}>
        {rows.map((row) => (
          <Row key={row.id} row={row} place={place} />
        ))}
      </ul>
      {rows.length === 0 && !isLoading ? (
        <p class="quiet">{place.prefix === '' ? 'The bucket is empty.' : 'No key begins so.'}</p>
      ) : null}
      {more ? (
        <button type="button" onClick={loadMore} disabled={isLoading}>
          Show more
        </button>
      ) : null}
    </>
  );
}

function Detail({ place, bucket, list }: { place: Place; bucket: BucketSummary; list: KeyList }) {
  const close = addressIn({ ...place, key: '', isNew: false });
  if (place.isNew) {
    const open = (id: string): void => location.replace(addressIn({ ...place, key: id, isNew: false }));
    const Form = canBegin(bucket) ? NewMergingKey : EditForm;
    return <Form bucket={bucket} onDone={open} onCancel={() => location.replace(close)} />;
  }
  if (place.key === '') {
    return (
      <p class="quiet hint">
        Choose a key to see its value. <kbd>/</kbd> searches, <kbd>↑</kbd> <kbd>↓</kbd> go through the keys.
      </p>
    );
  }
  const row = list.rows.find(({ id }) => id === place.key);
  return <KeyDetail key={place.key} id={place.key} bucket={bucket} row={row} close={close} />;
}

export function KeysView({ buckets, query }: Pick<ClusterSummary, 'buckets'> & { readonly query: URLSearchParams }) {
  const named = query.get('bucket');
  const bucket = buckets.find(({ name }) => name === (named ?? 'default')) ?? (named === null ? buckets[0] : undefined);
  const name = bucket?.name ?? named ?? '';
  const place: Place = {
    ...{ bucket: name, prefix: query.get('prefix') ?? '', key: query.get('key') ?? '', isNew: query.has('new') },
  };
  const list = useKeyList(name, place.prefix);
  const isOpen = place.key !== '' || place.isNew;
  return (
    <div class={isOpen ? 'browser open' : 'browser'}>
      <section class="card">
        <div class="tools">
          <select
            aria-label="Bucket"
            value={name}
            onChange={({ currentTarget }) => {
              location.hash = addressOf('keys', { bucket: currentTarget.value });
            }}
          >
            {bucket === undefined ? <option value={name}>{name}</option> : null}
            {buckets.map((each) => (
              <option key={each.name} value={each.name}>
                {each.name}
              </option>
            ))}
          </select>
          <Search place={place} />
          <a class="button" href={addressIn({ ...place, key: '', isNew: true })}>
            New key
          </a>
        </div>
        <List list={list} place={place} />
      </section>
      <section class="card detail">
        {bucket === undefined ? (
          <p class="quiet hint">There is no bucket {name}.</p>
        ) : (
          <Detail place={place} bucket={bucket} list={list} />
        )}
      </section>
    </div>
  );
}
