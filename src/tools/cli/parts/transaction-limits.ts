/** Tells the user of `kvctl init --secure` which applications cannot use all their buckets in one transaction. */
import { counted } from '../../../base/text/index.js';
import { applicationUser, maxBucketsPerTransaction, type SecurityState } from '../../security/index.js';
import type { Io } from '../../terminal/index.js';

export function noteTransactionLimits({ err }: Io, { applications }: SecurityState): void {
  for (const { name, grants } of applications) {
    const buckets = new Set(grants.map(({ bucket }) => bucket)).size;
    const limit = maxBucketsPerTransaction(grants);
    if (limit >= buckets) continue;
    const fact = `a transaction of ${applicationUser(name)} can use at most ${limit} of its ${counted(buckets, 'bucket')}`;
    err.write(`note: ${fact}; to raise this limit, give the application fewer grants\n`);
  }
}
