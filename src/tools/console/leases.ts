/** The console's requests for leases, and for the locks, elections and semaphores that are built on them. */
import { RingraftError } from '../../base/index.js';
import { pluralize } from '../../base/text/index.js';
import { leaderKey, lockOfLease, type NamedLock, readQueue } from '../../client/locks/index.js';
import type { ClusterMap } from '../../protocol/wire/index.js';
import { fetchLeases } from '../../router/admin-tasks/index.js';
import { fetchHealth } from '../health/index.js';
import { type ConsoleDeps, nodeTimeoutMs } from './deps.js';
import { requireTypedConfirmation } from './fields.js';
import { keyDisplayName, keyRow } from './key-display.js';
import { substringMatcher } from './key-search.js';
import { decodeKeyId } from './keys.js';
import type { LeaseKeys, LeaseList, LeaseView, LockView } from './messages/buckets.js';
import type { ConsoleCommandFields, ConsoleQueryFields } from './messages/requests.js';

const maxShownLocks = 50;
const maxShownContenders = 20;
const maxShownLeases = 200;
/** Each bucket costs a request to every node. */
const maxListedBuckets = 200;

/** A lock, with the leases of its holders and waiters by their names. */
type ListedLock = { readonly bucket: string; readonly lock: NamedLock; readonly leases: Map<string, LeaseView> };

async function describeLock(
  { client, timeoutMs }: ConsoleDeps,
  { bucket, lock, leases }: ListedLock,
): Promise<LockView> {
  const key = Buffer.from(leaderKey(lock.name));
  const [queue, leader] = await Promise.all([
    readQueue({ keyClient: client, bucket }, lock, timeoutMs),
    lock.kind === 'election' ? client.get(bucket, key, { timeoutMs }) : undefined,
  ]);
  const holderCount = queue.filter(({ isHolder }) => isHolder).length;
  return {
    bucket,
    // A name without a tag was made its own tag.
    name: /^\{([^{}]+)\}$/.exec(lock.name)?.[1] ?? lock.name,
    kind: lock.kind,
    queue: queue
      .slice(0, maxShownContenders)
      .map((contender) => ({ ...contender, lease: leases.get(contender.lease) ?? null })),
    holders: holderCount,
    waiters: queue.length - holderCount,
    leader: leader === undefined ? null : keyRow({ ...leader, key }).preview,
  };
}

/** Leaderless buckets and mirrors have no leases. */
const bucketsWithLeases = ({ buckets }: ClusterMap): readonly string[] =>
  buckets
    .filter(({ isRemoved, mode, mirror }) => !isRemoved && mode !== 'leaderless' && mirror === undefined)
    .map(({ name }) => name);

/** Only the leader of a shard lists its leases, so this rejects unless every leader has responded. */
export async function listLeases(deps: ConsoleDeps, query: ConsoleQueryFields['leases']): Promise<LeaseList> {
  const { map, shards } = await fetchHealth(deps.client, nodeTimeoutMs);
  const buckets = query.bucket === undefined ? bucketsWithLeases(map) : [query.bucket];
  const listings = await Promise.all(
    buckets
      .slice(0, maxListedBuckets)
      .map(async (bucket) => ({ bucket, ...(await fetchLeases(deps.client, bucket, nodeTimeoutMs)) })),
  );
  const silent = new Set(listings.flatMap((listing) => listing.silent));
  const unlisted = shards.filter(({ leader }) => leader === null || silent.has(leader));
  if (unlisted.length > 0)
    throw new RingraftError('NO_LEADER', `no leader lists the leases of ${pluralize(unlisted.length, 'shard')}`);
  const isMatch = substringMatcher(query.text ?? '');
  const locks = new Map<string, ListedLock>();
  const otherLeases: LeaseView[] = [];
  for (const { bucket, leases } of listings) {
    for (const { name, ...metadata } of leases) {
      const lock = lockOfLease(name.toString());
      if (!isMatch(lock === undefined ? name : Buffer.from(lock.name))) continue;
      const lease = { bucket, id: name.toString('base64url'), name: keyDisplayName(name), ...metadata };
      if (lock === undefined) otherLeases.push(lease);
      else {
        const lockId = `${bucket}/${lock.name}/${lock.kind}`;
        const listedLock = locks.get(lockId) ?? { bucket, lock, leases: new Map() };
        listedLock.leases.set(name.toString(), lease);
        locks.set(lockId, listedLock);
      }
    }
  }
  return {
    locks: await Promise.all([...locks.values()].slice(0, maxShownLocks).map((lock) => describeLock(deps, lock))),
    leases: otherLeases.slice(0, maxShownLeases),
    lockCount: locks.size,
    leaseCount: otherLeases.length,
    total: listings.reduce((sum, { leases }) => sum + leases.length, 0),
    bucketCount: listings.length,
    warnings: [
      ...(listings.some(({ isTruncated }) => isTruncated)
        ? ['The list is incomplete: a node has too many leases to list them all.']
        : []),
      ...(buckets.length > maxListedBuckets
        ? [
            `Only the first ${maxListedBuckets} of ${buckets.length} buckets are listed. Select another to see its leases.`,
          ]
        : []),
    ],
  };
}

const leaseEndedError = (name: Buffer): RingraftError =>
  new RingraftError('NOT_FOUND', `lease ${keyDisplayName(name)} has ended`);

export async function describeLease(
  { client, timeoutMs }: ConsoleDeps,
  query: ConsoleQueryFields['lease'],
): Promise<LeaseKeys> {
  const name = decodeKeyId(query.lease);
  const leaseInfo = await client.lease(query.bucket, name, { timeoutMs });
  if (leaseInfo === undefined) throw leaseEndedError(name);
  const keys = leaseInfo.keys.map((key) => ({ id: key.toString('base64url'), name: keyDisplayName(key) }));
  return { keys, keyCount: leaseInfo.keyCount };
}

export async function revokeLease(
  { client, timeoutMs }: ConsoleDeps,
  { bucket, lease, revision, typed }: ConsoleCommandFields['revoke'],
): Promise<object> {
  const name = decodeKeyId(lease);
  requireTypedConfirmation(typed, keyDisplayName(name));
  const { found } = await client.revoke(bucket, name, { ifRevision: revision, timeoutMs });
  if (!found) throw leaseEndedError(name);
  return {};
}
