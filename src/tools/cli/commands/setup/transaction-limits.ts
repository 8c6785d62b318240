/** Tells the user of `kvctl init --secure` which applications cannot use all their buckets in one transaction. */
import { pluralize } from '../../../../base/text/index.js';
import { applicationUser, maxBucketsPerTransaction, type SecurityState } from '../../../security/index.js';
import type { Io } from '../../../terminal/index.js';

export function printTransactionLimits({ err }: Io, { applications }: SecurityState): void {
  for (const { name, grants } of applications) {
    const bucketCount = new Set(grants.map(({ bucket }) => bucket)).size;
    const limit = maxBucketsPerTransaction(grants);
    if (limit >= bucketCount) continue;
    const limitText = `a transaction of ${applicationUser(name)} can use at most ${limit} of its ${pluralize(bucketCount, 'bucket')}`;
    err.write(`note: ${limitText}; to raise this limit, give the application fewer grants\n`);
  }
}
