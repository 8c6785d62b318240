/**
 * Chooses the subject of a transaction over several buckets. The client does not know its permissions, so it tries up
 * to three subjects until NATS permits one: `<prefix>.txn`, which needs no feature level; the subject that names the
 * buckets; and the one that also names key prefixes. It begins with the one that is most likely to be permitted.
 */
import { isRingraftError, levelFor, RingraftError } from '../../base/index.js';
import {
  checkScopeSize,
  maxScopeBuckets,
  scopeMark,
  scopeText,
  type TransactionScope,
} from '../../protocol/wire/index.js';
import type { RequestForms } from './request-forms.js';

export class ScopeChoice {
  private readonly ofBuckets: string;
  /** The current subject comes first. They are ordered when the request is first sent, as in `FormCall`. */
  private untried: string[] | undefined;

  /** `root` is `<prefix>.txn`. */
  constructor(
    private readonly forms: RequestForms,
    private readonly root: string,
    private readonly scope: TransactionScope,
  ) {
    this.ofBuckets = `${root}.${scopeText(scope.map(({ bucket }) => ({ bucket, tokens: [] })))}`;
  }

  private get subjects(): string[] {
    const { forms, root, scope, ofBuckets } = this;
    if (this.untried !== undefined) return this.untried;
    const ofPrefixes = `${root}.${scopeText(scope)}`;
    const isLimited = forms.isRefused(ofBuckets) || scope.some(({ bucket }) => forms.isLimited(bucket));
    const named = scope.length > maxScopeBuckets ? [] : isLimited ? [ofPrefixes, ofBuckets] : [ofBuckets, ofPrefixes];
    this.untried = [...new Set(forms.isRefused(root) ? [...named, root] : [root, ...named])];
    return this.untried;
  }

  get subject(): string {
    return this.subjects[0] as string;
  }

  /** Moves on after NATS has denied the current subject. Returns false if it was the last. */
  tryOtherForm(): boolean {
    if (this.subject === this.root) this.forms.noteRefusedSubject(this.root);
    if (this.subjects.length === 1) return false;
    this.subjects.shift();
    return true;
  }

  /** Called when a node has responded, which shows that NATS permits the current subject. */
  notePermitted(): void {
    if (this.subject !== this.root && this.subject !== this.ofBuckets) this.forms.noteRefusedSubject(this.ofBuckets);
  }

  /** Turns a denial by NATS, or the refusal of a node that does not know these subjects, into an error with advice. */
  explained(error: unknown): unknown {
    if (!isRingraftError(error, 'DENIED')) return error;
    const details = { happened: error.happened, cause: error };
    // Only a node of release 0.2 says this: it takes the mark for the name of a bucket.
    if (error.message.startsWith(`the subject allows keys of bucket ${scopeMark} alone`)) {
      const needed = `an application's transaction over several buckets requires feature level ${levelFor('scopedTransactions')}`;
      return new RingraftError('CONFIG', `${needed}, but a node runs an older release; upgrade all nodes`, details);
    }
    // Only a denial by NATS has a subject.
    if (error.fields.subject === undefined || !String(error.fields.subject).startsWith(this.root)) return error;
    if (error.happened === 'no') checkScopeSize(this.scope);
    const buckets = this.scope.map(({ bucket }) => bucket).join(', ');
    const message =
      `NATS refuses this user the publish to ${this.ofBuckets}: the login needs rights to each of the buckets ${buckets}. If it has them, ` +
      'run `kvctl init --secure DIR --refresh`, which also shows how many buckets it may combine, and reload nats-server';
    return new RingraftError('DENIED', message, { ...details, fields: { ...error.fields, subject: this.ofBuckets } });
  }
}
