/**
 * Tracks which request forms NATS permits for this user. A request has the key either in the body (body form) or in the
 * subject (key form). A user whose permissions are limited to some keys is denied the body form. The client learns this
 * from the first denial and remembers it until it reconnects.
 */

/** The maximum number of denied subjects, and of buckets, to remember. Callers may pass any number of bucket names. */
const maxRemembered = 1000;

const remember = (set: Set<string>, name: string): void => {
  if (set.size >= maxRemembered) set.clear();
  set.add(name);
};

export class RequestForms {
  private readonly refusedSubjects = new Set<string>();
  private readonly limitedBuckets = new Set<string>();

  /** Whether the body form was denied on this subject. */
  isRefused(subject: string): boolean {
    return this.refusedSubjects.has(subject);
  }

  /** Whether any request in the body form was denied for this bucket, so that others probably will be. */
  isLimited(bucket: string): boolean {
    return this.limitedBuckets.size > 0 && this.limitedBuckets.has(bucket);
  }

  noteRefusal(bucket: string, subject: string): void {
    remember(this.limitedBuckets, bucket);
    remember(this.refusedSubjects, subject);
  }

  /** For a subject that is not about one bucket. */
  noteRefusedSubject(subject: string): void {
    remember(this.refusedSubjects, subject);
  }

  /** Called after a reconnect, since permissions may have changed. */
  forget(): void {
    this.refusedSubjects.clear();
    this.limitedBuckets.clear();
  }
}
