/**
 * Feeds the oracle with the changes of records in ordered buckets, and checks each of them:
 *
 * 1. A new version takes the revision after the bucket's newest, from 1. Only a restore, a recovery or a copy skips some.
 * 2. A record has exactly the versions that its key retained, and a write keeps as many as the bucket's history allows.
 * 3. Any other version is dropped only by a trim that covers it, or as a marker whose time is over or whose space is needed.
 * 4. A value disappears without a marker only by a trim, or if it expires while the bucket is being copied.
 * 5. A mirror writes only versions of its source, and trims only those that the source has dropped.
 */
import { orderedPrefixBytes, userKeyOf } from '../../../src/base/index.js';
import { KeyChange, type KeyName, Mark, usualMarkerTtlMs, type Version } from '../../../src/protocol/wire/index.js';
import type { OrderedWriter } from '../../../src/storage/state-machine/commands/ordered-writer.js';
import type { StoredValue } from '../../../src/storage/state-machine/records/stored-values.js';
import { versionsOf } from '../../../src/storage/state-machine/records/versions.js';
import type { ShardState } from '../../../src/storage/state-machine/shards/shard-state.js';
import { Violation } from '../checks.js';
import type { Entry } from './sequence.js';
import type { Site } from './site.js';
import type { BucketTruth, Change } from './truth.js';

export type OrderedRecorderParts = {
  readonly site: Site;
  /** Runs a check, unless the node's changes no longer count. The state machine does not see its exceptions. */
  readonly guarded: (work: () => void) => void;
  /** Records the key's new value or its removal, and checks a removal of this kind. */
  readonly record: (shard: ShardState, of: KeyName, change: Change, kind?: KeyChange) => void;
};

/** A record changes from `before` to `after`, which is empty if the record is deleted. */
export type RecordChange = {
  readonly shard: ShardState;
  readonly of: KeyName;
  readonly before: StoredValue | undefined;
  readonly after: readonly Version[];
  readonly endMs: number;
};

const revisionsOf = (versions: readonly { readonly revision: number }[]): string =>
  `[${versions.map(({ revision }) => revision)}]`;

/** How long a marker stays under each of the settings that its bucket has had. 0 means for ever. */
export const markerTtlsOf = ({ settings }: BucketTruth, { mark }: Entry): readonly number[] =>
  settings.map(({ ttlMs, markerTtlMs }) => (mark >= Mark.Transient ? (markerTtlMs ?? usualMarkerTtlMs(ttlMs)) : ttlMs));

const hasExpired = ({ expiresAtMs }: Entry, timeMs: number): boolean => expiresAtMs > 0 && expiresAtMs <= timeMs;

export class OrderedRecorder {
  private origin: Entry['origin'] = 'write';

  /** Replaces methods of the writer. */
  constructor(
    private readonly parts: OrderedRecorderParts,
    writer: OrderedWriter,
  ) {
    const { restore, replay, skip, advance, raise } = writer;
    const during = (origin: Entry['origin'], work: () => void): void => {
      this.origin = origin;
      work();
      this.origin = 'write';
    };
    writer.restore = (...asked) => during('restore', () => restore.apply(writer, asked));
    writer.replay = (...asked) => during('replay', () => replay.apply(writer, asked));
    const noteSkip = (shard: ShardState, of: KeyName, revision: number): void =>
      parts.guarded(() => this.bucketOf(of).sequence.skip(revision, shard.appliedIndex + 1));
    writer.skip = (shard, of, revision) => {
      noteSkip(shard, of, revision);
      during('replay', () => skip.call(writer, shard, of, revision));
    };
    writer.advance = (shard, of, range) => {
      noteSkip(shard, of, range.upTo);
      advance.call(writer, shard, of, range);
    };
    writer.raise = (shard, of, floor) => {
      if (this.origin === 'write') parts.guarded(() => this.bucketOf(of).sequence.leap(floor, shard.appliedIndex + 1));
      raise.call(writer, shard, of, floor);
    };
  }

  private bucketOf({ bucketId, key }: KeyName): BucketTruth {
    const bucket = this.parts.site.timeline.bucket(bucketId);
    if (bucket.sequence.prefix.length === 0) bucket.sequence.prefix = Buffer.from(key.subarray(0, orderedPrefixBytes));
    return bucket;
  }

  /** The buckets of the source site, in any timeline, that the entry may have been copied from. */
  private sourcesOf(entry: Entry): readonly BucketTruth[] {
    const { timelines = [] } = this.parts.site.source ?? {};
    return timelines
      .flatMap(({ buckets }) => [...buckets.values()])
      .filter(({ sequence }) => sequence.isSourceOf(entry));
  }

  private fail(check: string, { of }: RecordChange, what: string): never {
    const name = this.bucketOf(of).settings.at(-1)?.name;
    throw new Violation(check, `${userKeyOf(of.key)} in ${this.parts.site.name}/${name} ${what}`);
  }

  /** Call before the change is made, while the key still has its lease. */
  onChange(change: RecordChange): void {
    this.parts.guarded(() => {
      const { shard, of, before, after } = change;
      const { sequence } = this.bucketOf(of);
      const old = before === undefined ? [] : [...versionsOf(before)];
      const added = after.filter(({ revision }) => !old.some((one) => one.revision === revision));
      const entries = added.map((version) => this.entryOf(change, version));
      const fresh = entries.filter((entry) => this.isFirstApplication(change, entry));
      const dropped = old.filter(
        ({ revision }) => sequence.retains(revision) && !after.some((one) => one.revision === revision),
      );
      if (fresh.length + dropped.length === 0) return;
      const held = sequence.retainedOf(userKeyOf(of.key).toString('latin1'));
      if (revisionsOf(held) !== revisionsOf(old))
        this.fail('versions', change, `has versions ${revisionsOf(old)}, but retained ${revisionsOf(held)}`);
      const [written] = fresh;
      if (written === undefined) this.judgeDrop(change, held);
      else if (this.origin !== 'restore') this.judgeWrite(change, written, held);
      for (const entry of fresh) sequence.add(entry);
      for (const { revision } of dropped) sequence.drop(revision, shard.appliedIndex + 1);
      sequence.hasDeletedRecord ||= after.length === 0;
      if (written !== undefined) this.record(change, written);
    });
  }

  private entryOf({ shard, of, after, endMs }: RecordChange, version: Version): Entry {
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
      key: userKeyOf(of.key).toString('latin1'),
      expiresAtMs: value !== undefined && version === after[0] ? endMs : 0,
    };
  }

  private isFirstApplication(change: RecordChange, entry: Entry): boolean {
    const known = this.bucketOf(change.of).sequence.at(entry.revision);
    if (known === undefined) return true;
    const fields = ['key', 'value', 'kind', 'mark', 'writtenAtMs'] as const;
    if (fields.every((name) => known[name] === entry[name])) return false;
    return this.fail('sequence', change, `gets ${JSON.stringify(entry)} after ${JSON.stringify(known)}`);
  }

  private record({ shard, of }: RecordChange, { revision, value, expiresAtMs, kind, origin }: Entry): void {
    const isRestored = origin === 'restore';
    const removal = origin === 'write' && value === undefined ? kind : undefined;
    this.parts.record(shard, of, { revision, value, expiresAtMs, isRestored }, removal);
    this.parts.site.effects.note('ordered', this.bucketOf(of).settings.at(-1)?.name ?? '');
  }

  private judgeWrite(change: RecordChange, written: Entry, held: readonly Entry[]): void {
    const { revision, kind, mark, origin, writtenAtMs } = written;
    const { of, after } = change;
    const { sequence } = this.bucketOf(of);
    const isMirrored = origin === 'replay' && this.parts.site.source !== undefined;
    const settings = (isMirrored ? this.sourcesOf(written) : [this.bucketOf(of)]).flatMap((one) => one.settings);
    if (isMirrored && settings.length === 0)
      this.fail('mirror', change, `gets ${JSON.stringify(written)}, which the source never had`);
    if (origin === 'replay' ? revision <= sequence.revision : revision !== sequence.revision + 1)
      this.fail('sequence', change, `gets revision ${revision} after ${sequence.revision}`);
    const [last] = held;
    const startsOver =
      last === undefined ||
      last.mark === Mark.Hidden ||
      hasExpired(last, writtenAtMs) ||
      (kind !== KeyChange.Put && mark !== Mark.Plain);
    const histories = settings.map(({ history = 1 }) => history);
    // A mirror keeps its own number of versions if that is higher. It may have adopted it from a source that is gone.
    const own = isMirrored ? this.bucketOf(of).settings.map(({ history = 1 }) => history) : [];
    const higher = own.filter((history) => history > Math.min(...histories));
    const explains = (history: number): boolean =>
      revisionsOf(after.slice(1)) === revisionsOf(startsOver ? [] : held.slice(0, history - 1));
    if (![...histories, ...higher].some(explains))
      this.fail('versions', change, `has versions ${revisionsOf(after)} after ${revisionsOf(held)}`);
  }

  private judgeDrop(change: RecordChange, held: readonly Entry[]): void {
    const { site } = this.parts;
    const { shard, of, after } = change;
    const bucket = this.bucketOf(of);
    const { sequence, settings } = bucket;
    const last = held[after.length] as Entry;
    const what = `goes from versions ${revisionsOf(held)} to ${revisionsOf(after)}`;
    site.trace(site.name, 'dropped', { bucketId: of.bucketId, key: last.key, what });
    if (revisionsOf(after) !== revisionsOf(held.slice(0, after.length))) this.fail('versions', change, what);
    const isTrimmed =
      site.trims.some(({ key, below }) => key === last.key && last.revision < below) ||
      (last.origin === 'replay' && this.sourcesOf(last).some((source) => !source.sequence.retains(last.revision)));
    const isOver = (): boolean => {
      const timeMs = Math.min(shard.timeMs, site.expiredUpToMs);
      if (last.value !== undefined) return hasExpired(last, timeMs) && sequence.newest?.origin === 'replay';
      if (settings.some(({ maxBytes }) => maxBytes !== undefined)) return true;
      return markerTtlsOf(bucket, last).some((ttlMs) => ttlMs > 0 && last.writtenAtMs + ttlMs <= timeMs);
    };
    if (!isTrimmed && (after.length > 0 || !isOver())) this.fail('marker', change, `${what} without a cause`);
    if (after.length > 0 || last.value === undefined) return;
    // The removal takes no revision, so the oracle places it between two.
    const revision = sequence.revision + 0.5;
    this.parts.record(shard, of, { revision, value: undefined, expiresAtMs: 0, isRestored: false });
  }
}
