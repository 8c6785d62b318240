/** The console's requests for leases, and for the locks, elections and semaphores that are built on them. */
import { RingraftError } from '../../base/index.js';
import { fetchLeases } from '../../client/admin/index.js';
import { leaderKey, lockOfLease, type NamedLock, readQueue } from '../../client/locks/index.js';
import { checkTyped } from './fields.js';
import { containing } from './key-search.js';
import { keyOf } from './keys.js';
import type { LeaseKeys, LeaseList, ShownLease, ShownLock } from './messages/buckets.js';
import type { AdminCommands, Queries } from './messages/requests.js';
import { type ConsoleParts, nodeTimeoutMs } from './parts.js';
import { keyName, keyRow } from './shown-keys.js';

const maxShownLocks = 50;
const maxShownQueue = 20;
const maxShownLeases = 200;

async function describeLock(
  { client, timeoutMs }: ConsoleParts,
  bucket: string,
  lock: NamedLock,
  leases: ReadonlyMap<string, ShownLease>,
): Promise<ShownLock> {
  const key = Buffer.from(leaderKey(lock.name));
  const [queue, leader] = await Promise.all([
    readQueue({ keys: client, bucket }, lock, timeoutMs),
    lock.kind === 'election' ? client.get(bucket, key, { timeoutMs }) : undefined,
  ]);
  const holders = queue.filter(({ isHolder }) => isHolder).length;
  return {
    // A name without a tag was made its own tag.
    name: /^\{([^{}]+)\}$/.exec(lock.name)?.[1] ?? lock.name,
    kind: lock.kind,
    queue: queue.slice(0, maxShownQueue).map((one) => ({ ...one, lease: leases.get(one.lease) ?? null })),
    holders,
    waiters: queue.length - holders,
    leader: leader === undefined ? null : keyRow({ ...leader, key }).preview,
  };
}

export async function listLeases(parts: ConsoleParts, { bucket, text = '' }: Queries['leases']): Promise<LeaseList> {
  const { leases: all, silent, isCut } = await fetchLeases(parts.client, bucket, nodeTimeoutMs);
  const isMatch = containing(text);
  const locks = new Map<string, NamedLock>();
  const ofLocks = new Map<string, ShownLease>();
  const others: ShownLease[] = [];
  for (const { name, ...facts } of all) {
    const lock = lockOfLease(name.toString());
    if (!isMatch(lock === undefined ? name : Buffer.from(lock.name))) continue;
    const lease = { id: name.toString('base64url'), name: keyName(name), ...facts };
    if (lock === undefined) others.push(lease);
    else {
      locks.set(`${lock.name}/${lock.kind}`, lock);
      ofLocks.set(name.toString(), lease);
    }
  }
  const shown = [...locks.values()].slice(0, maxShownLocks).map((lock) => describeLock(parts, bucket, lock, ofLocks));
  return {
    locks: await Promise.all(shown),
    leases: others.slice(0, maxShownLeases),
    lockCount: locks.size,
    leaseCount: others.length,
    total: all.length,
    warnings: [
      ...(silent.length > 0 ? [`No response from ${silent.join(', ')}: leases may be missing.`] : []),
      ...(isCut ? ['The list is incomplete: a node has too many leases to list them all.'] : []),
    ],
  };
}

const noLease = (name: Buffer): RingraftError => new RingraftError('NOT_FOUND', `lease ${keyName(name)} has ended`);

export async function describeLease({ client, timeoutMs }: ConsoleParts, query: Queries['lease']): Promise<LeaseKeys> {
  const name = keyOf(query.lease);
  const found = await client.lease(query.bucket, name, { timeoutMs });
  if (found === undefined) throw noLease(name);
  const keys = found.keys.map((key) => ({ id: key.toString('base64url'), name: keyName(key) }));
  return { keys, keyCount: found.keyCount };
}

export async function revokeLease(
  { client, timeoutMs }: ConsoleParts,
  { bucket, lease, revision, typed }: AdminCommands['revoke'],
): Promise<object> {
  const name = keyOf(lease);
  checkTyped(typed, keyName(name));
  const { found } = await client.revoke(bucket, name, { ifRevision: revision, timeoutMs });
  if (!found) throw noLease(name);
  return {};
}
