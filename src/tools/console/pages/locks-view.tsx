/** The locks, elections and semaphores of all buckets or of one, with their queues, and the other leases. */
import { useState } from 'preact/hooks';
import type { LeaseList, LeaseView, LockView } from '../messages/buckets.js';
import type { ClusterSummary } from '../messages/cluster.js';
import type { BucketSummary } from '../messages/keys.js';
import { viewUrlOf } from './address.js';
import { sendCommand } from './api/http-client.js';
import { useQuery } from './api/query-hooks.js';
import { isReadOnly } from './buckets/bucket-kinds.js';
import { BucketSelect } from './components/bucket-select.js';
import { ConfirmDialog } from './components/confirm-dialog.js';
import { StaleNotice, TableHead } from './components/notices.js';
import { SearchBox } from './components/search-box.js';
import { countText, countWithNoun, durationText } from './quantities.js';

const refreshIntervalMs = 2000;
/** Each refresh asks every node for all leases of each bucket, so with more than these the user refreshes. */
const maxLeasesForAutoRefresh = 2000;
const maxBucketsForAutoRefresh = 20;
const refreshMs = ({ total, bucketCount }: LeaseList): number | undefined =>
  total > maxLeasesForAutoRefresh || bucketCount > maxBucketsForAutoRefresh ? undefined : refreshIntervalMs;

/** `onRevoke` asks the user for confirmation. */
type Props = { readonly onRevoke: (lease: LeaseView) => void };

const timeLeftText = ({ leftMs, grantedMs }: LeaseView): string =>
  `${durationText(leftMs)} of ${durationText(grantedMs)}`.replace(/(\d) /g, '$1\u00a0');

const RevokeButton = ({ lease, onRevoke }: Props & { readonly lease: LeaseView }) => (
  <button type="button" class="danger" onClick={() => onRevoke(lease)}>
    Revoke ...
  </button>
);

function LockCard({ lock, onRevoke }: Props & { readonly lock: LockView }) {
  const { bucket, name, kind, queue, holders, waiters, leader } = lock;
  const hiddenCount = holders + waiters - queue.length;
  return (
    <article class="lock" aria-label={`${kind} ${name}`}>
      <h3>
        <span class="key">{name}</span>
        <span class="tag">{kind}</span>
      </h3>
      <p class="quiet">
        {countWithNoun(holders, 'holder')}, {countText(waiters)} waiting, in bucket {bucket}
        {leader === null ? null : (
          <>
            ; the leader's value is <code>{leader}</code>
          </>
        )}
      </p>
      <table class="rows">
        <TableHead titles={['Lease', 'Client', 'State', 'Fencing token', 'Time left', '']} />
        <tbody>
          {queue.map(({ ticket, isHolder, holder, lease }) => (
            <tr key={ticket}>
              <th scope="row" class="key">
                {lease?.name ?? 'just joined'}
              </th>
              <td data-title="Client" class="holder">
                {holder === null ? <span class="quiet">unknown</span> : <bdi>{holder}</bdi>}
              </td>
              <td data-title="State" class={isHolder ? 'state good' : 'quiet'}>
                {isHolder ? 'holds' : 'waits'}
              </td>
              <td data-title="Fencing token">{ticket}</td>
              <td data-title="Time left">{lease === null ? '' : timeLeftText(lease)}</td>
              <td class="orders">{lease === null ? null : <RevokeButton lease={lease} onRevoke={onRevoke} />}</td>
            </tr>
          ))}
        </tbody>
      </table>
      {hiddenCount > 0 ? <p class="quiet">And {countText(hiddenCount)} more in the queue.</p> : null}
    </article>
  );
}

function AttachedKeys({ bucket, lease }: { readonly bucket: string; readonly lease: string }) {
  const reading = useQuery('lease', { bucket, lease }, () => refreshIntervalMs);
  const { keys = [], keyCount = 0 } = reading.response ?? {};
  return (
    <>
      <StaleNotice reading={reading} />
      <ul class="attached">
        {keys.map(({ id, name }) => (
          <li key={id}>
            <a class="key" href={viewUrlOf('keys', { bucket, key: id })}>
              {name}
            </a>
          </li>
        ))}
        {keyCount > keys.length ? <li>and {countText(keyCount - keys.length)} more</li> : null}
      </ul>
    </>
  );
}

function LeaseRow({ lease, onRevoke }: Props & { readonly lease: LeaseView }) {
  const [isOpen, setIsOpen] = useState(false);
  const { bucket, id, name, keyCount } = lease;
  return (
    <tr>
      <th scope="row" class="key">
        {name}
        {isOpen ? <AttachedKeys bucket={bucket} lease={id} /> : null}
      </th>
      <td data-title="Bucket">{bucket}</td>
      <td data-title="Attached">
        {keyCount === 0 ? (
          'no keys'
        ) : (
          <button type="button" class="link" aria-expanded={isOpen} onClick={() => setIsOpen(!isOpen)}>
            {countWithNoun(keyCount, 'key')}
          </button>
        )}
      </td>
      <td data-title="Time left">{timeLeftText(lease)}</td>
      <td class="orders">
        <RevokeButton lease={lease} onRevoke={onRevoke} />
      </td>
    </tr>
  );
}

const TruncationNote = ({ shownCount, totalCount }: { readonly shownCount: number; readonly totalCount: number }) =>
  shownCount < totalCount ? (
    <p class="quiet">
      These are the first {countText(shownCount)} of {countText(totalCount)}. Search for the others.
    </p>
  ) : null;

function LocksAndLeases({ bucket, text }: { readonly bucket: string | undefined; readonly text: string }) {
  const reading = useQuery('leases', { bucket, text }, refreshMs);
  const { response, failure, reload } = reading;
  const [leaseToRevoke, onRevoke] = useState<LeaseView>();
  if (response === undefined)
    return failure === undefined ? <p class="quiet hint">Looking ...</p> : <StaleNotice reading={reading} />;
  const { locks, leases, lockCount, leaseCount, warnings } = response;
  const noneText = bucket === undefined ? 'None.' : 'None in this bucket.';
  const emptyMessage = <p class="quiet none">{text === '' ? noneText : 'No name contains this text.'}</p>;
  return (
    <>
      {warnings.map((warning) => (
        <p key={warning} class="warning">
          {warning}
        </p>
      ))}
      <section class="card">
        <h2>Locks, elections and semaphores</h2>
        <StaleNotice reading={reading} />
        {lockCount === 0
          ? emptyMessage
          : locks.map((lock) => (
              <LockCard key={`${lock.bucket} ${lock.kind} ${lock.name}`} lock={lock} onRevoke={onRevoke} />
            ))}
        <TruncationNote shownCount={locks.length} totalCount={lockCount} />
      </section>
      <section class="card">
        <h2>Other leases</h2>
        <StaleNotice reading={reading} />
        {leaseCount === 0 ? (
          emptyMessage
        ) : (
          <table class="rows leases">
            <TableHead titles={['Lease', 'Bucket', 'Attached', 'Time left', '']} />
            <tbody>
              {leases.map((lease) => (
                <LeaseRow key={`${lease.bucket} ${lease.id}`} lease={lease} onRevoke={onRevoke} />
              ))}
            </tbody>
          </table>
        )}
        <TruncationNote shownCount={leases.length} totalCount={leaseCount} />
      </section>
      {leaseToRevoke === undefined ? null : (
        <ConfirmDialog
          title="Revoke this lease?"
          text={`This deletes the ${countWithNoun(leaseToRevoke.keyCount, 'key')} attached to it. If it holds a lock, the next client gets that lock, possibly before the holder notices.`}
          name={leaseToRevoke.name}
          buttonLabel="Revoke"
          onConfirm={(typedText) =>
            sendCommand('revoke', {
              bucket: leaseToRevoke.bucket,
              lease: leaseToRevoke.id,
              revision: leaseToRevoke.revision,
              typed: typedText,
            }).then(reload)
          }
          onClose={() => onRevoke(undefined)}
        />
      )}
    </>
  );
}

function noLeasesReason(name: string, buckets: readonly BucketSummary[]): string | undefined {
  const bucket = buckets.find((other) => other.name === name);
  if (bucket === undefined) return `Bucket ${name} not found.`;
  if (bucket.merge !== null) return 'A leaderless bucket has no leases or locks.';
  return isReadOnly(bucket) ? 'A mirror has no leases or locks: they stay at its source.' : undefined;
}

export function LocksView({ buckets, query }: Pick<ClusterSummary, 'buckets'> & { readonly query: URLSearchParams }) {
  const bucket = query.get('bucket') ?? undefined;
  const text = query.get('text') ?? '';
  const reason = bucket === undefined ? undefined : noLeasesReason(bucket, buckets);
  return (
    <>
      <div class="tools">
        <BucketSelect
          buckets={buckets}
          name={bucket ?? ''}
          offersAll
          addressOf={(otherBucket) => viewUrlOf('locks', { bucket: otherBucket })}
        />
        <SearchBox
          label="Name contains"
          placeholder="Name contains  ( / )"
          text={text}
          addressOf={(typedText) => viewUrlOf('locks', { bucket, text: typedText })}
        />
      </div>
      {reason === undefined ? (
        <LocksAndLeases key={bucket} bucket={bucket} text={text} />
      ) : (
        <p class="card quiet hint">{reason}</p>
      )}
    </>
  );
}
