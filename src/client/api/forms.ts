/**
 * Which forms of request NATS takes from this user. An application that is limited to keys may name them in subjects alone, and is
 * refused the form with a body. That is found out once, and remembered for as long as the connection lasts.
 */

/** Names come from callers: there may be any number of them. */
const maxRemembered = 1000;

const remember = (set: Set<string>, name: string): void => {
  if (set.size >= maxRemembered) set.clear();
  set.add(name);
};

export class Forms {
  private readonly refusedSubjects = new Set<string>();
  private readonly limitedBuckets = new Set<string>();

  /** Of the form with a body. */
  isRefused(subject: string): boolean {
    return this.refusedSubjects.has(subject);
  }

  /** Whether a request with a body was refused: others are likely to be. */
  isLimited(bucket: string): boolean {
    return this.limitedBuckets.size > 0 && this.limitedBuckets.has(bucket);
  }

  noteRefusal(bucket: string, subject: string): void {
    remember(this.limitedBuckets, bucket);
    remember(this.refusedSubjects, subject);
  }

  /** Rights may have changed. */
  forget(): void {
    this.refusedSubjects.clear();
    this.limitedBuckets.clear();
  }
}

/** The form of one question: each of the two is tried once at most, and none that is known to be refused. */
export class FormChoice {
  /** Undecided until the question leaves: by then another one may have found out. */
  private isKeyForm: boolean | undefined = undefined;
  private hasSwitched = false;

  constructor(
    private readonly forms: Forms,
    private readonly bucket: string,
    /** Of the form with a body. */
    private readonly subject: string,
  ) {}

  /** Whether what is asked about stands in the subject. */
  get isInSubject(): boolean {
    this.isKeyForm ??= this.forms.isLimited(this.bucket);
    return this.isKeyForm;
  }

  /** The form that was tried is refused, or cannot carry the question. */
  tryOther(isRefused: boolean): boolean {
    if (isRefused && !this.isInSubject) this.forms.noteRefusal(this.bucket, this.subject);
    if (this.hasSwitched || (this.isInSubject && this.forms.isRefused(this.subject))) return false;
    this.hasSwitched = true;
    this.isKeyForm = !this.isInSubject;
    return true;
  }
}
