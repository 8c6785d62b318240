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
import type { DeletionSample, DeletionSampler, Engine, EngineRange } from '../../engine/index.js';
import { readAllOrThrow } from '../records/isolated-reads.js';
import { isSystemKey, SystemKind, systemKey } from '../records/keys.js';
import { firstKey, readPages, writeBatch } from '../records/ranges.js';

const checkEveryMs = 500;
/** Fewer tombstones are not worth a compaction: skipping them costs less than the rest of a request. */
const minDeletionsToCompact = 512;
/**
 * The delay before the compactor examines `minDeletionsToCompact` deletions. With twice as many deletions, the delay is half as
 * long.
 */
const baseDelayMs = 30_000;
/**
 * A range with more live keys per deleted key than this is not compacted, because the live keys dominate the time of a
 * scan.
 */
const maxLiveKeysPerDeletion = 0.25;
/**
 * The pause after a compaction, as a multiple of its duration. It is longer after few deletions, because a compaction
 * rewrites whole files regardless.
 */
const pauseFactor = 9;
const deletionsForShortestPause = 20_000;
const maxPauseFactor = 54;
const maxPauseMs = 45_000;
/** How long a mass deletion may postpone compactions, which other deleted keys may need too. */
const maxPostponedMs = 120_000;
const backoffAfterFailureMs = 60_000;
const maxRangeBytes = 64 * 1024 * 1024;
const safetyMarginBytes = 32 * 1024 * 1024;

const samplesRecordKey = systemKey(systemShardId, SystemKind.Deletions);

export type CompactorDeps = {
  readonly engine: Engine;
  readonly deletions: DeletionSampler;
  readonly clock: Clock;
  /** Returns the free disk space. */
  readonly freeBytes: () => Promise<number>;
  /** Whether a mass deletion is running. Each compaction meanwhile would rewrite keys that are about to be deleted. */
  readonly isMassDeletionRunning?: () => boolean;
};

const totalDeletions = (samples: readonly DeletionSample[]): number =>
  samples.reduce((sum, { count }) => sum + count, 0);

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
  private isStopped = false;
  private runPromise: Promise<void> = Promise.resolve();
  /** The ranges that were found worth compacting and are not compacted yet. */
  private pendingRanges: (readonly DeletionSample[])[] = [];
  private lastSearchMs: number;
  private pausedUntilMs = 0;
  /** The time spent compacting the ranges of the last search. */
  private compactionTimeMs = 0;
  private savedDeletionCount = 0;
  /** The last time at which no mass deletion was running, or a search was made. */
  private lastUnblockedMs: number;

  constructor(private readonly deps: CompactorDeps) {
    this.lastSearchMs = deps.clock.nowMs();
    this.lastUnblockedMs = this.lastSearchMs;
  }

  async start(): Promise<void> {
    const { engine, deletions } = this.deps;
    const [record] = await readAllOrThrow(engine, [samplesRecordKey]).catch(() => []);
    if (record !== undefined) deletions.add(decodeSamples(record));
    this.savedDeletionCount = totalDeletions(this.samplesToSave);
    this.scheduleCheck();
  }

  /** Resolves once the compactor no longer uses the engine. */
  async stop(): Promise<void> {
    this.isStopped = true;
    this.timer?.cancel();
    await this.runPromise;
    // If the disk is full, the next start merely lacks some samples.
    await this.saveIfChanged(1).catch(() => {});
  }

  private scheduleCheck(): void {
    if (this.isStopped) return;
    this.timer = this.deps.clock.after(checkEveryMs, () => {
      this.runPromise = this.compactIfDue().then(
        () => this.scheduleCheck(),
        // Errors are ignored: compaction is optional, and reads report damaged data.
        () => {
          this.pausedUntilMs = this.deps.clock.nowMs() + backoffAfterFailureMs;
          this.scheduleCheck();
        },
      );
    });
  }

  /**
   * The samples to store for the next start. Samples of fewer than `minDeletionsToCompact` new deletions are left out, so that
   * long-deleted keys do not stay on disk for no gain.
   */
  private get samplesToSave(): readonly DeletionSample[] {
    const { deletions } = this.deps;
    const pendingSamples = this.pendingRanges.flat();
    return deletions.count < minDeletionsToCompact ? pendingSamples : [...pendingSamples, ...deletions.sortedSamples];
  }

  private async saveIfChanged(minChange: number): Promise<void> {
    if (Math.abs(totalDeletions(this.samplesToSave) - this.savedDeletionCount) >= minChange) await this.saveSamples();
  }

  private async compactIfDue(): Promise<void> {
    const nowMs = this.deps.clock.nowMs();
    const isMassDeletionRunning = this.deps.isMassDeletionRunning?.() === true;
    if (!isMassDeletionRunning) this.lastUnblockedMs = nowMs;
    const isPostponed = isMassDeletionRunning && nowMs < this.lastUnblockedMs + maxPostponedMs;
    if (nowMs >= this.pausedUntilMs) {
      if (this.pendingRanges.length === 0 && !isPostponed && this.isRangeSearchDue(nowMs))
        await this.findRangesToCompact();
      if (this.pendingRanges.length > 0 && !this.isStopped) await this.compactNext();
    }
    await this.saveIfChanged(minDeletionsToCompact);
  }

  private isRangeSearchDue(nowMs: number): boolean {
    const { count } = this.deps.deletions;
    const waitedMs = nowMs - this.lastSearchMs;
    const pauseMultiplier = Math.min(maxPauseFactor, pauseFactor * Math.max(1, deletionsForShortestPause / count));
    return (
      count >= minDeletionsToCompact &&
      count * waitedMs >= minDeletionsToCompact * baseDelayMs &&
      waitedMs >= Math.min(maxPauseMs, pauseMultiplier * this.compactionTimeMs)
    );
  }

  /**
   * Examines neighbouring samples in groups of at least `minDeletionsToCompact` deletions, and merges the groups worth
   * compacting into ranges of up to `maxRangeBytes`.
   */
  private async findRangesToCompact(): Promise<void> {
    const { engine, deletions, clock } = this.deps;
    const samples = withoutRepeatedKeys(deletions.drain()).filter(({ key }) => !isOutcomeRecord(key));
    this.lastSearchMs = clock.nowMs();
    this.lastUnblockedMs = this.lastSearchMs;
    this.compactionTimeMs = 0;
    let currentRange: DeletionSample[] = [];
    const closeRange = (): void => {
      if (currentRange.length > 0) this.pendingRanges.push(currentRange);
      currentRange = [];
    };
    // An iterator steps over all tombstones up to the next live key, even past the end of its range. Groups before that
    // key get no iterator of their own, or a dropped bucket would cost time in proportion to the square of its size.
    let deletedBelow: Buffer = emptyBytes;
    for (const group of groupsOf(samples)) {
      const { gte, lt } = rangeOf(group);
      if (Buffer.compare(deletedBelow, gte) < 0) {
        const remainingRange = { ...rangeOf(samples), gte };
        deletedBelow = (await firstKey(engine, remainingRange)) ?? remainingRange.lt;
      }
      if (Buffer.compare(deletedBelow, lt) < 0 && !(await this.isMostlyDeleted(group))) {
        closeRange();
        continue;
      }
      if (currentRange.length > 0 && (await this.bytesOf([...currentRange, ...group])) > maxRangeBytes) closeRange();
      append(currentRange, group);
    }
    closeRange();
  }

  private async isMostlyDeleted(samples: readonly DeletionSample[]): Promise<boolean> {
    const maxKeys = totalDeletions(samples) * maxLiveKeysPerDeletion;
    let liveKeyCount = 0;
    for await (const pairs of readPages(this.deps.engine, rangeOf(samples))) {
      liveKeyCount += pairs.length;
      if (liveKeyCount > maxKeys) return false;
    }
    return true;
  }

  private async bytesOf(samples: readonly DeletionSample[]): Promise<number> {
    const { gte, lt } = rangeOf(samples);
    return (await this.deps.engine.approximateBytes(gte, lt)) ?? 0;
  }

  private async compactNext(): Promise<void> {
    const { engine, clock, freeBytes } = this.deps;
    const samples = this.pendingRanges[0] as readonly DeletionSample[];
    const startedMs = clock.nowMs();
    if ((await freeBytes()) < (await this.compactionSpaceBytes(samples))) {
      this.pausedUntilMs = startedMs + backoffAfterFailureMs;
      return;
    }
    const range = rangeOf(samples);
    await engine.compactRange(range.gte, range.lt);
    this.pendingRanges.shift();
    // RocksDB drops the tombstones only after another batch and the end of an iterator (`Engine.compactRange`).
    await this.saveSamples();
    await firstKey(engine, range);
    const endedMs = clock.nowMs();
    this.compactionTimeMs += endedMs - startedMs;
    this.pausedUntilMs = endedMs + Math.min(maxPauseMs, pauseFactor * (endedMs - startedMs));
  }

  /** The free space that a compaction needs. It rewrites whole files, and removes the old ones only afterwards. */
  private async compactionSpaceBytes(samples: readonly DeletionSample[]): Promise<number> {
    const { gte, lt } = rangeOf(samples);
    let overlappingBytes = 0;
    let unknownRangeBytes = 0;
    for (const { bytes, keys } of this.deps.engine.tables()) {
      if (keys === undefined) unknownRangeBytes += bytes;
      else if (Buffer.compare(keys.gte, lt) < 0 && Buffer.compare(keys.lte, gte) >= 0) overlappingBytes += bytes;
    }
    return (
      overlappingBytes +
      Math.min(unknownRangeBytes, 2 * (await this.bytesOf(samples)) + safetyMarginBytes) +
      safetyMarginBytes
    );
  }

  private async saveSamples(): Promise<void> {
    const { engine } = this.deps;
    const samples = this.samplesToSave;
    this.savedDeletionCount = totalDeletions(samples);
    const batch = engine.batch();
    batch.put(samplesRecordKey, encodeSamples(samples));
    await writeBatch(batch, true);
  }
}

/**
 * Drops keys that were sampled more than once. A key that is repeatedly written and deleted leaves one tombstone, not
 * many.
 */
const withoutRepeatedKeys = (samples: readonly DeletionSample[]): readonly DeletionSample[] =>
  samples.filter(({ key }, i) => samples[i - 1]?.key.equals(key) !== true && samples[i + 1]?.key.equals(key) !== true);

/** Divides sorted samples into groups of at least `minDeletionsToCompact` deletions. The remainder joins the last group. */
function groupsOf(samples: readonly DeletionSample[]): readonly (readonly DeletionSample[])[] {
  const groups: DeletionSample[][] = [];
  let group: DeletionSample[] = [];
  let count = 0;
  for (const sample of samples) {
    group.push(sample);
    count += sample.count;
    if (count < minDeletionsToCompact) continue;
    groups.push(group);
    group = [];
    count = 0;
  }
  append(groups.at(-1) ?? [], group);
  return groups;
}

/** The format is `version:u8 (count:u32 length:u8 key)*`. */
function encodeSamples(samples: readonly DeletionSample[]): Buffer {
  const chunks: Buffer[] = [Buffer.from([recordVersion])];
  for (const { key, count } of samples) {
    const header = Buffer.alloc(5);
    header.writeUInt32BE(count);
    header[4] = key.length;
    chunks.push(header, key);
  }
  return Buffer.concat(chunks);
}

const recordVersion = 1;

/** A record of another version yields no samples, which costs only performance. */
function decodeSamples(record: Buffer): readonly DeletionSample[] {
  const samples: DeletionSample[] = [];
  if (record[0] !== recordVersion) return samples;
  for (let offset = 1; offset + 5 < record.length;) {
    const end = offset + 5 + (record[offset + 4] as number);
    samples.push({ key: Buffer.from(record.subarray(offset + 5, end)), count: record.readUInt32BE(offset) });
    offset = end;
  }
  return samples;
}
