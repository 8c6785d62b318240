/** Validates operations on leases, and writes that name a lease. */
import { placementBytes } from '../../../protocol/ring/index.js';
import {
  ConditionKind,
  decodeLease,
  isLeaseKind,
  isLeaseReference,
  maxLeaseTtlMs,
  minLeaseTtlMs,
  type Operation,
  OperationKind,
} from '../../../protocol/wire/index.js';

/** Whether the operation requires the feature level of leases. */
export const needsLeases = ({ kind, lease }: Operation): boolean =>
  lease !== undefined || kind === OperationKind.GrantLease || isLeaseKind(kind);

const hasTag = (key: Buffer): boolean => placementBytes(key).length < key.length;

export function faultOfLease(operation: Operation): string | undefined {
  const { kind, key, lease, condition, ttlMs } = operation;
  if (lease !== undefined)
    return kind === OperationKind.Put || kind === OperationKind.Restore
      ? faultOfReference(key, lease)
      : 'a put alone takes a lease';
  if (!hasTag(key)) return 'the name of a lease has a {tag}, which the keys that hang on it share';
  if (kind !== OperationKind.GrantLease) {
    const isFit = condition === ConditionKind.None || condition === ConditionKind.Revision;
    return isFit ? undefined : 'a lease has no value: its revision alone can be a condition';
  }
  if (condition !== ConditionKind.None)
    return 'a lease is granted only where there is none of its name: that is no condition';
  if (ttlMs >= minLeaseTtlMs && ttlMs <= maxLeaseTtlMs) return undefined;
  return `a lease has a time to live of ${minLeaseTtlMs} ms to ${maxLeaseTtlMs} ms`;
}

function faultOfReference(key: Buffer, lease: Buffer): string | undefined {
  if (!isLeaseReference(lease)) return 'the lease has no name';
  const { name } = decodeLease(lease);
  if (hasTag(name) && placementBytes(name).equals(placementBytes(key))) return undefined;
  return 'a key that hangs on a lease shares the {tag} of its name: else they may be in different shards, and would not end together';
}
