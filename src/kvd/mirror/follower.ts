/**
 * Asynchronous replication from a bucket of another cluster: writes the source's changes into the mirror.
 *
 * Invariants:
 * 1. A page's changes to a shard are written in log entries that also record the page, so the next follower knows what
 *    may already be here.
 * 2. A page is started only after the previous one is completely written. So only the newest page that any shard
 *    records can be partial.
 * 3. Each write is conditional on the previous write to the shard. If another follower wrote in between, it fails, so
 *    one of two concurrent followers gives up.
 * 4. No key goes back to an older value. The next follower tells the source how far the last one got, and receives
 *    nothing older.
 * 5. Nothing from another history of the source, or from a bucket that has replaced it, is written until an operator
 *    asks for it. The progress always has a token of the history that the mirror holds.
 */
import { bytesToMapKey, highest, isRingraftError, type Random, randomId } from '../../base/index.js';
import type { BucketRules, ResetReason } from '../../protocol/wire/index.js';
import {
  type MirroredChange,
  type MirrorProgress,
  MirrorSupersededError,
  type MirrorTarget,
} from '../../router/mirror/index.js';

export type MirroredPage = {
  readonly changes: readonly MirroredChange[];
  readonly since: string;
  readonly isCaughtUp: boolean;
  /** The source sends every key again. A key that it does not send has been deleted. */
  readonly isReset: boolean;
  /** The reason for `isReset`. */
  readonly resetReason?: ResetReason | undefined;
  /** The source's settings and indexes, as it reported them before this page was requested. */
  readonly rules?: BucketRules | undefined;
  /**
   * A wall-clock time up to which all the source's changes are in this page or an earlier one; undefined if none is
   * known.
   */
  readonly asOfMs: number | undefined;
};

export type MirrorSource = {
  /** Waits for the next changes. If there are none, it resolves with an empty page after a while. */
  next(): Promise<MirroredPage>;
  close(): void;
};

export type MirrorFollowerDeps = {
  readonly random: Random;
  readonly target: MirrorTarget;
  /** Starts to read the changes after `since`. Without a token, it starts with all existing keys. */
  readonly open: (since: string | undefined) => MirrorSource;
  /**
   * Combines two tokens into one that yields every change after `since`, but no version older than those up to `told`.
   */
  readonly combineTokens: (since: string, partlyWrittenToken: string) => string;
  /**
   * The source's highest revision according to a token. The changes do not show it, because the keys with the highest
   * revisions, such as lock keys, may have been deleted.
   */
  readonly highestRevision?: (token: string) => number;
  /** Pauses before a failed write is retried. */
  readonly backOff: () => Promise<void>;
  /**
   * Called with the source's settings and indexes, once a page has shown that the source has not diverged from the
   * mirror.
   */
  readonly onRules?: (rules: BucketRules) => Promise<void>;
  /** Called after each page is written. */
  readonly onPage: (state: MirrorFollowerState) => void;
};

export type MirrorFollowerState = {
  /** The wall-clock time up to which the mirror has all the source's changes; 0 if none is known. */
  readonly wholeMs: number;
  readonly isCopying: boolean;
  /** The number of changes written. */
  readonly changes: number;
  /** For an ordered bucket: the number of pages that were compared with the source. */
  readonly compared?: number;
};

/** A promotion has stopped the mirror. */
export class MirrorEndedError extends MirrorSupersededError {
  constructor() {
    super('a promotion has stopped the mirror; if it was interrupted, run kvctl mirror promote again');
  }
}

/** The source has another history than the mirror, which has stopped and keeps its data. */
export class MirrorDivergedError extends Error {}

/** The limits of one write. A transaction has at most 128 operations, one of which is the progress. */
export const maxChangesPerWrite = 100;
export const maxBytesPerWrite = 256 * 1024;
/**
 * The interval at which an idle follower stores its token. It must stay recent, because a source remembers deleted keys
 * for an hour.
 */
export const idleCheckpointMs = 60_000;

const emptyProgress: Partial<MirrorProgress> = {};

/**
 * Reads until the leader of every shard has accepted the token, or one has rejected it. Changes alone prove nothing,
 * since they may come from a node that lags in other shards.
 */
async function readUntilValidated(source: MirrorSource): Promise<MirroredPage> {
  for (;;) {
    const page = await source.next();
    if (page.isReset || page.isCaughtUp) return page;
  }
}

export class MirrorFollower {
  private readonly writer: string;
  /** The signal of `run`. It also ends the retries of a write, which a node without a majority would repeat for ever. */
  private signal: AbortSignal | undefined;
  private writeCount = 0;
  private revisions: number[] = [];
  private copyStartRevisionByShard: (number | undefined)[] = [];
  private isCopying = false;
  private page = 0;
  private since: string | undefined;
  private anchor: string | undefined;
  private omitsLeased = false;
  private sourceRevision = 0;
  private isDiverged = false;
  private lastCheckpointMs = 0;
  private caughtUpMs = 0;
  private changes = 0;

  constructor(private readonly deps: MirrorFollowerDeps) {
    this.writer = randomId(deps.random).toString('hex');
  }

  /**
   * Runs until the signal is aborted. Rejects with `MirrorSupersededError`, `MirrorDivergedError`, or a permanent error of the source or the
   * target.
   */
  async run(signal: AbortSignal): Promise<void> {
    this.signal = signal;
    for (let token = await this.fenceAndLoadResumeToken(); !signal.aborted; token = undefined) {
      const since = token;
      await this.withSource(since, signal, (source) => this.follow(source, since === undefined, signal));
    }
  }

  private async withSource<T>(
    since: string | undefined,
    signal: AbortSignal,
    read: (source: MirrorSource) => Promise<T>,
  ): Promise<T> {
    signal.throwIfAborted();
    const source = this.deps.open(since);
    const close = (): void => source.close();
    signal.addEventListener('abort', close);
    try {
      return await read(source);
    } finally {
      signal.removeEventListener('abort', close);
      source.close();
    }
  }

  /** Resolves when the signal is aborted, or when a new full copy is needed to remove leased keys. */
  private async follow(source: MirrorSource, isFromScratch: boolean, signal: AbortSignal): Promise<void> {
    for (let isFirstPage = isFromScratch; !signal.aborted; isFirstPage = false) {
      const page = await source.next();
      // A request without a token cannot detect that the source has diverged, so also send `anchor`, a token for the
      // data that the mirror holds. It is sent after the first page, so that the source cannot be replaced between the
      // check and the copy.
      const anchor = this.anchor;
      if (isFirstPage && anchor !== undefined)
        await this.stopIfDiverged(await this.withSource(anchor, signal, readUntilValidated));
      await this.stopIfDiverged(page);
      if (isFirstPage || page.isReset) await this.beginCopy(page);
      await this.applyPage(page);
      if (this.omitsLeased) continue;
      this.anchor = page.since;
      return;
    }
  }

  /** Whether the mirror may hold the last copy of the data, and must keep it rather than follow this page. */
  isSourceDiverged({ resetReason }: MirroredPage): boolean {
    return resetReason === 'diverged' || resetReason === 'replaced';
  }

  /**
   * What a change writes into the mirror. A leased key is deleted, because its lease stays at the source and the key
   * would never expire.
   */
  toMirroredChange(change: MirroredChange): MirroredChange {
    return change.isLeased === true ? { ...change, value: undefined } : change;
  }

  private async stopIfDiverged(page: MirroredPage): Promise<void> {
    if (!this.isSourceDiverged(page)) return;
    this.isDiverged = true;
    await this.write(0, [], undefined);
    throw new MirrorDivergedError();
  }

  /** Fences off any other follower. Returns the token to resume from, or undefined if a full copy must start. */
  private async fenceAndLoadResumeToken(): Promise<string | undefined> {
    const { target, combineTokens } = this.deps;
    const shardIndexes = Array.from({ length: target.shards }, (_, shard) => shard);
    const storedProgress = await Promise.all(shardIndexes.map((shard) => target.progressOf(shard)));
    this.revisions = storedProgress.map(({ revision }) => revision);
    this.copyStartRevisionByShard = storedProgress.map(({ progress }) => progress?.floor);
    const progressRecords = storedProgress.flatMap(({ progress }) => progress ?? []);
    if (progressRecords.some(({ isEnded }) => isEnded)) throw new MirrorEndedError();
    if (progressRecords.some(({ isDiverged }) => isDiverged)) throw new MirrorDivergedError();
    const newestProgress = progressRecords.reduce<MirrorProgress | undefined>(
      (newestSoFar, record) => (newestSoFar && newestSoFar.page >= record.page ? newestSoFar : record),
      undefined,
    );
    const isResync = progressRecords.some(({ isResyncAsked }) => isResyncAsked);
    const resumePoint = isResync ? emptyProgress : (newestProgress ?? emptyProgress);
    const { since, told: partlyWrittenToken } = resumePoint;
    this.page = (newestProgress?.page ?? 0) + (isResync ? 1 : 0);
    this.since = since;
    this.anchor = since === undefined ? (resumePoint.anchor ?? partlyWrittenToken) : undefined;
    this.omitsLeased = newestProgress?.omitsLeased === true;
    this.isCopying = since === undefined || progressRecords.some(({ isCopying }) => isCopying);
    this.sourceRevision = highest(
      progressRecords.map(({ sourceRevision = 0 }) => sourceRevision),
      0,
    );
    if (since !== undefined) this.trackSourceRevision(since);
    await Promise.all(shardIndexes.map((shard) => this.write(shard, [], partlyWrittenToken)));
    // A shard that was split off has the floor of the other half, which may have been taken after the split. Nothing was
    // copied into this half since then, and all that will be gets a revision above the current one.
    this.copyStartRevisionByShard = this.copyStartRevisionByShard.map(
      (floor, shard) => floor && Math.min(floor, this.revisions[shard] as number),
    );
    return since === undefined || partlyWrittenToken === undefined ? since : combineTokens(since, partlyWrittenToken);
  }

  /**
   * Starts a full copy. Unless its first page is completely written, the next follower starts the copy again, because
   * any key that a copy misses is deleted at its end.
   */
  private async beginCopy(firstPage: MirroredPage): Promise<void> {
    this.isCopying = true;
    this.since = undefined;
    this.anchor = firstPage.since;
    this.omitsLeased = true;
    this.page++;
    const beginShardCopy = async (_: unknown, shard: number): Promise<void> => {
      await this.write(shard, [], undefined);
      this.copyStartRevisionByShard[shard] = this.revisions[shard];
      await this.write(shard, [], undefined);
    };
    await Promise.all(this.copyStartRevisionByShard.map(beginShardCopy));
  }

  private async applyPage(page: MirroredPage): Promise<void> {
    const { onPage, onRules } = this.deps;
    if (page.rules !== undefined) await onRules?.(page.rules);
    this.trackSourceRevision(page.since);
    // A transaction can write a key only once, so keep only its newest change.
    const newestByKey = new Map(
      page.changes.map((change) => [bytesToMapKey(change.key), this.toMirroredChange(change)]),
    );
    const changesByShard = this.groupByShard(newestByKey.values());
    if (changesByShard.size > 0) this.page++;
    await Promise.all([...changesByShard].map(([shard, changes]) => this.writeInBatches(shard, changes, page.since)));
    this.since = page.since;
    this.anchor = undefined;
    this.changes += newestByKey.size;
    if (page.isCaughtUp && this.isCopying) await this.deleteStaleKeysAndEndCopy();
    if (page.isCaughtUp && page.asOfMs !== undefined) await this.onCaughtUp(page.asOfMs, changesByShard.size > 0);
    onPage({ wholeMs: this.caughtUpMs, isCopying: this.isCopying, changes: this.changes });
  }

  private trackSourceRevision(token: string): void {
    this.sourceRevision = Math.max(this.sourceRevision, this.deps.highestRevision?.(token) ?? 0);
  }

  private groupByShard(changes: Iterable<MirroredChange>): ReadonlyMap<number, readonly MirroredChange[]> {
    return Map.groupBy(changes, ({ key }) => this.deps.target.shardOf(key));
  }

  private async onCaughtUp(asOfMs: number, isCheckpointed: boolean): Promise<void> {
    // Read the progress, because an idle follower seldom writes and would not notice a request to resync.
    const { revision } = await this.deps.target.progressOf(0);
    if (revision !== this.revisions[0])
      throw new MirrorSupersededError("another process has changed the mirror's progress record");
    this.caughtUpMs = asOfMs;
    if (!isCheckpointed && asOfMs - this.lastCheckpointMs < idleCheckpointMs) return;
    this.lastCheckpointMs = asOfMs;
    if (isCheckpointed) return;
    this.page++;
    await this.write(0, [], undefined);
  }

  /** Deletes the keys from before the copy that the source did not send again. */
  private async deleteStaleKeysAndEndCopy(): Promise<void> {
    const { target } = this.deps;
    for await (const keys of target.keys()) {
      const staleKeys = keys.filter(
        ({ key, revision }) => revision <= (this.copyStartRevisionByShard[target.shardOf(key)] as number),
      );
      const deletionsByShard = this.groupByShard(
        staleKeys.map(({ key }) => ({ key, value: undefined, expiresAtMs: 0 })),
      );
      await Promise.all(
        [...deletionsByShard].map(([shard, changes]) => this.writeInBatches(shard, changes, undefined)),
      );
    }
    this.isCopying = false;
    this.page++;
    await Promise.all(this.revisions.map((_, shard) => this.write(shard, [], undefined)));
  }

  /** Writes the changes in their order, in as many transactions as needed. */
  private async writeInBatches(
    shard: number,
    changes: readonly MirroredChange[],
    partlyWrittenToken: string | undefined,
  ): Promise<void> {
    let batch: MirroredChange[] = [];
    let batchBytes = 0;
    for (const change of changes) {
      const changeBytes = change.key.length + (change.value?.length ?? 0);
      if (batch.length === maxChangesPerWrite || (batch.length > 0 && batchBytes + changeBytes > maxBytesPerWrite)) {
        await this.write(shard, batch, partlyWrittenToken);
        batch = [];
        batchBytes = 0;
      }
      batch.push(change);
      batchBytes += changeBytes;
    }
    await this.write(shard, batch, partlyWrittenToken);
  }

  private async write(shard: number, changes: readonly MirroredChange[], told: string | undefined): Promise<void> {
    const { target, backOff } = this.deps;
    const { page, since, anchor, isCopying, omitsLeased, sourceRevision } = this;
    const writer = `${this.writer}.${++this.writeCount}`;
    const progress: MirrorProgress = {
      writer,
      page,
      since,
      told,
      anchor,
      isCopying,
      floor: this.copyStartRevisionByShard[shard],
      omitsLeased,
      sourceRevision,
      ...(this.isDiverged && { isDiverged: true }),
    };
    const expectedRevision = this.revisions[shard] as number;
    for (;;) {
      try {
        const revision = await target.write(shard, expectedRevision, progress, changes);
        if (revision === undefined) await this.adoptOwnWriteOrThrow(shard, writer);
        else this.revisions[shard] = revision;
        return;
      } catch (error) {
        if (!isRingraftError(error) || (error.happened === 'no' && !error.mayRetry)) throw error;
        await backOff();
        this.signal?.throwIfAborted();
      }
    }
  }

  /**
   * The progress has another revision than expected. Checks whether an earlier attempt of the same write caused that.
   */
  private async adoptOwnWriteOrThrow(shard: number, writer: string): Promise<void> {
    const { progress, revision } = await this.deps.target.progressOf(shard);
    if (progress?.writer !== writer)
      throw new MirrorSupersededError(`another node has taken over shard ${shard} of the mirror`);
    this.revisions[shard] = revision;
  }
}
