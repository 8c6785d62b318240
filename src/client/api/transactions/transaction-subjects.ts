/**
 * Chooses the subject of a transaction over several buckets. The client does not know its permissions, so it tries up
 * to three subjects until NATS permits one: `<prefix>.txn`; the subject that names the buckets; and the one that also
 * names key prefixes. It begins with the one that is most likely to be permitted.
 */
import { isRingraftError, RingraftError } from '../../../base/index.js';
import { checkScopeSize, formatScope, maxScopeBuckets, type TransactionScope } from '../../../protocol/wire/index.js';
import type { RequestForms } from '../request-forms.js';

export class TransactionSubjects {
  private readonly bucketsSubject: string;
  /** The current subject comes first. They are ordered when the request is first sent, as in `DualFormCall`. */
  private untriedSubjects: string[] | undefined;

  /** `txnSubject` is `<prefix>.txn`. */
  constructor(
    private readonly forms: RequestForms,
    private readonly txnSubject: string,
    private readonly scope: TransactionScope,
  ) {
    this.bucketsSubject = `${txnSubject}.${formatScope(scope.map(({ bucket }) => ({ bucket, tokens: [] })))}`;
  }

  private get subjects(): string[] {
    const { forms, txnSubject, scope, bucketsSubject } = this;
    if (this.untriedSubjects !== undefined) return this.untriedSubjects;
    const prefixesSubject = `${txnSubject}.${formatScope(scope)}`;
    const isKeyRestricted = forms.isDenied(bucketsSubject) || scope.some(({ bucket }) => forms.isKeyRestricted(bucket));
    const scopedSubjects =
      scope.length > maxScopeBuckets
        ? []
        : isKeyRestricted
          ? [prefixesSubject, bucketsSubject]
          : [bucketsSubject, prefixesSubject];
    this.untriedSubjects = [
      ...new Set(forms.isDenied(txnSubject) ? [...scopedSubjects, txnSubject] : [txnSubject, ...scopedSubjects]),
    ];
    return this.untriedSubjects;
  }

  get subject(): string {
    return this.subjects[0] as string;
  }

  /** Moves on after NATS has denied the current subject. Returns false if it was the last. */
  tryOtherForm(): boolean {
    if (this.subject === this.txnSubject) this.forms.recordDeniedSubject(this.txnSubject);
    if (this.subjects.length === 1) return false;
    this.subjects.shift();
    return true;
  }

  /** Called when a node has responded, which shows that NATS permits the current subject. */
  onPermitted(): void {
    if (this.subject !== this.txnSubject && this.subject !== this.bucketsSubject)
      this.forms.recordDeniedSubject(this.bucketsSubject);
  }

  /** Turns a denial by NATS into an error with advice. */
  withAdvice(error: unknown): unknown {
    if (!isRingraftError(error, 'DENIED')) return error;
    // Only a denial by NATS has a subject.
    if (error.fields.subject === undefined || !String(error.fields.subject).startsWith(this.txnSubject)) return error;
    if (error.happened === 'no') checkScopeSize(this.scope);
    const buckets = this.scope.map(({ bucket }) => bucket).join(', ');
    const message =
      `NATS refuses this user the publish to ${this.bucketsSubject}: the login needs rights to each of the buckets ${buckets}. If it has them, ` +
      'run `kvctl init --secure DIR --refresh`, which also shows how many buckets it may combine, and reload nats-server';
    return new RingraftError('DENIED', message, {
      happened: error.happened,
      cause: error,
      fields: { ...error.fields, subject: this.bucketsSubject },
    });
  }
}
