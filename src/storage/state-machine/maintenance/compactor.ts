/**
 * Triggers engine compactions of ranges in which tombstones far outnumber live keys, because tombstones slow down
 * iterators.
 *
 * Invariants:
 * 1. Only one compaction runs at a time, over a bounded range, and most of the engine's time is left for other work.
 * 2. A compaction starts only if the disk has space for what it writes before it frees any.
 * 3. The deletion samples survive a restart, except for the last seconds before a crash.
 */
import { append, type Clock, emptyBytes, systemShardId, type Timer } from '../../../base/index.js';
import type { DeletionSample, Deletions, Engine, EngineRange } from '../../engine/index.js';
import { readAllSoundly } from '../records/isolated-reads.js';
import { isSystemKey, SystemKind, systemKey } from '../records/keys.js';
import { firstKey, pages, writeBatch } from '../records/ranges.js';

const checkEveryMs = 500;
/** Fewer tombstones are not worth a compaction: skipping them costs less than the rest of a request. */
const minDeletions = 512;
/**
 * The delay before the compactor examines `minDeletions` deletions. With twice as many deletions, the delay is half as
 * long.
 */
const baseDelayMs = 30_000;
/**
 * A range with more live keys per deleted key than this is not compacted, because the live keys dominate the time of a
 * scan.
 */
const maxKeysForDeleted = 0.25;
/**
 * The pause after a compaction, as a multiple of its duration. It is longer after few deletions, because a compaction
 * rewrites whole files regardless.
 */
const pauseFactor = 9;
const manyDeletions = 20_000;
const maxPauseFactor = 54;
const maxPauseMs = 45_000;
/** How long a mass deletion may postpone compactions, which other deleted keys may need too. */
const maxPostponedMs = 120_000;
const backoffAfterFailureMs = 60_000;
const maxRangeBytes = 64 * 1024 * 1024;
const spareBytes = 32 * 1024 * 1024;

const recordKey = systemKey(systemShardId, SystemKind.Deletions);

export type CompactorParts = {
  readonly engine: Engine;
  readonly deletions: Deletions;
  readonly clock: Clock;
  /** Returns the free disk space. */
  readonly freeBytes: () => Promise<number>;
  /** Whether a mass deletion is running. Each compaction meanwhile would rewrite keys that are about to be deleted. */
  readonly isDeleting?: () => boolean;
};

const countIn = (samples: readonly DeletionSample[]): number => samples.reduce((sum, { count }) => sum + count, 0);

/**
 * Every write load deletes outcome records, and a compaction of their range would rewrite all of levels 0 and 1. No request
 * iterates over them, so their tombstones are left to the compactions that the load causes anyway.
 */
const isOutcomeRecord = (key: Buffer): boolean => isSystemKey(key) && key[3] === SystemKind.Outcomes;

/** The range from the first sample to past the last one, which may be only a key prefix. */
const rangeOf = (samples: readonly DeletionSample[]): EngineRange => ({
  gte: (samples[0] as DeletionSample).key,
  lt: Buffer.concat([(samples.at(-1) as DeletionSample).key, Buffer.alloc(8, 0xff)]),
  keysOnly: true,
});

export class Compactor {
  private timer: Timer | undefined;
  private stopped = false;
  private running: Promise<void> = Promise.resolve();
  /** The ranges that were found worth compacting and are not compacted yet. */
  private ranges: (readonly DeletionSample[])[] = [];
  private searchedMs: number;
  private pausedUntilMs = 0;
  /** The time spent compacting the ranges of the last search. */
  private workedMs = 0;
  private savedCount = 0;
  /** The last time at which no mass deletion was running, or a search was made. */
  private unhinderedMs: number;

  constructor(private readonly parts: CompactorParts) {
    this.searchedMs = parts.clock.nowMs();
    this.unhinderedMs = this.searchedMs;
  }

  async start(): Promise<void> {
    const { engine, deletions } = this.parts;
    const [record] = await readAllSoundly(engine, [recordKey]).catch(() => []);
    if (record !== undefined) deletions.add(decodeSamples(record));
    this.savedCount = countIn(this.samplesToSave);
    this.schedule();
  }

  /** Resolves once the compactor no longer uses the engine. */
  async stop(): Promise<void> {
    this.stopped = true;
    this.timer?.cancel();
    await this.running;
    // If the disk is full, the next start merely lacks some samples.
    await this.saveChanged(1).catch(() => {});
  }

  private schedule(): void {
    if (this.stopped) return;
    this.timer = this.parts.clock.after(checkEveryMs, () => {
      this.running = this.look().then(
        () => this.schedule(),
        // Errors are ignored: compaction is optional, and reads report damaged data.
        () => {
          this.pausedUntilMs = this.parts.clock.nowMs() + backoffAfterFailureMs;
          this.schedule();
        },
      );
    });
  }

  /**
   * The samples to store for the next start. Samples of fewer than `minDeletions` new deletions are left out, so that
   * long-deleted keys do not stay on disk for no gain.
   */
  private get samplesToSave(): readonly DeletionSample[] {
    const { deletions } = this.parts;
    const waiting = this.ranges.flat();
    return deletions.count < minDeletions ? waiting : [...waiting, ...deletions.noted];
  }

  private async saveChanged(minChange: number): Promise<void> {
    if (Math.abs(countIn(this.samplesToSave) - this.savedCount) >= minChange) await this.save();
  }

  private async look(): Promise<void> {
    const nowMs = this.parts.clock.nowMs();
    const isDeleting = this.parts.isDeleting?.() === true;
    if (!isDeleting) this.unhinderedMs = nowMs;
    const isPostponed = isDeleting && nowMs < this.unhinderedMs + maxPostponedMs;
    if (nowMs >= this.pausedUntilMs) {
      if (this.ranges.length === 0 && !isPostponed && this.isDue(nowMs)) await this.findRanges();
      if (this.ranges.length > 0 && !this.stopped) await this.compactNext();
    }
    await this.saveChanged(minDeletions);
  }

  private isDue(nowMs: number): boolean {
    const { count } = this.parts.deletions;
    const waitedMs = nowMs - this.searchedMs;
    const times = Math.min(maxPauseFactor, pauseFactor * Math.max(1, manyDeletions / count));
    return (
      count >= minDeletions &&
      count * waitedMs >= minDeletions * baseDelayMs &&
      waitedMs >= Math.min(maxPauseMs, times * this.workedMs)
    );
  }

  /**
   * Examines neighbouring samples in groups of at least `minDeletions` deletions, and merges the groups worth
   * compacting into ranges of up to `maxRangeBytes`.
   */
  private async findRanges(): Promise<void> {
    const { engine, deletions, clock } = this.parts;
    const samples = onceDeleted(deletions.take()).filter(({ key }) => !isOutcomeRecord(key));
    this.searchedMs = clock.nowMs();
    this.unhinderedMs = this.searchedMs;
    this.workedMs = 0;
    let open: DeletionSample[] = [];
    const close = (): void => {
      if (open.length > 0) this.ranges.push(open);
      open = [];
    };
    // An iterator steps over all tombstones up to the next live key, even past the end of its range. Groups before that
    // key get no iterator of their own, or a dropped bucket would cost time in proportion to the square of its size.
    let deletedBelow: Buffer = emptyBytes;
    for (const some of groupsOf(samples)) {
      const { gte, lt } = rangeOf(some);
      if (Buffer.compare(deletedBelow, gte) < 0) {
        const rest = { ...rangeOf(samples), gte };
        deletedBelow = (await firstKey(engine, rest)) ?? rest.lt;
      }
      if (Buffer.compare(deletedBelow, lt) < 0 && !(await this.isMostlyDeleted(some))) {
        close();
        continue;
      }
      if (open.length > 0 && (await this.bytesOf([...open, ...some])) > maxRangeBytes) close();
      append(open, some);
    }
    close();
  }

  private async isMostlyDeleted(samples: readonly DeletionSample[]): Promise<boolean> {
    const maxKeys = countIn(samples) * maxKeysForDeleted;
    let keys = 0;
    for await (const pairs of pages(this.parts.engine, rangeOf(samples))) {
      keys += pairs.length;
      if (keys > maxKeys) return false;
    }
    return true;
  }

  private async bytesOf(samples: readonly DeletionSample[]): Promise<number> {
    const { gte, lt } = rangeOf(samples);
    return (await this.parts.engine.approximateBytes(gte, lt)) ?? 0;
  }

  private async compactNext(): Promise<void> {
    const { engine, clock, freeBytes } = this.parts;
    const samples = this.ranges[0] as readonly DeletionSample[];
    const beganMs = clock.nowMs();
    if ((await freeBytes()) < (await this.neededBytes(samples))) {
      this.pausedUntilMs = beganMs + backoffAfterFailureMs;
      return;
    }
    const range = rangeOf(samples);
    await engine.compactRange(range.gte, range.lt);
    this.ranges.shift();
    // RocksDB drops the tombstones only after another batch and the end of an iterator (`Engine.compactRange`).
    await this.save();
    await firstKey(engine, range);
    const endedMs = clock.nowMs();
    this.workedMs += endedMs - beganMs;
    this.pausedUntilMs = endedMs + Math.min(maxPauseMs, pauseFactor * (endedMs - beganMs));
  }

  /** The free space that a compaction needs. It rewrites whole files, and removes the old ones only afterwards. */
  private async neededBytes(samples: readonly DeletionSample[]): Promise<number> {
    const { gte, lt } = rangeOf(samples);
    let known = 0;
    let unknown = 0;
    for (const { bytes, keys } of this.parts.engine.tables()) {
      if (keys === undefined) unknown += bytes;
      else if (Buffer.compare(keys.gte, lt) < 0 && Buffer.compare(keys.lte, gte) >= 0) known += bytes;
    }
    return known + Math.min(unknown, 2 * (await this.bytesOf(samples)) + spareBytes) + spareBytes;
  }

  private async save(): Promise<void> {
    const { engine } = this.parts;
    const samples = this.samplesToSave;
    this.savedCount = countIn(samples);
    const batch = engine.batch();
    batch.put(recordKey, encodeSamples(samples));
    await writeBatch(batch, true);
  }
}

/**
 * Drops keys that were sampled more than once. A key that is repeatedly written and deleted leaves one tombstone, not
 * many.
 */
const onceDeleted = (samples: readonly DeletionSample[]): readonly DeletionSample[] =>
  samples.filter(
    ({ key }, at) => samples[at - 1]?.key.equals(key) !== true && samples[at + 1]?.key.equals(key) !== true,
  );

/** Divides sorted samples into groups of at least `minDeletions` deletions. The remainder joins the last group. */
function groupsOf(samples: readonly DeletionSample[]): readonly (readonly DeletionSample[])[] {
  const groups: DeletionSample[][] = [];
  let group: DeletionSample[] = [];
  let count = 0;
  for (const sample of samples) {
    group.push(sample);
    count += sample.count;
    if (count < minDeletions) continue;
    groups.push(group);
    group = [];
    count = 0;
  }
  append(groups.at(-1) ?? [], group);
  return groups;
}

/** The format is `version:u8 (count:u32 length:u8 key)*`. */
function encodeSamples(samples: readonly DeletionSample[]): Buffer {
  const parts: Buffer[] = [Buffer.from([recordVersion])];
  for (const { key, count } of samples) {
    const head = Buffer.alloc(5);
    head.writeUInt32BE(count);
    head[4] = key.length;
    parts.push(head, key);
  }
  return Buffer.concat(parts);
}

const recordVersion = 1;

/** A record of another version yields no samples, which costs only performance. */
function decodeSamples(record: Buffer): readonly DeletionSample[] {
  const samples: DeletionSample[] = [];
  if (record[0] !== recordVersion) return samples;
  for (let at = 1; at + 5 < record.length; ) {
    const end = at + 5 + (record[at + 4] as number);
    samples.push({ key: Buffer.from(record.subarray(at + 5, end)), count: record.readUInt32BE(at) });
    at = end;
  }
  return samples;
}
