/**
 * Feeds the oracle with the changes of records in ordered buckets, and checks each of them:
 *
 * 1. A new version takes the revision after the bucket's newest, from 1. Only a restore, a recovery or a copy skips some.
 * 2. A record has exactly the versions that its key retained, and a write keeps as many as the bucket's history allows.
 * 3. Any other version is dropped only by a trim that covers it, or as a marker whose time is over or whose space is needed.
 * 4. A value disappears without a marker only by a trim, or if it expires while the bucket is being copied.
 * 5. A mirror writes only versions of its source, and trims only those that the source has dropped.
 */
import { orderedPrefixBytes, userKeyOf } from '../../../../src/base/index.js';
import {
  defaultMarkerTtlMs,
  KeyChange,
  type KeyName,
  Mark,
  type Version,
} from '../../../../src/protocol/wire/index.js';
import type { OrderedWriter } from '../../../../src/storage/state-machine/commands/writers/ordered-writer.js';
import type { StoredValue } from '../../../../src/storage/state-machine/records/stored-values.js';
import { versionsOf } from '../../../../src/storage/state-machine/records/versions.js';
import type { ShardState } from '../../../../src/storage/state-machine/shards/shard-state.js';
import { Violation } from '../../checkers/raft-checks.js';
import type { SimSite } from '../site.js';
import type { BucketOracle, OracleChange } from './oracle.js';
import type { SequenceEntry } from './sequence.js';

export type OrderedRecorderDeps = {
  readonly site: SimSite;
  /** Runs a check, unless the node's changes no longer count. The state machine does not see its exceptions. */
  readonly runGuarded: (work: () => void) => void;
  /** Records the key's new value or its removal, and checks a removal of this kind. */
  readonly record: (shard: ShardState, keyName: KeyName, change: OracleChange, kind?: KeyChange) => void;
};

/** A record changes from `before` to `after`, which is empty if the record is deleted. */
export type RecordChange = {
  readonly shard: ShardState;
  readonly keyName: KeyName;
  readonly before: StoredValue | undefined;
  readonly after: readonly Version[];
  readonly expiresAtMs: number;
};

const revisionsOf = (versions: readonly { readonly revision: number }[]): string =>
  `[${versions.map(({ revision }) => revision)}]`;

/** How long a marker stays under each of the settings that its bucket has had. 0 means for ever. */
export const markerTtlsOf = ({ settingsHistory }: BucketOracle, { mark }: SequenceEntry): readonly number[] =>
  settingsHistory.map(({ ttlMs, markerTtlMs }) =>
    mark >= Mark.Transient ? (markerTtlMs ?? defaultMarkerTtlMs(ttlMs)) : ttlMs,
  );

const hasExpired = ({ expiresAtMs }: SequenceEntry, timeMs: number): boolean =>
  expiresAtMs > 0 && expiresAtMs <= timeMs;

export class OrderedRecorder {
  private origin: SequenceEntry['origin'] = 'write';

  /** Replaces methods of the writer. */
  constructor(
    private readonly deps: OrderedRecorderDeps,
    writer: OrderedWriter,
  ) {
    const { restore, replay, skipToRevision, advanceToCopiedRevision, raiseRevision } = writer;
    const withOrigin = (origin: SequenceEntry['origin'], work: () => void): void => {
      this.origin = origin;
      work();
      this.origin = 'write';
    };
    writer.restore = (...args) => withOrigin('restore', () => restore.apply(writer, args));
    writer.replay = (...args) => withOrigin('replay', () => replay.apply(writer, args));
    const recordSkip = (shard: ShardState, keyName: KeyName, revision: number): void =>
      deps.runGuarded(() => this.bucketOf(keyName).sequence.skip(revision, shard.appliedIndex + 1));
    writer.skipToRevision = (shard, keyName, revision) => {
      recordSkip(shard, keyName, revision);
      withOrigin('replay', () => skipToRevision.call(writer, shard, keyName, revision));
    };
    writer.advanceToCopiedRevision = (shard, keyName, range) => {
      recordSkip(shard, keyName, range.upTo);
      advanceToCopiedRevision.call(writer, shard, keyName, range);
    };
    writer.raiseRevision = (shard, keyName, floor) => {
      if (this.origin === 'write')
        deps.runGuarded(() => this.bucketOf(keyName).sequence.leap(floor, shard.appliedIndex + 1));
      raiseRevision.call(writer, shard, keyName, floor);
    };
  }

  private bucketOf({ bucketId, key }: KeyName): BucketOracle {
    const bucket = this.deps.site.timeline.bucket(bucketId);
    if (bucket.sequence.prefix.length === 0) bucket.sequence.prefix = Buffer.from(key.subarray(0, orderedPrefixBytes));
    return bucket;
  }

  /** The buckets of the source site, in any timeline, that the entry may have been copied from. */
  private sourcesOf(entry: SequenceEntry): readonly BucketOracle[] {
    const { timelines = [] } = this.deps.site.source ?? {};
    return timelines
      .flatMap(({ buckets }) => [...buckets.values()])
      .filter(({ sequence }) => sequence.isSourceOf(entry));
  }

  private fail(check: string, { keyName }: RecordChange, description: string): never {
    const name = this.bucketOf(keyName).settingsHistory.at(-1)?.name;
    throw new Violation(check, `${userKeyOf(keyName.key)} in ${this.deps.site.name}/${name} ${description}`);
  }

  /** Call before the change is made, while the key still has its lease. */
  onChange(change: RecordChange): void {
    this.deps.runGuarded(() => {
      const { shard, keyName, before, after } = change;
      const { sequence } = this.bucketOf(keyName);
      const oldVersions = before === undefined ? [] : [...versionsOf(before)];
      const addedVersions = after.filter(
        ({ revision }) => !oldVersions.some((version) => version.revision === revision),
      );
      const entries = addedVersions.map((version) => this.entryOf(change, version));
      const newEntries = entries.filter((entry) => this.isFirstApplication(change, entry));
      const droppedVersions = oldVersions.filter(
        ({ revision }) => sequence.retains(revision) && !after.some((version) => version.revision === revision),
      );
      if (newEntries.length + droppedVersions.length === 0) return;
      const retained = sequence.retainedOf(userKeyOf(keyName.key).toString('latin1'));
      if (revisionsOf(retained) !== revisionsOf(oldVersions))
        this.fail(
          'versions',
          change,
          `has versions ${revisionsOf(oldVersions)}, but retained ${revisionsOf(retained)}`,
        );
      const [writtenEntry] = newEntries;
      if (writtenEntry === undefined) this.checkDrop(change, retained);
      else if (this.origin !== 'restore') this.checkWrite(change, writtenEntry, retained);
      for (const entry of newEntries) sequence.add(entry);
      for (const { revision } of droppedVersions) sequence.drop(revision, shard.appliedIndex + 1);
      sequence.hasDeletedRecord ||= after.length === 0;
      if (writtenEntry !== undefined) this.record(change, writtenEntry);
    });
  }

  private entryOf({ shard, keyName, after, expiresAtMs }: RecordChange, version: Version): SequenceEntry {
    const { revision, writtenAtMs, kind, mark = Mark.Plain } = version;
    const value = kind === KeyChange.Put ? version.value.toString() : undefined;
    return {
      revision,
      writtenAtMs,
      kind,
      mark,
      value,
      origin: this.origin,
      index: shard.appliedIndex + 1,
      key: userKeyOf(keyName.key).toString('latin1'),
      expiresAtMs: value !== undefined && version === after[0] ? expiresAtMs : 0,
    };
  }

  private isFirstApplication(change: RecordChange, entry: SequenceEntry): boolean {
    const existing = this.bucketOf(change.keyName).sequence.entryAt(entry.revision);
    if (existing === undefined) return true;
    const fields = ['key', 'value', 'kind', 'mark', 'writtenAtMs'] as const;
    if (fields.every((name) => existing[name] === entry[name])) return false;
    return this.fail('sequence', change, `gets ${JSON.stringify(entry)} after ${JSON.stringify(existing)}`);
  }

  private record(
    { shard, keyName }: RecordChange,
    { revision, value, expiresAtMs, kind, origin }: SequenceEntry,
  ): void {
    const isRestored = origin === 'restore';
    const removal = origin === 'write' && value === undefined ? kind : undefined;
    this.deps.record(shard, keyName, { revision, value, expiresAtMs, isRestored }, removal);
    this.deps.site.effects.record('ordered', this.bucketOf(keyName).settingsHistory.at(-1)?.name ?? '');
  }

  private checkWrite(change: RecordChange, writtenEntry: SequenceEntry, retained: readonly SequenceEntry[]): void {
    const { revision, kind, mark, origin, writtenAtMs } = writtenEntry;
    const { keyName, after } = change;
    const { sequence } = this.bucketOf(keyName);
    const isMirrored = origin === 'replay' && this.deps.site.source !== undefined;
    const settings = (isMirrored ? this.sourcesOf(writtenEntry) : [this.bucketOf(keyName)]).flatMap(
      (bucket) => bucket.settingsHistory,
    );
    if (isMirrored && settings.length === 0)
      this.fail('mirror', change, `gets ${JSON.stringify(writtenEntry)}, which the source never had`);
    if (origin === 'replay' ? revision <= sequence.revision : revision !== sequence.revision + 1)
      this.fail('sequence', change, `gets revision ${revision} after ${sequence.revision}`);
    const [newestRetained] = retained;
    const startsOver =
      newestRetained === undefined ||
      newestRetained.mark === Mark.Hidden ||
      hasExpired(newestRetained, writtenAtMs) ||
      (kind !== KeyChange.Put && mark !== Mark.Plain);
    const histories = settings.map(({ history = 1 }) => history);
    // A mirror keeps its own number of versions if that is higher. It may have adopted it from a source that is gone.
    const ownHistories = isMirrored ? this.bucketOf(keyName).settingsHistory.map(({ history = 1 }) => history) : [];
    const higherHistories = ownHistories.filter((history) => history > Math.min(...histories));
    const explains = (history: number): boolean =>
      revisionsOf(after.slice(1)) === revisionsOf(startsOver ? [] : retained.slice(0, history - 1));
    if (![...histories, ...higherHistories].some(explains))
      this.fail('versions', change, `has versions ${revisionsOf(after)} after ${revisionsOf(retained)}`);
  }

  private checkDrop(change: RecordChange, retained: readonly SequenceEntry[]): void {
    const { site } = this.deps;
    const { shard, keyName, after } = change;
    const bucket = this.bucketOf(keyName);
    const { sequence, settingsHistory } = bucket;
    const droppedEntry = retained[after.length] as SequenceEntry;
    const what = `goes from versions ${revisionsOf(retained)} to ${revisionsOf(after)}`;
    site.trace(site.name, 'dropped', { bucketId: keyName.bucketId, key: droppedEntry.key, what });
    if (revisionsOf(after) !== revisionsOf(retained.slice(0, after.length))) this.fail('versions', change, what);
    const isTrimmed =
      site.trims.some(({ key, below }) => key === droppedEntry.key && droppedEntry.revision < below) ||
      (droppedEntry.origin === 'replay' &&
        this.sourcesOf(droppedEntry).some((source) => !source.sequence.retains(droppedEntry.revision)));
    const isExpired = (): boolean => {
      const timeMs = Math.min(shard.timeMs, site.expiredUpToMs);
      if (droppedEntry.value !== undefined)
        return hasExpired(droppedEntry, timeMs) && sequence.newest?.origin === 'replay';
      if (settingsHistory.some(({ maxBytes }) => maxBytes !== undefined)) return true;
      return markerTtlsOf(bucket, droppedEntry).some(
        (ttlMs) => ttlMs > 0 && droppedEntry.writtenAtMs + ttlMs <= timeMs,
      );
    };
    if (!isTrimmed && (after.length > 0 || !isExpired())) this.fail('marker', change, `${what} without a cause`);
    if (after.length > 0 || droppedEntry.value === undefined) return;
    // The removal takes no revision, so the oracle places it between two.
    const revision = sequence.revision + 0.5;
    this.deps.record(shard, keyName, { revision, value: undefined, expiresAtMs: 0, isRestored: false });
  }
}
