/** Keeps a login for a key prefix off the leases of other logins. */
import { RingraftError } from '../../../base/index.js';
import { type Key, missingLeasePrefixOf, toBytes } from '../../../protocol/calls/index.js';
import { quoted } from './fields.js';

/** Throws DENIED. */
export function checkLeaseOfSubjectKey(key: Buffer, { lease }: { readonly lease?: Key | undefined }): void {
  const prefix = lease === undefined ? undefined : missingLeasePrefixOf(key, toBytes(lease, 'key'));
  if (prefix === undefined) return;
  throw new RingraftError(
    'DENIED',
    `with the key in the subject, its lease must also begin with ${quoted(prefix.toString())}; rename the lease, or send the key in the body of a request to the bucket's subject`,
  );
}
