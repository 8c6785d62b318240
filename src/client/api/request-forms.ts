/**
 * Tracks which request forms NATS permits for this user. A request has the key either in the body (body form) or in the
 * subject (key form). A user whose permissions are limited to some keys is denied the body form. The client learns this
 * from the first denial and remembers it until it reconnects.
 */

/** The maximum number of denied subjects, and of buckets, to remember. Callers may pass any number of bucket names. */
const maxCachedDenials = 1000;

const addBounded = (set: Set<string>, name: string): void => {
  if (set.size >= maxCachedDenials) set.clear();
  set.add(name);
};

export class RequestForms {
  private readonly deniedSubjects = new Set<string>();
  private readonly permittedSubjects = new Set<string>();
  private readonly keyRestrictedBuckets = new Set<string>();

  /** `prefersKeyForm` is for a client that must work where NATS permits, or an account imports, only subjects with keys. */
  constructor(private readonly prefersKeyForm = false) {}

  /** Whether the body form was denied on this subject. */
  isDenied(subject: string): boolean {
    return this.deniedSubjects.has(subject);
  }

  /** Whether a probe of this subject has had a response. */
  isPermitted(subject: string): boolean {
    return this.permittedSubjects.has(subject);
  }

  recordPermittedSubject(subject: string): void {
    addBounded(this.permittedSubjects, subject);
  }

  /** Whether requests begin with the key form. If one in the body form was denied for this bucket, others probably will be. */
  isKeyRestricted(bucket: string): boolean {
    return this.prefersKeyForm || (this.keyRestrictedBuckets.size > 0 && this.keyRestrictedBuckets.has(bucket));
  }

  recordBucketDenial(bucket: string, subject: string): void {
    addBounded(this.keyRestrictedBuckets, bucket);
    addBounded(this.deniedSubjects, subject);
  }

  /** Records that NATS denies this very subject, which is that of a batch or a transaction. */
  recordDeniedSubject(subject: string): void {
    addBounded(this.deniedSubjects, subject);
  }

  /** Called when the permissions may have changed, as after a reconnect. */
  reset(): void {
    this.deniedSubjects.clear();
    this.permittedSubjects.clear();
    this.keyRestrictedBuckets.clear();
  }
}
