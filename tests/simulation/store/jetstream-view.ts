/**
 * What a JetStream client has received for one `keys`, `history` or `watch`, checked against the oracle:
 *
 * 1. Every entry is a version that a selected key had, with its revision and operation.
 * 2. An ordered bucket's entries come in the order of their revisions, and leave out no version that it retains, also
 *    when a watch resumes. In a sharded bucket, the puts of one key never go back in time.
 * 3. When nothing is pending, each key is shown as it was at some time since the request.
 * 4. The announced number of entries names every key that has had a value throughout. In an ordered bucket they are
 *    those of one moment, so `keys` names no key twice.
 */
import { KeyChange, Mark } from '../../../src/protocol/wire/index.js';
import type { KvEntry } from './jetstream-client.js';
import type { Filter } from './keys.js';
import { type Call, type Moment, mayHaveExpired, wrongListing, wrongValue } from './reads.js';
import type { Entry } from './sequence.js';
import { type BucketTruth, describe } from './truth.js';

function operationOf({ kind, mark }: Entry): string {
  if (kind === KeyChange.Put) return 'PUT';
  return kind === KeyChange.Delete && mark === Mark.Plain ? 'DEL' : 'PURGE';
}

const isOrdered = ({ settings }: BucketTruth): boolean => settings[0]?.ordered === true;

/** Explains why the entry is no version of its key. */
export function wrongEntry({ truth }: Moment, entry: KvEntry): string | undefined {
  const { key, revision, operation, value } = entry;
  if (isOrdered(truth)) {
    const known = truth.sequence.at(revision);
    if (known?.key === key && known.value === value && operationOf(known) === operation && known.mark !== Mark.Hidden)
      return undefined;
    return `it got ${JSON.stringify(entry)}, but that is ${JSON.stringify(known)}`;
  }
  const versions = truth.versionsOf(key);
  // The oracle knows only the newest of the versions that a backup brought.
  const isRestored = versions.some((one) => one.isRestored && one.revision > revision);
  // A removal in a sharded bucket need not have its own revision. Listings check that the key was gone.
  if (value === undefined || isRestored || versions.some((one) => one.revision === revision && one.value === value))
    return undefined;
  return `it got ${JSON.stringify(entry)}, but the key had ${versions.map(describe)}`;
}

export class JetStreamView {
  private readonly copy = new Map<string, string>();
  private readonly putRevisions = new Map<string, number>();
  private readonly revisions = new Set<number>();
  private readonly keys = new Set<string>();
  private last = 0;
  /** Up to this revision, only the newest version of a key is due. Undefined before the first consumer exists. */
  private listedUpTo: number | undefined;
  private readonly selects = (key: string): boolean => this.filter.selected.test(key);

  constructor(
    readonly call: Call,
    private readonly kind: 'keys' | 'history' | 'watch',
    private readonly filter: Filter,
  ) {}

  /** The configuration of the next consumer. It resumes if an earlier one has delivered something. */
  get config(): object {
    const { call, kind, filter, last } = this;
    return {
      filter_subjects: filter.patterns.map((pattern) => `$KV.${call.bucket}.${pattern}`),
      headers_only: kind === 'keys',
      deliver_policy: kind === 'history' ? 'all' : 'last_per_subject',
      ...(last > 0 && { deliver_policy: 'by_start_sequence', opt_start_seq: last + 1 }),
    };
  }

  onCreated(): void {
    const { era } = this.call;
    if (this.last === 0) this.listedUpTo = this.kind === 'history' ? 0 : era?.truth.sequence.revision;
    if (era?.bucket.ordered === true) return;
    // A resumed consumer of a sharded bucket lists every key again, but only the removals that the shards retain.
    this.copy.clear();
    this.putRevisions.clear();
  }

  take(received: KvEntry): void {
    const { key, revision } = received;
    this.call.site.trace('jetstream', 'delivered', {
      bucket: this.call.bucket,
      kind: this.kind,
      key,
      revision,
      operation: received.operation,
    });
    this.call.judge('consumer', (moment) => {
      const { truth } = moment;
      if (!this.selects(key)) return `${key} does not match ${this.filter.patterns}`;
      // `keys` gets no values, so the revision stands for one.
      const isOmitted = this.kind === 'keys' && received.value === '';
      const value = isOmitted
        ? (truth.versionsOf(key).find((one) => one.revision === revision)?.value ?? '')
        : received.value;
      const lowest = isOrdered(truth) ? this.last + 1 : value === undefined ? 0 : (this.putRevisions.get(key) ?? 0);
      if (revision < lowest) return `${key} ${revision} came when ${lowest} or more was due`;
      this.last = revision;
      this.revisions.add(revision);
      this.keys.add(key);
      if (value === undefined) this.copy.delete(key);
      else {
        this.copy.set(key, value);
        this.putRevisions.set(key, revision);
      }
      return wrongEntry(moment, { ...received, value });
    });
  }

  /** Call when the first consumer has nothing pending. */
  judgeListing(): void {
    this.call.judge('consumer', (moment) => {
      const { site, truth, fromMs } = moment;
      // Until its marker is written, an expired value is left out of a history, and the older versions are not.
      const endsEarly = (key: string): boolean =>
        this.kind === 'history' &&
        isOrdered(truth) &&
        truth.since(key, fromMs).some((one) => mayHaveExpired(site, one));
      const listed = new Map([...this.copy].filter(([key]) => !endsEarly(key)));
      return wrongListing(moment, listed, this.selects) ?? this.missed(truth, this.call.revision);
    });
  }

  /** Call when the first consumer has delivered the number of entries that it announced. */
  judgeKeys(): void {
    this.call.judge('consumer', (moment) => {
      if (this.kind === 'keys' && isOrdered(moment.truth) && this.keys.size < this.revisions.size)
        return 'within the announced count, a key came twice';
      for (const key of moment.truth.keys.keys()) {
        const wrong = this.putRevisions.has(key) ? undefined : wrongValue(moment, key, undefined, this.selects);
        if (wrong !== undefined) return `within the announced count, ${wrong}`;
      }
      return undefined;
    });
  }

  judgeGaps(): void {
    this.call.judge('consumer', ({ truth }) => this.missed(truth, this.last));
  }

  /** What a watch still lacks of the bucket's present state. */
  get lag(): string | undefined {
    const { site, era } = this.call;
    if (era === undefined) return 'its bucket was replaced';
    const { truth } = era;
    const moment = { site, truth, fromMs: site.world.nowMs };
    if (!isOrdered(truth)) return wrongListing(moment, this.copy, this.selects);
    // As in JetStream, a watcher never learns of a trim, or of a marker that was dropped while it was away.
    const live = new Map([...this.copy].filter(([key]) => truth.newest(key).value !== undefined));
    return wrongListing(moment, live, this.selects) ?? this.missed(truth, truth.sequence.revision);
  }

  private missed(truth: BucketTruth, upTo: number): string | undefined {
    const { site } = this.call;
    const missed = truth.sequence.retained.find(({ key, revision, mark, expiresAtMs, writtenAtMs }) => {
      if (revision > upTo || this.revisions.has(revision) || !this.selects(key) || mark >= Mark.Transient) return false;
      const endsMs = [expiresAtMs, ...truth.settings.map(({ ttlMs }) => ttlMs && writtenAtMs + ttlMs)];
      if (endsMs.some((endMs) => endMs > 0 && endMs <= site.expiredUpToMs)) return false;
      return revision > (this.listedUpTo ?? 0) || truth.newest(key).revision === revision;
    });
    return missed && `its ${this.kind} is at ${this.last}, and missed ${JSON.stringify(missed)}`;
  }
}
