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

/**
 * Chooses the form of one request. Each form is tried at most once, and a form that is known to be denied is skipped.
 */
export class FormChoice {
  /** Decided only when the request is sent, because another request may learn the permissions in the meantime. */
  private isKeyForm: boolean | undefined = undefined;
  private hasSwitched = false;

  constructor(
    private readonly forms: RequestForms,
    private readonly bucket: string,
    /** The subject of the body form. */
    private readonly subject: string,
  ) {}

  /** Whether the request uses the key form. */
  get isInSubject(): boolean {
    this.isKeyForm ??= this.forms.isLimited(this.bucket);
    return this.isKeyForm;
  }

  /**
   * Switches forms after the current one was denied or cannot express the request. Returns false if there is no other
   * to try.
   */
  tryOther(isRefused: boolean): boolean {
    if (isRefused && !this.isInSubject) this.forms.noteRefusal(this.bucket, this.subject);
    if (this.hasSwitched || (this.isInSubject && this.forms.isRefused(this.subject))) return false;
    this.hasSwitched = true;
    this.isKeyForm = !this.isInSubject;
    return true;
  }
}
