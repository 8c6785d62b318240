/** The fields that `lifetimes` adds to the items of a scan: what ends a key, which an export must know. */
import type { ScanItem } from '../../../client/core/index.js';
import { bytesField, type WireForm } from '../responses/response.js';

export function lifetimeFields({ expiresAtMs, lease, memberExpiries }: ScanItem, form: WireForm): object {
  const isProtobuf = form === 'protobuf';
  return {
    ...(expiresAtMs !== undefined && { expiresAtMs }),
    ...(lease && {
      ...(isProtobuf ? { lease: lease.name } : bytesField('lease', lease.name)),
      leaseRevision: lease.revision,
    }),
    ...(memberExpiries && { memberExpiries: isProtobuf ? JSON.stringify(memberExpiries) : memberExpiries }),
  };
}
