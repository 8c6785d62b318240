/**
 * Decides when the space of which value file is taken back. A put does not read what it replaces, so nobody counts garbage as it is
 * made: a survey looks up the samples of each file, and so estimates what is live in it.
 *
 * Invariants: 1. One thing is done at a time. 2. Nothing is done, and no timer runs, while nothing changes.
 */
import { BackgroundWork, messageOf, type Timer } from '../../base/index.js';
import { isWantOfRoom } from '../engine/index.js';
import { type FileTable, type KnownFile, keyStartBytes } from './file-table.js';
import { decodeFileRecord, nameOfFile, recordKey, type Sample } from './format.js';
import type { Mover, MoverParts } from './mover.js';
import { livePointers, lookUp } from './tree-reads.js';

/** Of the files to what is live in them. Below the 1.5 that is promised: the work takes its time, and estimates err. */
const maxSpaceRatio = 1.4;
/** The same where the disk is nearly full. It costs: to free a byte up to ten are written. */
const tightSpaceRatio = 1.1;
/** The same while writes are refused. Nothing else gets the node going again, so nearly any garbage is worth the work. */
const fullSpaceRatio = 1.02;
/** From here on the work does not rest, and writers of large values wait for it. */
const urgentSpaceRatio = 1.43;
/** Of all files: so much may be written before a survey. */
const maxUnsurveyedShare = 0.1;
/** Otherwise it waits so many times as long as the last one took. */
const surveyRestTimes = 20;
/** The same where the disk is full, or nearly: deletes free nothing before a survey, and one stall can make a survey long. */
const tightSurveyRestTimes = 1;
/** Of a survey. Each look-up takes a thread of four, and readers and the log need theirs. */
const filesAtOnce = 2;
const restAfterFailureMs = 60_000;
const restWithoutSpaceMs = 1000;

/** A writer that waits until the files together have at most `maxBytes`. */
type PacedWriter = { readonly maxBytes: number; readonly resume: () => void };

export class Reclaimer {
  private readonly table: FileTable;
  private state: 'new' | 'started' | 'stopped' = 'new';
  private timer: Timer | undefined;
  private running: Promise<void> | undefined;
  /** Since the last survey began. */
  private hasChanged = true;
  /** As the last survey found it. What was written since may have replaced as much. Before the first one nothing counts as garbage. */
  private liveBytes = Number.POSITIVE_INFINITY;
  private surveyDueAtBytes = 0;
  private surveyEndedMs = Number.NEGATIVE_INFINITY;
  private surveyTookMs = 0;
  private readonly paced: PacedWriter[] = [];

  constructor(
    private readonly parts: MoverParts,
    private readonly mover: Mover,
  ) {
    this.table = parts.table;
  }

  start(): void {
    if (this.state === 'new') this.state = 'started';
    this.noteChange();
  }

  async stop(): Promise<void> {
    this.state = 'stopped';
    this.timer?.cancel();
    await this.running;
  }

  /** A batch is in the tree that may have replaced or deleted values in files. */
  noteChange(): void {
    this.hasChanged = true;
    this.schedule();
  }

  /**
   * Backpressure, without which writers outrun the reclaimer. A writer that added `bytes` to the files resumes at once, unless they are
   * over the bound. Then it waits until twice as much has been freed, so a mass deletion does not stall it until all garbage is gone.
   */
  pace(bytes: number, resume: () => void): void {
    if (this.running === undefined || !this.isOver(urgentSpaceRatio)) resume();
    else this.paced.push({ maxBytes: this.table.bytes - 2 * bytes, resume });
  }

  private resumeWriters(): void {
    const isBehind = this.running !== undefined && this.isOver(urgentSpaceRatio);
    for (const writer of this.paced.splice(0)) {
      if (isBehind && this.table.bytes > writer.maxBytes) this.paced.push(writer);
      else writer.resume();
    }
  }

  /** By users. */
  private get writtenBytes(): number {
    return this.table.appendedBytes - this.mover.movedBytes;
  }

  private get surveyDueMs(): number {
    const { limits, isShortOfRoom } = this.parts;
    const restTimes = isShortOfRoom() ? tightSurveyRestTimes : surveyRestTimes;
    return this.surveyEndedMs + Math.max(limits.minSurveyRestMs, restTimes * this.surveyTookMs);
  }

  private get isSurveyDue(): boolean {
    const isTime = this.parts.clock.nowMs() >= this.surveyDueMs;
    return this.hasChanged && (isTime || this.writtenBytes >= this.surveyDueAtBytes);
  }

  private schedule(): void {
    const { clock, limits } = this.parts;
    if (this.state !== 'started' || this.running !== undefined || !this.hasChanged) return;
    if (this.table.files.size === 0 || this.parts.line.failure !== undefined) return;
    if (!this.isSurveyDue && !(this.isOver(maxSpaceRatio) && this.worstFile() !== undefined)) {
      // The disk may become short of space meanwhile.
      this.timer ??= clock.after(Math.min(this.surveyDueMs - clock.nowMs(), limits.minSurveyRestMs), () => {
        this.timer = undefined;
        this.schedule();
      });
      return;
    }
    this.timer?.cancel();
    this.timer = undefined;
    this.running = this.work().finally(() => {
      this.running = undefined;
      this.resumeWriters();
      this.schedule();
    });
  }

  private async work(): Promise<void> {
    const { clock, logger, line } = this.parts;
    const work = new BackgroundWork(clock);
    const rest = async (): Promise<void> => {
      if (!this.isOver(urgentSpaceRatio)) await work.rest();
      if (this.state === 'stopped') throw new Error('stopped');
    };
    while (this.state === 'started' && line.failure === undefined) {
      if (this.isSurveyDue) await this.survey();
      this.resumeWriters();
      const file = this.worstFile();
      if (file === undefined || this.state !== 'started') break;
      await this.mover.empty(file, rest).catch((error: unknown) => {
        if (this.state === 'stopped') return;
        file.restsUntilMs = clock.nowMs() + (isWantOfRoom(error) ? restWithoutSpaceMs : restAfterFailureMs);
        const fields = { file: nameOfFile(file.number), error: messageOf(error) };
        logger.warn(fields, 'the space of a value file is not taken back for now');
      });
      // What has moved is in no survey yet.
      this.hasChanged = true;
    }
    // Those that rest are tried again, also where nothing changes.
    const nowMs = clock.nowMs();
    if ([...this.table.files.values()].some(({ restsUntilMs }) => restsUntilMs > nowMs)) this.hasChanged = true;
    if (!this.hasChanged) this.mover.pause();
  }

  private isOver(ratio: number): boolean {
    const { limits, isShortOfRoom } = this.parts;
    return this.table.bytes > Math.max(ratio * this.liveBytes, isShortOfRoom() ? 0 : limits.slackBytes);
  }

  private get allowedRatio(): number {
    const { isFull, isShortOfRoom } = this.parts;
    if (isFull?.() === true) return fullSpaceRatio;
    return isShortOfRoom() ? tightSpaceRatio : maxSpaceRatio;
  }

  /** undefined: none is worth the work. A file where nothing is live always is, unless it is still written. */
  private worstFile(): KnownFile | undefined {
    const { clock, fresh, lasting, hasRoomFor } = this.parts;
    const nowMs = clock.nowMs();
    const ratio = this.allowedRatio;
    const isOver = this.isOver(ratio);
    const liveShare = ({ liveBytes, bytes }: KnownFile): number => (bytes === 0 ? 0 : liveBytes / bytes);
    let worst: KnownFile | undefined;
    for (const file of this.table.files.values()) {
      const isWorthIt = isOver
        ? liveShare(file) * ratio < 1
        : file.liveBytes === 0 && !fresh.isWriting(file) && !lasting.isWriting(file);
      if (!isWorthIt || file.restsUntilMs > nowMs) continue;
      // One that does not fit is looked at again later.
      if (file.liveBytes > 0 && !hasRoomFor(file.liveBytes)) this.hasChanged = true;
      else if (worst === undefined || liveShare(file) < liveShare(worst)) worst = file;
    }
    return worst;
  }

  private async survey(): Promise<void> {
    const { clock, limits } = this.parts;
    const { table } = this;
    const beganMs = clock.nowMs();
    this.hasChanged = false;
    const { writtenBytes } = this;
    const files = [...table.files.values()];
    for (let at = 0; at < files.length && this.state === 'started'; at += filesAtOnce) {
      // Who reads what does not read tells of it. The estimate stays as it was.
      await Promise.allSettled(files.slice(at, at + filesAtOnce).map((file) => this.estimate(file)));
    }
    this.surveyEndedMs = clock.nowMs();
    this.surveyTookMs = this.surveyEndedMs - beganMs;
    this.liveBytes = table.liveBytes;
    this.surveyDueAtBytes = writtenBytes + Math.max(limits.minFileBytes, maxUnsurveyedShare * table.bytes);
  }

  private async estimate(file: KnownFile): Promise<void> {
    const { tree } = this.parts;
    const [record] = await lookUp(tree, [recordKey(file.number)]);
    const { bytes = 0, samples = [] } = decodeFileRecord(record) ?? {};
    const pointers = await livePointers(tree, file.number, samples);
    const live = samples.filter((_, at) => pointers[at] !== undefined);
    const starts = Buffer.alloc(weightOf(live) * keyStartBytes);
    let at = 0;
    for (const { key, weight } of live) {
      for (let left = weight; left > 0; left--, at += keyStartBytes) key.copy(starts, at, 0, keyStartBytes);
    }
    file.liveKeyStarts = starts;
    // What was written to it a moment ago is live, and not in its record yet.
    const newBytes = file.isOfThisLife ? Math.max(0, file.bytes - bytes) : 0;
    file.liveBytes = Math.round((bytes * weightOf(live)) / Math.max(1, weightOf(samples))) + newBytes;
  }
}

const weightOf = (samples: readonly Sample[]): number => samples.reduce((sum, { weight }) => sum + weight, 0);
