/** The buckets view: lists the buckets with links to their keys, and creates and removes buckets. */
import { useState } from 'preact/hooks';
import type { BucketSizeView } from '../../messages/buckets.js';
import type { BucketSummary } from '../../messages/keys.js';
import { viewUrlOf } from '../address.js';
import { messageOf, sendCommand } from '../api/http-client.js';
import { ConfirmDialog } from '../components/confirm-dialog.js';
import { useDraft } from '../components/drafts.js';
import { ErrorMessage, StaleNotice } from '../components/notices.js';
import { durationText } from '../quantities.js';
import { bucketKindLabels, type ConsoleBucketKind, kindText } from './bucket-kinds.js';
import { keyCountText, sizeText, useBucketSizes } from './bucket-sizes.js';
import { BucketView, MirrorTag } from './bucket-view.js';

function BucketRow({ bucket, size }: { readonly bucket: BucketSummary; readonly size: BucketSizeView | undefined }) {
  const { name, ttlMs, history, indexes } = bucket;
  const [isConfirming, setIsConfirming] = useState(false);
  return (
    <tr>
      <th scope="row">
        <a href={viewUrlOf('keys', { bucket: name })}>{name}</a>
        <MirrorTag bucket={bucket} />
      </th>
      <td data-title="Kind">{kindText(bucket)}</td>
      <td data-title="Keys" class="figure">
        {keyCountText(size)}
      </td>
      <td data-title="Size" class="figure">
        {sizeText(size)}
      </td>
      <td data-title="TTL">{ttlMs === 0 ? 'none' : durationText(ttlMs, Infinity)}</td>
      <td data-title="Versions kept">{history}</td>
      <td data-title="Indexes">{indexes.join(', ') || 'none'}</td>
      <td class="orders">
        <a class="button" href={viewUrlOf('buckets', { bucket: name })}>
          Settings
        </a>
        <button type="button" class="danger" onClick={() => setIsConfirming(true)}>
          Remove ...
        </button>
        {isConfirming ? (
          <ConfirmDialog
            title="Remove this bucket?"
            text="This permanently deletes all of its keys."
            name={name}
            buttonLabel="Remove"
            onConfirm={(typedName) => sendCommand('remove-bucket', { bucket: name, typed: typedName })}
            onClose={() => setIsConfirming(false)}
          />
        ) : null}
      </td>
    </tr>
  );
}

function NewBucketForm() {
  const [name, setName] = useState('');
  const [kind, setKind] = useState<ConsoleBucketKind>('sharded');
  const [isAvailable, setIsAvailable] = useState(false);
  const isLeaderless = kind !== 'sharded' && kind !== 'ordered';
  const [failure, setFailure] = useState<string>();
  useDraft(name !== '');
  const create = async (event: Event): Promise<void> => {
    event.preventDefault();
    try {
      await sendCommand('create-bucket', {
        bucket: name,
        ...(isLeaderless
          ? { mode: 'leaderless', merge: kind }
          : { mode: isAvailable ? 'available' : 'consistent', ordered: kind === 'ordered' }),
      });
      setName('');
      setFailure(undefined);
    } catch (error) {
      setFailure(messageOf(error));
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
        onChange={({ currentTarget }) => setKind(currentTarget.value as ConsoleBucketKind)}
      >
        {Object.entries(bucketKindLabels).map(([value, text]) => (
          <option key={value} value={value}>
            {text}
          </option>
        ))}
      </select>
      {isLeaderless ? null : (
        <label class="line">
          <input
            type="checkbox"
            checked={isAvailable}
            onChange={({ currentTarget }) => setIsAvailable(currentTarget.checked)}
          />
          <span>stale reads without a majority</span>
        </label>
      )}
      <button type="submit" disabled={name === ''}>
        Create
      </button>
      <ErrorMessage text={failure} />
    </form>
  );
}

function AllBuckets({ buckets }: { readonly buckets: readonly BucketSummary[] }) {
  const reading = useBucketSizes(buckets.map(({ name }) => name));
  return (
    <section class="card">
      <h2>Buckets</h2>
      <StaleNotice reading={reading} />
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
            <BucketRow key={bucket.name} bucket={bucket} size={reading.sizes.get(bucket.name)} />
          ))}
        </tbody>
      </table>
      <NewBucketForm />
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
  const requestedName = query.get('bucket');
  if (requestedName === null) return <AllBuckets buckets={buckets} />;
  const bucket = buckets.find(({ name }) => name === requestedName);
  return bucket === undefined ? (
    <p class="quiet hint">Bucket {requestedName} not found.</p>
  ) : (
    <BucketView key={requestedName} bucket={bucket} />
  );
}
