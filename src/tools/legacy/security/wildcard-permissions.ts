/** Recognizes the wildcards that releases 0.1 to 0.6 wrote into the permissions of applications. Pure. */
import type { Application } from '../../security/grants.js';
import { type SubjectRoots, subjectAndDescendants } from '../../security/permissions.js';

/**
 * If the subject is a wildcard that release 0.2 wrote for any JetStream domain, returns its bucket. Such a wildcard
 * allows writes to every bucket.
 */
export const bucketOfDomainWildcard = (subject: string): string | undefined =>
  /^\$JS\.[^.]+\.API\.\*\.\*\.KV_([^.]+)(?:\.>)?$/.exec(subject)?.[1];

/** Releases 0.3 to 0.6 let a login for some keys of a bucket answer the flow control of consumers with any filter. */
function isWideFlowControl(subject: string, { grants }: Application): boolean {
  const bucket = /^\$JS\.(?:[^.]+\.)?API\.CONSUMER\.FLOW\.KV_([^.]+)\.>$/.exec(subject)?.[1];
  const ofBucket = grants.filter((grant) => grant.bucket === bucket);
  return ofBucket.length > 0 && ofBucket.every(({ keyTokens }) => keyTokens !== undefined);
}

/**
 * Whether the subject is an obsolete publish permission of this application: one from release 0.1 or 0.2 with a wildcard in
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
