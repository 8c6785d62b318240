/** The buckets view: lists the buckets with links to their keys, and creates and removes buckets. */
import { useState } from 'preact/hooks';
import type { BucketSummary } from '../messages/keys.js';
import { addressOf } from './address.js';
import { type Kind, kinds, kindText } from './bucket-kinds.js';
import { keysText, type Measured, sizeText, useSizes } from './bucket-sizes.js';
import { BucketTags, BucketView } from './bucket-view.js';
import { messageOf, order } from './http-client.js';
import { ageText } from './quantities.js';
import { TypedConsent } from './typed-consent.js';

function Row({ bucket, measured }: { readonly bucket: BucketSummary; readonly measured: Measured | undefined }) {
  const { name, ttlMs, history, indexes } = bucket;
  const [isAsking, setIsAsking] = useState(false);
  return (
    <tr>
      <th scope="row">
        <a href={addressOf('keys', { bucket: name })}>{name}</a>
        <BucketTags bucket={bucket} />
      </th>
      <td data-title="Kind">{kindText(bucket)}</td>
      <td data-title="Keys" class="figure" title={measured?.failure}>
        {keysText(measured)}
      </td>
      <td data-title="Size" class="figure">
        {sizeText(measured)}
      </td>
      <td data-title="TTL">{ttlMs === 0 ? 'none' : ageText(ttlMs)}</td>
      <td data-title="Versions kept">{history}</td>
      <td data-title="Indexes">{indexes.join(', ') || 'none'}</td>
      <td class="orders">
        <a class="button" href={addressOf('buckets', { bucket: name })}>
          Settings
        </a>
        <button type="button" class="danger" onClick={() => setIsAsking(true)}>
          Remove ...
        </button>
        {isAsking ? (
          <TypedConsent
            title="Remove this bucket?"
            text="This permanently deletes all of its keys."
            name={name}
            button="Remove"
            onConsent={(typed) => order('remove-bucket', { bucket: name, typed })}
            onClose={() => setIsAsking(false)}
          />
        ) : null}
      </td>
    </tr>
  );
}

function NewBucket() {
  const [name, setName] = useState('');
  const [kind, setKind] = useState<Kind>('consistent');
  const [ordered, setOrdered] = useState(false);
  const isLeaderless = kind !== 'consistent' && kind !== 'available';
  const [said, setSaid] = useState<string>();
  const create = async (event: Event): Promise<void> => {
    event.preventDefault();
    try {
      await order('create-bucket', {
        bucket: name,
        ...(isLeaderless ? { mode: 'leaderless', merge: kind } : { mode: kind, ordered }),
      });
      setName('');
      setSaid(undefined);
    } catch (error) {
      setSaid(messageOf(error));
    }
  };
  return (
    <form class="actions" onSubmit={create}>
      <input
        aria-label="Bucket name"
        placeholder="New bucket"
        value={name}
        onInput={({ currentTarget }) => setName(currentTarget.value)}
        autocapitalize="off"
        spellcheck={false}
      />
      <select
        aria-label="Bucket kind"
        value={kind}
        onChange={({ currentTarget }) => setKind(currentTarget.value as Kind)}
      >
        {Object.entries(kinds).map(([value, text]) => (
          <option key={value} value={value}>
            {text}
          </option>
        ))}
      </select>
      {isLeaderless ? null : (
        <label class="line">
          <input
            type="checkbox"
            checked={ordered}
            onChange={({ currentTarget }) => setOrdered(currentTarget.checked)}
          />
          <span>ordered</span>
        </label>
      )}
      <button type="submit" disabled={name === ''}>
        Create
      </button>
      {said === undefined ? null : (
        <p class="failure" role="alert">
          {said}
        </p>
      )}
    </form>
  );
}

function AllBuckets({ buckets }: { readonly buckets: readonly BucketSummary[] }) {
  const sizes = useSizes(buckets.map(({ name }) => name));
  return (
    <section class="card">
      <h2>Buckets</h2>
      <table class="rows buckets">
        <thead>
          <tr>
            {['Bucket', 'Kind', 'Keys', 'Size', 'TTL', 'Versions kept', 'Indexes'].map((title) => (
              <th key={title} scope="col" class={title === 'Keys' || title === 'Size' ? 'figure' : undefined}>
                {title}
              </th>
            ))}
            <th scope="col" aria-label="Orders" />
          </tr>
        </thead>
        <tbody>
          {buckets.map((bucket) => (
            <Row key={bucket.name} bucket={bucket} measured={sizes.get(bucket.name)} />
          ))}
        </tbody>
      </table>
      <NewBucket />
    </section>
  );
}

export function BucketsView({
  buckets,
  query,
}: {
  readonly buckets: readonly BucketSummary[];
  readonly query: URLSearchParams;
}) {
  const named = query.get('bucket');
  if (named === null) return <AllBuckets buckets={buckets} />;
  const bucket = buckets.find(({ name }) => name === named);
  return bucket === undefined ? (
    <p class="quiet hint">Bucket {named} not found.</p>
  ) : (
    <BucketView key={named} bucket={bucket} />
  );
}
