/** Validates operations on leases, and writes that name a lease. */
import { placementBytes } from '../../../../protocol/ring/index.js';
import {
  ConditionKind,
  decodeLease,
  isLeaseReference,
  maxLeaseTtlMs,
  minLeaseTtlMs,
  type Operation,
  OperationKind,
} from '../../../../protocol/wire/index.js';

const hasHashTag = (key: Buffer): boolean => placementBytes(key).length < key.length;

export function validateLeaseOperation(operation: Operation): string | undefined {
  const { kind, key, lease, condition, ttlMs } = operation;
  if (lease !== undefined)
    return kind === OperationKind.Put || kind === OperationKind.Restore
      ? validateLeaseReference(key, lease)
      : 'only a put can attach a key to a lease';
  if (!hasHashTag(key))
    return 'a lease name must contain a hash tag in braces, such as {jobs}/worker; keys attached to it need the same tag';
  if (kind !== OperationKind.GrantLease) {
    const isSupportedCondition = condition === ConditionKind.None || condition === ConditionKind.Revision;
    return isSupportedCondition ? undefined : 'the only condition that a lease supports is its revision';
  }
  if (condition !== ConditionKind.None)
    return 'a grant cannot have a condition: it always requires that the lease does not exist yet';
  if (ttlMs >= minLeaseTtlMs && ttlMs <= maxLeaseTtlMs) return undefined;
  return `the TTL of a lease must be from ${minLeaseTtlMs / 1000} s to ${maxLeaseTtlMs / 3_600_000} h, not ${ttlMs} ms`;
}

function validateLeaseReference(key: Buffer, lease: Buffer): string | undefined {
  if (!isLeaseReference(lease)) return 'the lease name is empty';
  const { name } = decodeLease(lease);
  if (hasHashTag(name) && placementBytes(name).equals(placementBytes(key))) return undefined;
  return 'a key must have the same hash tag as its lease, such as key {jobs}/address and lease {jobs}/worker';
}
