/**
 * Explains a request on a bucket that NATS has denied. NATS checks a subject before any node sees it, so an application
 * cannot tell a mistyped bucket from one that belongs to another application.
 */

import { isRingraftError, type RingraftError } from '../../../base/index.js';
import { bucketOperations } from '../../security/index.js';

/** Matches a public subject, with its bucket. Internal subjects begin with `_`, and those of NATS with `$`. */
const publicSubject = new RegExp(`^[^_$].*?\\.(?:${bucketOperations.join('|')})\\.([\\w-]+)`);

/** The subject that NATS has denied. A command may have wrapped the error of its request. */
function deniedSubjectOf(error: unknown): string | undefined {
  return isRingraftError(error, 'DENIED') ? (error.fields.subject ?? deniedSubjectOf(error.cause)) : undefined;
}

export const deniedBucketOf = (error: RingraftError): string | undefined =>
  publicSubject.exec(deniedSubjectOf(error) ?? '')?.[1];

/** Returns the error's message, which is unchanged unless it reports such a denial. */
export function withExplainedDenial(error: RingraftError): string {
  const [subject, bucket] = [deniedSubjectOf(error), deniedBucketOf(error)];
  if (bucket === undefined) return error.message;
  return error.message.replace(
    `NATS refuses this user the publish to ${subject}`,
    () =>
      `bucket "${bucket}" does not exist, or this login has no rights to it or to these keys (NATS denied ${subject})`,
  );
}
