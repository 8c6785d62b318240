/**
 * Keeps deleted keys from costing those who look for others: where they are many beside few that are there, it has the engine
 * compact the range.
 *
 * Invariants:
 * 1. One compaction is under way at a time, of a bounded range, and the engine has most of the time for others.
 * 2. None begins without room on the disk for what it writes before it gives any back.
 * 3. What is known of deletions outlives the process, but for the last seconds before a crash.
 */
import { append, type Clock, systemShardId, type Timer } from '../../../base/index.js';
import type { DeletionSample, Deletions, Engine, EngineRange } from '../../engine/index.js';
import { SystemKind, systemKey } from '../records/keys.js';
import { firstKey, pages, writeBatch } from '../records/ranges.js';
import { readAllSoundly } from '../records/sound-reads.js';

const lookEveryMs = 500;
/** Fewer cost less than the rest of a request. */
const minDeletions = 512;
/** So many wait this long, and twice as many half of it. */
const patienceMs = 30_000;
/** With more keys for each deleted one it is these that take time. */
const maxKeysForDeleted = 0.25;
/** Rests so many times as long as it worked; longer where fewer were deleted, since whole files are written anew, with whatever they hold. */
const restTimes = 9;
const manyDeletions = 20_000;
const maxRestTimes = 54;
const maxRestMs = 45_000;
const restAfterFailureMs = 60_000;
const maxRangeBytes = 64 * 1024 * 1024;
const spareBytes = 32 * 1024 * 1024;

const recordKey = systemKey(systemShardId, SystemKind.Deletions);

export type CompactorParts = {
  readonly engine: Engine;
  readonly deletions: Deletions;
  readonly clock: Clock;
  /** What the disk has left. */
  readonly freeBytes: () => Promise<number>;
};

const countIn = (samples: readonly DeletionSample[]): number => samples.reduce((sum, { count }) => sum + count, 0);

/** From the first key to behind the last, of which a sample may have the beginning alone. */
const rangeOf = (samples: readonly DeletionSample[]): EngineRange => ({
  gte: (samples[0] as DeletionSample).key,
  lt: Buffer.concat([(samples.at(-1) as DeletionSample).key, Buffer.alloc(8, 0xff)]),
  keysOnly: true,
});

export class Compactor {
  private timer: Timer | undefined;
  private stopped = false;
  private running: Promise<void> = Promise.resolve();
  /** Found to be worth it, and not compacted yet. */
  private ranges: (readonly DeletionSample[])[] = [];
  private lookedMs: number;
  private restsUntilMs = 0;
  /** For how long it compacted what was found last. */
  private workedMs = 0;
  private savedCount = 0;

  constructor(private readonly parts: CompactorParts) {
    this.lookedMs = parts.clock.nowMs();
  }

  async start(): Promise<void> {
    const { engine, deletions } = this.parts;
    const [record] = await readAllSoundly(engine, [recordKey]).catch(() => []);
    if (record !== undefined) deletions.add(decodeSamples(record));
    this.savedCount = countIn(this.lasting);
    this.schedule();
  }

  /** Resolves once it does not touch the engine any more. */
  async stop(): Promise<void> {
    this.stopped = true;
    this.timer?.cancel();
    await this.running;
    // Without room for it the next start knows a little less.
    await this.saveChanged(1).catch(() => {});
  }

  private schedule(): void {
    if (this.stopped) return;
    this.timer = this.parts.clock.after(lookEveryMs, () => {
      this.running = this.look().then(
        () => this.schedule(),
        // Who reads what does not read tells of it; a compaction is never needed.
        () => {
          this.restsUntilMs = this.parts.clock.nowMs() + restAfterFailureMs;
          this.schedule();
        },
      );
    });
  }

  /** What the next start is to know: no key, deleted long ago, is kept on the disk for the sake of a few. */
  private get lasting(): readonly DeletionSample[] {
    const { deletions } = this.parts;
    const waiting = this.ranges.flat();
    return deletions.count < minDeletions ? waiting : [...waiting, ...deletions.noted];
  }

  private async saveChanged(minChange: number): Promise<void> {
    if (Math.abs(countIn(this.lasting) - this.savedCount) >= minChange) await this.save();
  }

  private async look(): Promise<void> {
    const nowMs = this.parts.clock.nowMs();
    if (nowMs >= this.restsUntilMs) {
      if (this.ranges.length === 0 && this.isDue(nowMs)) await this.findRanges();
      if (this.ranges.length > 0 && !this.stopped) await this.compactNext();
    }
    await this.saveChanged(minDeletions);
  }

  private isDue(nowMs: number): boolean {
    const { count } = this.parts.deletions;
    const waitedMs = nowMs - this.lookedMs;
    const times = Math.min(maxRestTimes, restTimes * Math.max(1, manyDeletions / count));
    return (
      count >= minDeletions &&
      count * waitedMs >= minDeletions * patienceMs &&
      waitedMs >= Math.min(maxRestMs, times * this.workedMs)
    );
  }

  /** Neighbouring samples that stand for enough are looked at together; the ranges that are to be compacted are as long as they may be. */
  private async findRanges(): Promise<void> {
    const { deletions, clock } = this.parts;
    const samples = onceDeleted(deletions.take());
    this.lookedMs = clock.nowMs();
    this.workedMs = 0;
    let open: DeletionSample[] = [];
    const close = (): void => {
      if (open.length > 0) this.ranges.push(open);
      open = [];
    };
    for (const some of groupsOf(samples)) {
      if (!(await this.isMostlyDeleted(some))) {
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
      this.restsUntilMs = beganMs + restAfterFailureMs;
      return;
    }
    const range = rangeOf(samples);
    await engine.compactRange(range.gte, range.lt);
    this.ranges.shift();
    // As the engine asks for: a batch, and the end of an iterator.
    await this.save();
    await firstKey(engine, range);
    const endedMs = clock.nowMs();
    this.workedMs += endedMs - beganMs;
    this.restsUntilMs = endedMs + Math.min(maxRestMs, restTimes * (endedMs - beganMs));
  }

  /** Files are written anew as a whole, and the old ones go afterwards. */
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
    const samples = this.lasting;
    this.savedCount = countIn(samples);
    const batch = engine.batch();
    batch.put(recordKey, encodeSamples(samples));
    await writeBatch(batch, true);
  }
}

/** A key that is met twice comes and goes: it leaves one mark, not many. */
const onceDeleted = (samples: readonly DeletionSample[]): readonly DeletionSample[] =>
  samples.filter(
    ({ key }, at) => samples[at - 1]?.key.equals(key) !== true && samples[at + 1]?.key.equals(key) !== true,
  );

/** In order; each stands for enough deletions, and what is left over at the end belongs to the last. */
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

/** `(count:u32 length:u8 key)*` */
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

/** Of another version: none, which costs time alone. */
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
