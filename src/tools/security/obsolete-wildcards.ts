/** Recognizes the wildcards in a secured directory that allow an application more than its grants. Pure. */
import type { Application } from './grants.js';
import { type SubjectRoots, subjectAndDescendants } from './permissions.js';

/**
 * If the subject is a wildcard in the JetStream API of any domain, returns its bucket. Such a wildcard
 * allows writes to every bucket.
 */
export const bucketOfDomainWildcard = (subject: string): string | undefined =>
  /^\$JS\.[^.]+\.API\.\*\.\*\.KV_([^.]+)(?:\.>)?$/.exec(subject)?.[1];

/** Whether the subject lets a login for some keys of a bucket answer the flow control of consumers with any filter. */
function isWideFlowControl(subject: string, { grants }: Application): boolean {
  const bucket = /^\$JS\.(?:[^.]+\.)?API\.CONSUMER\.FLOW\.KV_([^.]+)\.>$/.exec(subject)?.[1];
  const ofBucket = grants.filter((grant) => grant.bucket === bucket);
  return ofBucket.length > 0 && ofBucket.every(({ keyTokens }) => keyTokens !== undefined);
}

/**
 * Whether the subject is an obsolete publish permission of this application: one with a wildcard in
 * place of the verb, or one for too much flow control.
 */
export const isObsoletePermission = (
  subject: string,
  application: Application,
  { subjectPrefix }: SubjectRoots,
): boolean =>
  isWideFlowControl(subject, application) ||
  application.grants.some(
    ({ bucket, keyTokens }) =>
      keyTokens === undefined &&
      (subjectAndDescendants(`${subjectPrefix}.*.${bucket}`).includes(subject) ||
        bucketOfDomainWildcard(subject) === bucket),
  );
