/**
 * Schedules the garbage collection of value files. A put does not read the value that it replaces, so garbage is not
 * counted when it is created. Instead, a survey looks up the sampled values of each file to estimate its live bytes.
 *
 * Invariants:
 * 1. Only one survey or collection runs at a time.
 * 2. No work is done and no timer runs while nothing changes.
 */
import { BackgroundPacer, fileErrorAdvice, isDiskFullError, messageOf, type Timer } from '../../base/index.js';
import { keyPrefixOf, type ValueFileInfo, type ValueFileTable } from './file-table.js';
import { decodeFileRecord, fileRecordKey, type ValueSample, valueFileName } from './format.js';
import type { MoverDeps, ValueMover } from './mover.js';
import { getManyFromTree, livePointers } from './tree-reads.js';

/**
 * The space amplification (file bytes per live byte) at which collection starts. It is below the promised 1.5, because
 * collection takes time and estimates are inexact.
 */
const gcStartSpaceRatio = 1.4;
/**
 * The space amplification at which collection starts while the disk is nearly full. It is expensive: freeing one byte
 * writes up to ten.
 */
const lowDiskGcSpaceRatio = 1.1;
/**
 * The space amplification at which collection starts while writes are refused for lack of space. Only collection gets
 * the node going again, so nearly any garbage is worth the work.
 */
const fullDiskGcSpaceRatio = 1.02;
/** Above this ratio, collection runs without pauses, and writers of large values wait for it. */
const throttleSpaceRatio = 1.43;
/** A survey is due once this share of the total file size has been written since the last one. */
const maxUnsurveyedShare = 0.1;
/**
 * While little is written, the pause between surveys of the files' live bytes is this multiple of the last survey's
 * duration.
 */
const surveyPauseFactor = 20;
/**
 * Replaces `surveyPauseFactor` while the disk is full or nearly full. Deletes free no space before the next survey, and
 * a single stall can make a survey, and so the pause after it, long.
 */
const tightSurveyPauseFactor = 1;
/**
 * The files that a survey examines concurrently. Each lookup takes one of the pool's four threads, which reads and the
 * log need too.
 */
const surveyConcurrency = 2;
/** A paced writer waits for a file to be removed only if the file has at most this many values. */
const maxValuesWaitedFor = 4096;
const backoffAfterFailureMs = 60_000;
const backoffWithoutSpaceMs = 1000;

/** A writer that waits until `uncollectedBytes` is at most `maxBytes`. */
type ThrottledWriter = { readonly maxBytes: number; readonly resume: () => void };

export class ValueFileReclaimer {
  private readonly fileTable: ValueFileTable;
  private state: 'new' | 'started' | 'stopped' = 'new';
  private timer: Timer | undefined;
  private runPromise: Promise<void> | undefined;
  /** Whether anything has changed since the last survey began. */
  private hasChanged = true;
  /**
   * The total live bytes at the last survey. Later writes are not added, since they may have replaced as much. Before
   * the first survey nothing counts as garbage.
   */
  private liveBytes = Number.POSITIVE_INFINITY;
  private surveyDueAtBytes = 0;
  private surveyEndedMs = Number.NEGATIVE_INFINITY;
  private surveyDurationMs = 0;
  /** `appendedBytes` at the last survey. */
  private appendedBytesAtSurvey = 0;
  /** Whether values were appended between the last two surveys. */
  private wasAppending = false;
  private readonly throttledWriters: ThrottledWriter[] = [];

  constructor(
    private readonly deps: MoverDeps,
    private readonly mover: ValueMover,
  ) {
    this.fileTable = deps.fileTable;
  }

  start(): void {
    if (this.state === 'new') this.state = 'started';
    this.markChanged();
  }

  async stop(): Promise<void> {
    this.state = 'stopped';
    this.timer?.cancel();
    await this.runPromise;
  }

  /** Whether the files are above the space amplification at which collection starts. */
  get hasTooMuchGarbage(): boolean {
    return this.exceedsSpaceRatio(this.allowedSpaceRatio);
  }

  /** Called after a batch was written that may have replaced or deleted values in files. */
  markChanged(): void {
    this.hasChanged = true;
    this.schedule();
  }

  /**
   * Backpressure, without which writers outrun the reclaimer. A writer that added `bytes` to the files resumes at once,
   * unless the files are above `throttleSpaceRatio`. Then it waits only until twice `bytes` has been freed, so a mass
   * deletion does not stall it until all garbage is gone.
   */
  throttleWriter(bytes: number, resume: () => void): void {
    if (this.runPromise === undefined || !this.exceedsSpaceRatio(throttleSpaceRatio)) resume();
    else this.throttledWriters.push({ maxBytes: this.uncollectedBytes - 2 * bytes, resume });
  }

  /**
   * The total file size, less the part of a file of many values that the mover has passed. Emptying such a file takes many seconds,
   * which is too long for a writer to wait.
   */
  private get uncollectedBytes(): number {
    const { bytes, values } = this.mover.progress;
    return this.fileTable.bytes - (values > maxValuesWaitedFor ? bytes : 0);
  }

  private resumeWriters(): void {
    const isBehind = this.runPromise !== undefined && this.exceedsSpaceRatio(throttleSpaceRatio);
    for (const writer of this.throttledWriters.splice(0)) {
      if (isBehind && this.uncollectedBytes > writer.maxBytes) this.throttledWriters.push(writer);
      else writer.resume();
    }
  }

  /** The bytes appended by user writes, without moved values. */
  private get userWrittenBytes(): number {
    return this.fileTable.appendedBytes - this.mover.movedBytes;
  }

  private get surveyDueMs(): number {
    const { limits, isLowOnSpace } = this.deps;
    const pauseFactor = isLowOnSpace() ? tightSurveyPauseFactor : surveyPauseFactor;
    return this.surveyEndedMs + Math.max(limits.minSurveyPauseMs, pauseFactor * this.surveyDurationMs);
  }

  private get isSurveyDue(): boolean {
    const isPauseOver = this.deps.clock.nowMs() >= this.surveyDueMs;
    return this.hasChanged && (isPauseOver || this.userWrittenBytes >= this.surveyDueAtBytes);
  }

  private schedule(): void {
    const { clock, limits } = this.deps;
    if (this.state !== 'started' || this.runPromise !== undefined || !this.hasChanged) return;
    if (this.fileTable.files.size === 0 || this.deps.writeQueue.failure !== undefined) return;
    if (!this.isSurveyDue && !(this.exceedsSpaceRatio(gcStartSpaceRatio) && this.bestFileToCollect() !== undefined)) {
      // The delay is capped, because free space may become low meanwhile.
      this.timer ??= clock.after(Math.min(this.surveyDueMs - clock.nowMs(), limits.minSurveyPauseMs), () => {
        this.timer = undefined;
        this.schedule();
      });
      return;
    }
    this.timer?.cancel();
    this.timer = undefined;
    this.runPromise = this.collectGarbage().finally(() => {
      this.runPromise = undefined;
      this.resumeWriters();
      this.schedule();
    });
  }

  private async collectGarbage(): Promise<void> {
    const { clock, logger, writeQueue } = this.deps;
    const pacer = new BackgroundPacer(clock);
    const pause = async (): Promise<void> => {
      this.resumeWriters();
      if (!this.exceedsSpaceRatio(throttleSpaceRatio)) await pacer.pace();
      if (this.state === 'stopped') throw new Error('stopped');
    };
    while (this.state === 'started' && writeQueue.failure === undefined) {
      if (this.isSurveyDue) await this.surveyLiveBytes();
      this.resumeWriters();
      const file = this.bestFileToCollect();
      if (file === undefined || this.state !== 'started') break;
      await this.mover.garbageCollectFile(file, pause).catch((error: unknown) => {
        if (this.state === 'stopped') return;
        file.backoffUntilMs = clock.nowMs() + (isDiskFullError(error) ? backoffWithoutSpaceMs : backoffAfterFailureMs);
        const fields = { file: valueFileName(file.number), error: messageOf(error) };
        logger.warn(
          fields,
          `could not reclaim the space of a value file; will retry. If this recurs, ${fileErrorAdvice(error, 'check the disk and its free space')}`,
        );
      });
      // No survey covers the moved values yet.
      this.hasChanged = true;
    }
    // Files that are backing off must be retried even if nothing changes.
    const nowMs = clock.nowMs();
    if ([...this.fileTable.files.values()].some(({ backoffUntilMs }) => backoffUntilMs > nowMs)) this.hasChanged = true;
    if (!this.hasChanged) this.mover.releaseBuffer();
  }

  private exceedsSpaceRatio(ratio: number): boolean {
    const { limits, isLowOnSpace } = this.deps;
    return this.fileTable.bytes > Math.max(ratio * this.liveBytes, isLowOnSpace() ? 0 : limits.minTotalBytesForGc);
  }

  private get allowedSpaceRatio(): number {
    const { isFull, isLowOnSpace } = this.deps;
    if (isFull?.() === true) return fullDiskGcSpaceRatio;
    return isLowOnSpace() ? lowDiskGcSpaceRatio : gcStartSpaceRatio;
  }

  /**
   * The file with the lowest live share, or undefined if none is worth collecting. A file without live values always
   * is. If it is open for appending, it waits for a survey that finds the appends ended, so that overwrites of one key
   * do not replace the file at every survey.
   */
  private bestFileToCollect(): ValueFileInfo | undefined {
    const { clock, userAppender, gcAppender, hasSpaceFor } = this.deps;
    const nowMs = clock.nowMs();
    const ratio = this.allowedSpaceRatio;
    const isOverRatio = this.exceedsSpaceRatio(ratio);
    const liveShare = ({ liveBytes, bytes }: ValueFileInfo): number => (bytes === 0 ? 0 : liveBytes / bytes);
    let bestFile: ValueFileInfo | undefined;
    for (const file of this.fileTable.files.values()) {
      const isWorthCollecting = isOverRatio ? liveShare(file) * ratio < 1 : file.liveBytes === 0;
      if (!isWorthCollecting || file.backoffUntilMs > nowMs) continue;
      // An open file that is empty is receiving its first chunk.
      const isAppendedTo = file.bytes === 0 || (!isOverRatio && this.wasAppending);
      const isInUse = isAppendedTo && (userAppender.isWriting(file) || gcAppender.isWriting(file));
      // A file that is in use, or whose live values do not fit on the disk, is considered again later.
      if (isInUse || (file.liveBytes > 0 && !hasSpaceFor(file.liveBytes))) this.hasChanged = true;
      else if (bestFile === undefined || liveShare(file) < liveShare(bestFile)) bestFile = file;
    }
    return bestFile;
  }

  private async surveyLiveBytes(): Promise<void> {
    const { clock, limits } = this.deps;
    const { fileTable } = this;
    const startedMs = clock.nowMs();
    this.hasChanged = false;
    this.wasAppending = fileTable.appendedBytes > this.appendedBytesAtSurvey;
    this.appendedBytesAtSurvey = fileTable.appendedBytes;
    const { userWrittenBytes } = this;
    const files = [...fileTable.files.values()];
    for (let i = 0; i < files.length && this.state === 'started'; i += surveyConcurrency) {
      // On a read error the old estimate stays. A user read of the damaged data will report it.
      await Promise.allSettled(files.slice(i, i + surveyConcurrency).map((file) => this.estimateLiveBytes(file)));
    }
    this.surveyEndedMs = clock.nowMs();
    this.surveyDurationMs = this.surveyEndedMs - startedMs;
    this.liveBytes = fileTable.liveBytes;
    this.surveyDueAtBytes = userWrittenBytes + Math.max(limits.minFileBytes, maxUnsurveyedShare * fileTable.bytes);
  }

  private async estimateLiveBytes(file: ValueFileInfo): Promise<void> {
    const { tree } = this.deps;
    const [record] = await getManyFromTree(tree, [fileRecordKey(file.number)]);
    const { bytes = 0, samples = [] } = decodeFileRecord(record) ?? {};
    const pointers = await livePointers(tree, file.number, samples);
    const liveSamples = samples.filter((_, i) => pointers[i] !== undefined);
    file.liveKeyPrefixes = liveSamples
      .sort((a, b) => Buffer.compare(a.key, b.key))
      .flatMap(({ key, weight }) => new Array<bigint>(weight).fill(keyPrefixOf(key)));
    // Bytes that were just appended are live, but not in the file's record yet.
    const newBytes = file.isOfThisIncarnation ? Math.max(0, file.bytes - bytes) : 0;
    file.liveBytes = Math.round((bytes * weightOf(liveSamples)) / Math.max(1, weightOf(samples))) + newBytes;
  }
}

const weightOf = (samples: readonly ValueSample[]): number => samples.reduce((sum, { weight }) => sum + weight, 0);
