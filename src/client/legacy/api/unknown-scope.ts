/** A node of release 0.2 denies a transaction over several buckets: it takes the mark in its subject for the name of a bucket. */
import { levelFor, RingraftError } from '../../../base/index.js';
import { scopeSeparator } from '../../../protocol/wire/index.js';

export const isScopeUnknown = ({ message }: RingraftError): boolean =>
  message.startsWith(`the subject allows keys of bucket ${scopeSeparator} alone`);

export function scopeUnknownError(denial: RingraftError): RingraftError {
  const requirement = `an application's transaction over several buckets requires feature level ${levelFor('scopedTransactions')}`;
  return new RingraftError('CONFIG', `${requirement}, but a node runs an older release; upgrade all nodes`, {
    happened: denial.happened,
    cause: denial,
  });
}
