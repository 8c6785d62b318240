/** A bucket's locks, elections and semaphores with their queues, and its other leases. */
import { useState } from 'preact/hooks';
import type { LeaseList, ShownLease, ShownLock } from '../messages/buckets.js';
import type { ClusterSummary } from '../messages/cluster.js';
import type { BucketSummary } from '../messages/keys.js';
import { addressOf } from './address.js';
import { useAnswer } from './answers.js';
import { BucketChoice, chosenName } from './bucket-choice.js';
import { isReadOnly } from './bucket-kinds.js';
import { order } from './http-client.js';
import { Refresh } from './key-results.js';
import { Failure, Head } from './notices.js';
import { ageText, counted, countText } from './quantities.js';
import { SearchBox } from './search-box.js';
import { TypedConsent } from './typed-consent.js';

/** Each refresh lists all leases of the bucket, so with more than this the user refreshes. */
const maxRefreshedLeases = 2000;
const refreshMs = ({ total }: LeaseList): number | undefined => (total > maxRefreshedLeases ? undefined : 2000);

/** `onRevoke` asks for the user's consent. */
type Props = { readonly bucket: string; readonly onRevoke: (lease: ShownLease) => void };

const leftText = ({ leftMs, grantedMs }: ShownLease): string =>
  `${ageText(leftMs)} of ${ageText(grantedMs)}`.replace(/(\d) /g, '$1\u00a0');

const Revoke = ({ lease, onRevoke }: Pick<Props, 'onRevoke'> & { readonly lease: ShownLease }) => (
  <button type="button" class="danger" onClick={() => onRevoke(lease)}>
    Revoke ...
  </button>
);

function Lock({ lock, onRevoke }: Props & { readonly lock: ShownLock }) {
  const { name, kind, queue, holders, waiters, leader } = lock;
  const hidden = holders + waiters - queue.length;
  return (
    <article class="lock" aria-label={`${kind} ${name}`}>
      <h3>
        <span class="key">{name}</span>
        <span class="tag">{kind}</span>
      </h3>
      <p class="quiet">
        {counted(holders, 'holder')}, {countText(waiters)} waiting
        {leader === null ? null : (
          <>
            ; the leader's value is <code>{leader}</code>
          </>
        )}
      </p>
      <table class="rows">
        <Head titles={['Lease', 'State', 'Fencing token', 'Time left', '']} />
        <tbody>
          {queue.map(({ ticket, isHolder, lease }) => (
            <tr key={ticket}>
              <th scope="row" class="key">
                {lease?.name ?? 'just joined'}
              </th>
              <td data-title="State" class={isHolder ? 'state good' : 'quiet'}>
                {isHolder ? 'holds' : 'waits'}
              </td>
              <td data-title="Fencing token">{ticket}</td>
              <td data-title="Time left">{lease === null ? '' : leftText(lease)}</td>
              <td class="orders">{lease === null ? null : <Revoke lease={lease} onRevoke={onRevoke} />}</td>
            </tr>
          ))}
        </tbody>
      </table>
      {hidden > 0 ? <p class="quiet">And {countText(hidden)} more in the queue.</p> : null}
    </article>
  );
}

function AttachedKeys({ bucket, lease }: { readonly bucket: string; readonly lease: string }) {
  const { answer, failure } = useAnswer('lease', { bucket, lease });
  const { keys = [], keyCount = 0 } = answer ?? {};
  return (
    <ul class="attached">
      {keys.map(({ id, name }) => (
        <li key={id}>
          <a class="key" href={addressOf('keys', { bucket, key: id })}>
            {name}
          </a>
        </li>
      ))}
      {keyCount > keys.length ? <li>and {countText(keyCount - keys.length)} more</li> : null}
      {failure === undefined ? null : <li class="failure">{failure}</li>}
    </ul>
  );
}

function Lease({ bucket, lease, onRevoke }: Props & { readonly lease: ShownLease }) {
  const [isOpen, setIsOpen] = useState(false);
  const { id, name, keyCount } = lease;
  return (
    <tr>
      <th scope="row" class="key">
        {name}
        {isOpen ? <AttachedKeys key={keyCount} bucket={bucket} lease={id} /> : null}
      </th>
      <td data-title="Attached">
        {keyCount === 0 ? (
          'no keys'
        ) : (
          <button type="button" class="link" aria-expanded={isOpen} onClick={() => setIsOpen(!isOpen)}>
            {counted(keyCount, 'key')}
          </button>
        )}
      </td>
      <td data-title="Time left">{leftText(lease)}</td>
      <td class="orders">
        <Revoke lease={lease} onRevoke={onRevoke} />
      </td>
    </tr>
  );
}

const Rest = ({ shown, all }: { readonly shown: number; readonly all: number }) =>
  shown < all ? (
    <p class="quiet">
      These are the first {countText(shown)} of {countText(all)}. Search for the others.
    </p>
  ) : null;

function Leases({ bucket, text }: { readonly bucket: string; readonly text: string }) {
  const { answer, failure, reload } = useAnswer('leases', { bucket, text }, refreshMs);
  const [revoked, onRevoke] = useState<ShownLease>();
  if (answer === undefined)
    return failure === undefined ? <p class="quiet hint">Looking ...</p> : <Failure text={failure} />;
  const { locks, leases, lockCount, leaseCount, warnings } = answer;
  const none = <p class="quiet">{text === '' ? 'None in this bucket.' : 'No name contains this text.'}</p>;
  return (
    <>
      <Failure text={failure} />
      {warnings.map((warning) => (
        <p key={warning} class="warning">
          {warning}
        </p>
      ))}
      {refreshMs(answer) === undefined ? (
        <p>
          <Refresh onClick={reload} />
        </p>
      ) : null}
      <section class="card">
        <h2>Locks, elections and semaphores</h2>
        {lockCount === 0
          ? none
          : locks.map((lock) => (
              <Lock key={`${lock.kind} ${lock.name}`} bucket={bucket} lock={lock} onRevoke={onRevoke} />
            ))}
        <Rest shown={locks.length} all={lockCount} />
      </section>
      <section class="card">
        <h2>Other leases</h2>
        {leaseCount === 0 ? (
          none
        ) : (
          <table class="rows leases">
            <Head titles={['Lease', 'Attached', 'Time left', '']} />
            <tbody>
              {leases.map((lease) => (
                <Lease key={lease.id} bucket={bucket} lease={lease} onRevoke={onRevoke} />
              ))}
            </tbody>
          </table>
        )}
        <Rest shown={leases.length} all={leaseCount} />
      </section>
      {revoked === undefined ? null : (
        <TypedConsent
          title="Revoke this lease?"
          text={`This deletes the ${counted(revoked.keyCount, 'key')} attached to it. If it holds a lock, the next client gets that lock, possibly before the holder notices.`}
          name={revoked.name}
          button="Revoke"
          onConsent={(typed) =>
            order('revoke', { bucket, lease: revoked.id, revision: revoked.revision, typed }).then(reload)
          }
          onClose={() => onRevoke(undefined)}
        />
      )}
    </>
  );
}

function whyNoLeases(name: string, bucket: BucketSummary | undefined): string | undefined {
  if (bucket === undefined) return `Bucket ${name} not found.`;
  if (bucket.merge !== null) return 'A leaderless bucket has no leases or locks.';
  return isReadOnly(bucket) ? 'A mirror has no leases or locks: they stay at its source.' : undefined;
}

export function LocksView({ buckets, query }: Pick<ClusterSummary, 'buckets'> & { readonly query: URLSearchParams }) {
  const bucket = chosenName(buckets, query);
  const text = query.get('text') ?? '';
  const reason = whyNoLeases(
    bucket,
    buckets.find(({ name }) => name === bucket),
  );
  return (
    <>
      <div class="tools">
        <BucketChoice buckets={buckets} name={bucket} addressOf={(other) => addressOf('locks', { bucket: other })} />
        <SearchBox
          label="Name contains"
          placeholder="Name contains  ( / )"
          text={text}
          addressOf={(typed) => addressOf('locks', { bucket, text: typed })}
        />
      </div>
      {reason === undefined ? (
        <Leases key={bucket} bucket={bucket} text={text} />
      ) : (
        <p class="card quiet hint">{reason}</p>
      )}
    </>
  );
}
