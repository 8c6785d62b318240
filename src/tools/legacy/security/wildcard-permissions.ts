/** Recognizes the wildcards that releases 0.1 and 0.2 wrote into the permissions of applications. Pure. */
import type { Application } from '../../security/grants.js';
import { type SubjectRoots, subjectAndDescendants } from '../../security/permissions.js';

/**
 * If the subject is a wildcard that release 0.2 wrote for any JetStream domain, returns its bucket. Such a wildcard
 * allows writes to every bucket.
 */
export const bucketOfDomainWildcard = (subject: string): string | undefined =>
  /^\$JS\.[^.]+\.API\.\*\.\*\.KV_([^.]+)(?:\.>)?$/.exec(subject)?.[1];

/**
 * Whether the subject is an obsolete publish permission of this application from release 0.1 or 0.2, with a wildcard in
 * place of the verb.
 */
export const isObsoletePermission = (
  subject: string,
  { grants }: Application,
  { subjectPrefix }: SubjectRoots,
): boolean =>
  grants.some(
    ({ bucket, keyTokens }) =>
      keyTokens === undefined &&
      (subjectAndDescendants(`${subjectPrefix}.*.${bucket}`).includes(subject) ||
        bucketOfDomainWildcard(subject) === bucket),
  );
