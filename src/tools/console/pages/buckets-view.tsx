/** The buckets view: lists the buckets with links to their keys, and creates and removes buckets. */
import { useState } from 'preact/hooks';
import type { BucketSummary } from '../messages/keys.js';
import { addressOf } from './address.js';
import { messageOf, order } from './http-client.js';
import { ageText } from './quantities.js';
import { TypedConsent } from './typed-consent.js';

type Kind = Exclude<BucketSummary['mode'], 'leaderless'> | NonNullable<BucketSummary['merge']>;

/** The label of each bucket mode. Leaderless buckets have one label per merge kind. */
const kinds: Readonly<Record<Kind, string>> = {
  consistent: 'consistent: never an old value',
  available: 'available: an old value before none',
  siblings: 'leaderless: values side by side',
  newest: 'leaderless: the newest value',
  counter: 'leaderless: counters',
  set: 'leaderless: sets',
  flag: 'leaderless: flags',
  map: 'leaderless: maps',
};

function Row({ bucket }: { readonly bucket: BucketSummary }) {
  const { name, mode, merge, ttlMs, history, indexes } = bucket;
  const [isAsking, setIsAsking] = useState(false);
  return (
    <tr>
      <th scope="row">
        <a href={addressOf('keys', { bucket: name })}>{name}</a>
      </th>
      <td data-title="Kind">{kinds[merge ?? (mode as Kind)]}</td>
      <td data-title="Time to live">{ttlMs === 0 ? 'values stay' : ageText(ttlMs)}</td>
      <td data-title="Versions kept">{history}</td>
      <td data-title="Indexes">{indexes.join(', ') || 'none'}</td>
      <td class="orders">
        <button type="button" class="danger" onClick={() => setIsAsking(true)}>
          Remove ...
        </button>
        {isAsking ? (
          <TypedConsent
            title="Remove this bucket?"
            text="With all of its keys, for good."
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
  const [said, setSaid] = useState<string>();
  const create = async (event: Event): Promise<void> => {
    event.preventDefault();
    const isLeaderless = kind !== 'consistent' && kind !== 'available';
    try {
      await order('create-bucket', {
        bucket: name,
        ...(isLeaderless ? { mode: 'leaderless', merge: kind } : { mode: kind }),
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
        aria-label="Name of a new bucket"
        placeholder="New bucket"
        value={name}
        onInput={({ currentTarget }) => setName(currentTarget.value)}
        autocapitalize="off"
        spellcheck={false}
      />
      <select aria-label="Its kind" value={kind} onChange={({ currentTarget }) => setKind(currentTarget.value as Kind)}>
        {Object.entries(kinds).map(([value, text]) => (
          <option key={value} value={value}>
            {text}
          </option>
        ))}
      </select>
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

export function BucketsView({ buckets }: { readonly buckets: readonly BucketSummary[] }) {
  return (
    <section class="card">
      <h2>Buckets</h2>
      <table class="rows">
        <thead>
          <tr>
            {['Bucket', 'Kind', 'Time to live', 'Versions kept', 'Indexes'].map((title) => (
              <th key={title} scope="col">
                {title}
              </th>
            ))}
            <th scope="col" aria-label="Orders" />
          </tr>
        </thead>
        <tbody>
          {buckets.map((bucket) => (
            <Row key={bucket.name} bucket={bucket} />
          ))}
        </tbody>
      </table>
      <NewBucket />
    </section>
  );
}
