/** The console's requests for leases, and for the locks, elections and semaphores that are built on them. */
import { RingraftError } from '../../base/index.js';
import { fetchLeases } from '../../client/admin/index.js';
import { leaderKey, lockOfLease, type NamedLock, readQueue } from '../../client/locks/index.js';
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

async function describeLock(
  { client, timeoutMs }: ConsoleDeps,
  bucket: string,
  lock: NamedLock,
  leases: ReadonlyMap<string, LeaseView>,
): Promise<LockView> {
  const key = Buffer.from(leaderKey(lock.name));
  const [queue, leader] = await Promise.all([
    readQueue({ keyClient: client, bucket }, lock, timeoutMs),
    lock.kind === 'election' ? client.get(bucket, key, { timeoutMs }) : undefined,
  ]);
  const holderCount = queue.filter(({ isHolder }) => isHolder).length;
  return {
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

export async function listLeases(
  deps: ConsoleDeps,
  { bucket, text = '' }: ConsoleQueryFields['leases'],
): Promise<LeaseList> {
  const { leases: allLeases, silent, isTruncated } = await fetchLeases(deps.client, bucket, nodeTimeoutMs);
  const isMatch = substringMatcher(text);
  const locks = new Map<string, NamedLock>();
  const lockLeases = new Map<string, LeaseView>();
  const otherLeases: LeaseView[] = [];
  for (const { name, ...metadata } of allLeases) {
    const lock = lockOfLease(name.toString());
    if (!isMatch(lock === undefined ? name : Buffer.from(lock.name))) continue;
    const lease = { id: name.toString('base64url'), name: keyDisplayName(name), ...metadata };
    if (lock === undefined) otherLeases.push(lease);
    else {
      locks.set(`${lock.name}/${lock.kind}`, lock);
      lockLeases.set(name.toString(), lease);
    }
  }
  const describedLocks = [...locks.values()]
    .slice(0, maxShownLocks)
    .map((lock) => describeLock(deps, bucket, lock, lockLeases));
  return {
    locks: await Promise.all(describedLocks),
    leases: otherLeases.slice(0, maxShownLeases),
    lockCount: locks.size,
    leaseCount: otherLeases.length,
    total: allLeases.length,
    warnings: [
      ...(silent.length > 0 ? [`No response from ${silent.join(', ')}: leases may be missing.`] : []),
      ...(isTruncated ? ['The list is incomplete: a node has too many leases to list them all.'] : []),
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
