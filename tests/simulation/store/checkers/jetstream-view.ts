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
import { KeyChange, Mark } from '../../../../src/protocol/wire/index.js';
import { type BucketOracle, describeVersion } from '../oracle/oracle.js';
import type { SequenceEntry } from '../oracle/sequence.js';
import type { StreamEntry } from '../workloads/jetstream-client.js';
import { isLockKey, type KeyFilterCase } from '../workloads/keys.js';
import { type CallWindow, type CheckedCall, mayHaveExpired, validateListing, validateValue } from './reads.js';

function operationOf({ kind, mark }: SequenceEntry): string {
  if (kind === KeyChange.Put) return 'PUT';
  return kind === KeyChange.Delete && mark === Mark.Plain ? 'DEL' : 'PURGE';
}

const isOrdered = ({ settingsHistory }: BucketOracle): boolean => settingsHistory[0]?.ordered === true;

/** Explains why the entry is no version of its key. */
export function validateEntry({ oracle }: CallWindow, entry: StreamEntry): string | undefined {
  const { key, revision, operation, value } = entry;
  if (isOrdered(oracle)) {
    const oracleEntry = oracle.sequence.entryAt(revision);
    if (
      oracleEntry?.key === key &&
      oracleEntry.value === value &&
      operationOf(oracleEntry) === operation &&
      oracleEntry.mark !== Mark.Hidden
    )
      return undefined;
    return `it got ${JSON.stringify(entry)}, but that is ${JSON.stringify(oracleEntry)}`;
  }
  const versions = oracle.versionsOf(key);
  // The oracle knows only the newest of the versions that a backup brought.
  const isRestored = versions.some((version) => version.isRestored && version.revision > revision);
  // A removal in a sharded bucket need not have its own revision. Listings check that the key was gone.
  if (
    value === undefined ||
    isRestored ||
    versions.some((version) => version.revision === revision && version.value === value)
  )
    return undefined;
  return `it got ${JSON.stringify(entry)}, but the key had ${versions.map(describeVersion)}`;
}

export class JetStreamView {
  private readonly localCopy = new Map<string, string>();
  private readonly putRevisions = new Map<string, number>();
  private readonly revisions = new Set<number>();
  private readonly keys = new Set<string>();
  private lastRevision = 0;
  /** Up to this revision, only the newest version of a key is due. Undefined before the first consumer exists. */
  private listedUpTo: number | undefined;
  private readonly selects = (key: string): boolean => this.filter.selectedKeys.test(key);

  constructor(
    readonly call: CheckedCall,
    private readonly kind: 'keys' | 'history' | 'watch',
    private readonly filter: KeyFilterCase,
  ) {}

  /** The configuration of the next consumer. It resumes if an earlier one has delivered something. */
  get config(): object {
    const { call, kind, filter, lastRevision } = this;
    return {
      filter_subjects: filter.patterns.map((pattern) => `$KV.${call.bucket}.${pattern}`),
      headers_only: kind === 'keys',
      deliver_policy: kind === 'history' ? 'all' : 'last_per_subject',
      ...(lastRevision > 0 && { deliver_policy: 'by_start_sequence', opt_start_seq: lastRevision + 1 }),
    };
  }

  onCreated(): void {
    const { era } = this.call;
    if (this.lastRevision === 0) this.listedUpTo = this.kind === 'history' ? 0 : era?.oracle.sequence.revision;
    if (era?.bucket.ordered === true) return;
    // A resumed consumer of a sharded bucket lists every key again, but only the removals that the shards retain.
    this.localCopy.clear();
    this.putRevisions.clear();
  }

  onEntry(received: StreamEntry): void {
    const { key, revision } = received;
    this.call.site.trace('jetstream', 'delivered', {
      bucket: this.call.bucket,
      kind: this.kind,
      key,
      revision,
      operation: received.operation,
    });
    this.call.check('consumer', (callWindow) => {
      const { oracle } = callWindow;
      if (!this.selects(key)) return `${key} does not match ${this.filter.patterns}`;
      // `keys` gets no values, so the revision stands for one.
      const isOmitted = this.kind === 'keys' && received.value === '';
      const value = isOmitted
        ? (oracle.versionsOf(key).find((version) => version.revision === revision)?.value ?? '')
        : received.value;
      const minRevision = isOrdered(oracle)
        ? this.lastRevision + 1
        : value === undefined
          ? 0
          : (this.putRevisions.get(key) ?? 0);
      if (revision < minRevision) return `${key} ${revision} came when ${minRevision} or more was due`;
      this.lastRevision = revision;
      this.revisions.add(revision);
      this.keys.add(key);
      if (value === undefined) this.localCopy.delete(key);
      else {
        this.localCopy.set(key, value);
        this.putRevisions.set(key, revision);
      }
      return validateEntry(callWindow, { ...received, value });
    });
  }

  /** Call when the first consumer has nothing pending. */
  checkListing(): void {
    this.call.check('consumer', (callWindow) => {
      const { site, oracle, fromMs } = callWindow;
      // Until its marker is written, an expired value is left out of a history, and the older versions are not.
      const endsEarly = (key: string): boolean =>
        this.kind === 'history' &&
        isOrdered(oracle) &&
        oracle.versionsSince(key, fromMs).some((version) => mayHaveExpired(site, version));
      const listedValues = new Map([...this.localCopy].filter(([key]) => !endsEarly(key)));
      return (
        validateListing(callWindow, listedValues, this.selects) ?? this.findMissed(oracle, this.call.startRevision)
      );
    });
  }

  /** Call when the first consumer has delivered the number of entries that it announced. */
  checkKeys(): void {
    this.call.check('consumer', (callWindow) => {
      if (this.kind === 'keys' && isOrdered(callWindow.oracle) && this.keys.size < this.revisions.size)
        return 'within the announced count, a key came twice';
      for (const key of callWindow.oracle.keys.keys()) {
        const problem = this.putRevisions.has(key)
          ? undefined
          : validateValue(callWindow, key, undefined, this.selects);
        if (problem !== undefined) return `within the announced count, ${problem}`;
      }
      return undefined;
    });
  }

  checkGaps(): void {
    this.call.check('consumer', ({ oracle }) => this.findMissed(oracle, this.lastRevision));
  }

  /** What a watch still lacks of the bucket's present state. */
  get lag(): string | undefined {
    const { site, era } = this.call;
    if (era === undefined) return 'its bucket was replaced';
    const { oracle } = era;
    const callWindow = { site, oracle, fromMs: site.world.nowMs };
    if (!isOrdered(oracle)) return validateListing(callWindow, this.localCopy, this.selects);
    // As in JetStream, a watcher never learns of a trim, or of a marker that was dropped while it was away.
    const liveCopy = new Map([...this.localCopy].filter(([key]) => oracle.newestVersion(key).value !== undefined));
    return validateListing(callWindow, liveCopy, this.selects) ?? this.findMissed(oracle, oracle.sequence.revision);
  }

  private findMissed(oracle: BucketOracle, upTo: number): string | undefined {
    const { site } = this.call;
    const missedEntry = oracle.sequence.retained.find(({ key, revision, mark, expiresAtMs, writtenAtMs }) => {
      if (revision > upTo || this.revisions.has(revision) || !this.selects(key) || mark >= Mark.Transient) return false;
      if (isLockKey(key)) return false;
      const expiryTimesMs = [expiresAtMs, ...oracle.settingsHistory.map(({ ttlMs }) => ttlMs && writtenAtMs + ttlMs)];
      if (expiryTimesMs.some((expiryMs) => expiryMs > 0 && expiryMs <= site.expiredUpToMs)) return false;
      return revision > (this.listedUpTo ?? 0) || oracle.newestVersion(key).revision === revision;
    });
    return missedEntry && `its ${this.kind} is at ${this.lastRevision}, and missed ${JSON.stringify(missedEntry)}`;
  }
}
