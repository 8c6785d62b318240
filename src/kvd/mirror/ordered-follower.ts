/**
 * Replicates an ordered bucket of another cluster: writes its versions in order, with their revisions, times and markers.
 *
 * Invariants:
 * 1. Versions are written in the log entry that records them in the progress, on condition that neither the progress nor
 *    the bucket's newest revision has changed. So one of two concurrent followers gives up, and no version arrives twice.
 * 2. The progress has a token of the history that the mirror holds. Nothing from another history is written to this
 *    bucket: the follower stops, and has the bucket replaced only if an operator asks for it.
 * 3. A version that the source has removed without a marker is found by a comparison of both lists of versions. It is
 *    dropped only once the mirror has everything that the source had when it was listed. So a key that was merely written
 *    again never disappears.
 */
import { emptyBytes, isRingraftError, type Random, randomId } from '../../base/index.js';
import type { ChangePage, WatchedChange } from '../../client/api/index.js';
import {
  type BucketRules,
  KeyChange,
  Mark,
  traitsOf,
  type VersionPage,
  type WatchedSequence,
} from '../../protocol/wire/index.js';
import type { CopyStep, ReplayedVersion } from '../../router/index.js';
import {
  type LocalMirrorTarget,
  type MirrorProgress,
  MirrorSupersededError,
  noProgress,
  type OrderedProgress,
} from '../../router/mirror/index.js';
import {
  idleCheckpointMs,
  MirrorDivergedError,
  MirrorEndedError,
  type MirrorFollowerState,
  maxBytesPerWrite,
  maxChangesPerWrite,
} from './follower.js';
import type { DescribedPage, RemoteBucket } from './remote-bucket.js';

export type OrderedMirrorSource = Pick<RemoteBucket, 'read' | 'confirm' | 'close'>;

export type OrderedFollowerDeps = {
  readonly random: Random;
  readonly target: Pick<LocalMirrorTarget, 'progressOf' | 'write' | 'copyVersions'>;
  /** Starts to read the versions after `since`. Without a token, it starts with all that the source retains. */
  readonly open: (since: string | undefined) => OrderedMirrorSource;
  /** One page of the versions after a revision, without their values: at the source, and in the mirror. */
  readonly sourceOutline: (after: number) => Promise<ChangePage>;
  readonly localOutline: (after: number) => Promise<Pick<VersionPage, 'versions' | 'upTo' | 'head'>>;
  /** Sets a token back to a revision. */
  readonly rewindToken: (token: string, revision: number) => string;
  /** The error for a source that is not ordered. */
  readonly notOrderedError: () => Error;
  /** Pauses before a failed write is retried. */
  readonly backOff: () => Promise<void>;
  /** Called with the source's settings and indexes, once a page has shown that they are those of the mirror's history. */
  readonly onRules: (rules: BucketRules, isEmpty: boolean) => Promise<void>;
  /** Called after each page is written. */
  readonly onPage: (state: MirrorFollowerState) => void;
};

/** The follower has recorded that the bucket is to be replaced by an empty one (`renewal.ts`). */
export class MirrorBeingReplacedError extends MirrorSupersededError {}

type OrderedMirrorProgress = MirrorProgress & { readonly ordered: OrderedProgress };

/** A page of the source's outline, which waits for the confirmation of this number. */
type SourceOutlinePage = {
  readonly revisions: ReadonlySet<number>;
  readonly upTo: number;
  readonly isLast: boolean;
  readonly confirmation: number;
};

const initialOrderedProgress: OrderedProgress = {
  copiedUpTo: 0,
  hasSuperseded: false,
  purgeNumber: 0,
  isComparisonDue: false,
};
const changeKindByOp = { put: KeyChange.Put, del: KeyChange.Delete, expire: KeyChange.Expire } as const;

/** A leased value becomes a marker, because its lease stays at the source and the key would never expire. */
function toReplayedVersion({
  op,
  key,
  value = emptyBytes,
  revision,
  expiresAtMs,
  isLeased,
  version,
}: WatchedChange): ReplayedVersion {
  const { writtenAtMs = 0, mark = Mark.Plain } = version ?? {};
  const versionBase = { key, revision, writtenAtMs };
  if (isLeased === true)
    return { ...versionBase, kind: KeyChange.Delete, mark: Mark.Transient, value: emptyBytes, expiresAtMs: 0 };
  return { ...versionBase, kind: changeKindByOp[op], mark, value, expiresAtMs, ...traitsOf(version ?? {}) };
}

/** Divides items into those of single writes. There is always one list. */
function splitIntoBatches<Item extends { readonly key: Buffer; readonly value?: Buffer | undefined }>(
  items: readonly Item[],
): readonly Item[][] {
  const batches: Item[][] = [[]];
  let batchBytes = 0;
  for (const item of items) {
    const lastBatch = batches.at(-1) as Item[];
    const itemBytes = item.key.length + (item.value?.length ?? 0);
    const isFull =
      lastBatch.length === maxChangesPerWrite || (lastBatch.length > 0 && batchBytes + itemBytes > maxBytesPerWrite);
    if (isFull) batches.push([item]);
    else lastBatch.push(item);
    batchBytes = isFull ? itemBytes : batchBytes + itemBytes;
  }
  return batches;
}

export class OrderedFollower {
  private readonly writer: string;
  /** The signal of `run`. It also ends the retries of a write, which a node without a majority would repeat for ever. */
  private signal: AbortSignal | undefined;
  private writeCount = 0;
  private progress: OrderedMirrorProgress = { ...noProgress, isCopying: true, ordered: initialOrderedProgress };
  /** The revision of the key that has `progress`. */
  private revision = 0;
  private pendingOutline: SourceOutlinePage | undefined;
  /** The time up to which the mirror is complete once the running comparison has ended. */
  private comparisonAsOfMs = 0;
  private lastCheckpointMs = 0;
  private caughtUpMs = 0;
  private changes = 0;
  private compared = 0;

  constructor(private readonly deps: OrderedFollowerDeps) {
    this.writer = randomId(deps.random).toString('hex');
  }

  /** Runs until the signal is aborted. Rejects like `MirrorFollower.run`, and with `MirrorBeingReplacedError`. */
  async run(signal: AbortSignal): Promise<void> {
    this.signal = signal;
    const since = await this.fenceAndLoadResumeToken();
    signal.throwIfAborted();
    const source = this.deps.open(since);
    const close = (): void => source.close();
    signal.addEventListener('abort', close);
    try {
      while (!signal.aborted) await this.applyPage(await source.read(), source);
    } finally {
      signal.removeEventListener('abort', close);
      source.close();
    }
  }

  /** Fences off any other follower. Returns the token to resume from. */
  private async fenceAndLoadResumeToken(): Promise<string | undefined> {
    const { progress, revision } = await this.deps.target.progressOf(0);
    if (progress?.isEnded) throw new MirrorEndedError();
    if (progress?.isDiverged) throw new MirrorDivergedError();
    if (progress?.ordered?.isRenewing) throw new MirrorBeingReplacedError();
    this.revision = revision;
    if (progress?.ordered !== undefined) this.progress = { ...progress, ordered: progress.ordered };
    await this.write(this.progress);
    const { since, ordered } = this.progress;
    return since && this.deps.rewindToken(since, ordered.copiedUpTo);
  }

  private async applyPage(page: DescribedPage, source: OrderedMirrorSource): Promise<void> {
    const { onRules, onPage, notOrderedError } = this.deps;
    const { sequence, rules, resetReason, isReset, isLeaderUnreachable } = page;
    if (resetReason === 'diverged') await this.stopAsDiverged();
    if (sequence === undefined) {
      if (isLeaderUnreachable === true) return;
      throw notOrderedError();
    }
    // A watch of versions never expires, so the source bucket has been replaced.
    if (isReset) await this.stopAsDiverged();
    if (this.progress.isResyncAsked) await this.requestBucketReplacement();
    if (rules !== undefined) await onRules(rules, this.progress.ordered.copiedUpTo === 0);
    await this.copyPage(page, sequence);
    if (page.isCaughtUp) await this.advanceComparison(page, source);
    if (page.isCaughtUp && page.asOfMs !== undefined) await this.onCaughtUp(page.asOfMs);
    onPage({
      wholeMs: this.caughtUpMs,
      isCopying: this.progress.isCopying,
      changes: this.changes,
      compared: this.compared,
    });
  }

  private async stopAsDiverged(): Promise<never> {
    await this.write({ ...this.progress, isDiverged: true });
    throw new MirrorDivergedError();
  }

  /** Called only after a page has shown that the source is there to be copied. */
  private async requestBucketReplacement(): Promise<never> {
    await this.write({ ...this.progress, ordered: { ...this.progress.ordered, isRenewing: true } });
    throw new MirrorBeingReplacedError();
  }

  private async copyPage(page: DescribedPage, sequence: WatchedSequence): Promise<void> {
    const { upTo, history, purgeNumber, droppedUpTo, revision } = sequence;
    const { ordered, isCopying, sourceRevision = 0 } = this.progress;
    const after = ordered.copiedUpTo;
    // A long poll may end with less than a confirmation has brought meanwhile.
    if (upTo < after) return;
    const changes = page.changes.filter((change) => change.revision > after);
    const mayLackMarker = after > 0 && droppedUpTo > after && changes.length < upTo - after;
    const isPurged = purgeNumber > ordered.purgeNumber;
    const isStateUnchanged = !page.isCaughtUp || !(isCopying || ordered.hasSuperseded);
    if (upTo === after && !isPurged && isStateUnchanged && this.progress.since !== undefined) {
      this.progress = { ...this.progress, since: page.since };
      return;
    }
    const interimProgress: OrderedMirrorProgress = {
      ...this.progress,
      since: page.since,
      sourceRevision: Math.max(sourceRevision, revision),
      ordered: {
        ...ordered,
        hasSuperseded: ordered.hasSuperseded || changes.some(({ version }) => version?.isSuperseded),
        purgeNumber: Math.max(purgeNumber, ordered.purgeNumber),
        isComparisonDue: ordered.isComparisonDue || isPurged || mayLackMarker,
      },
    };
    const finalProgress: OrderedMirrorProgress = page.isCaughtUp
      ? { ...interimProgress, isCopying: false, ordered: { ...interimProgress.ordered, hasSuperseded: false } }
      : interimProgress;
    const batches = splitIntoBatches(changes);
    for (const batch of batches) {
      const isLast = batch === batches.at(-1);
      const batchProgress = isLast ? finalProgress : interimProgress;
      const copiedUpTo = isLast ? upTo : (batch.at(-1) as WatchedChange).revision;
      await this.write(
        { ...batchProgress, ordered: { ...batchProgress.ordered, copiedUpTo } },
        { versions: batch.map(toReplayedVersion), history },
      );
      this.changes += batch.length;
    }
  }

  /** Takes the next step of a comparison, between the pages of changes. Requires that the mirror has caught up. */
  private async advanceComparison({ confirms, asOfMs }: DescribedPage, source: OrderedMirrorSource): Promise<void> {
    if (this.pendingOutline !== undefined) {
      if (confirms < this.pendingOutline.confirmation) return;
      await this.dropVersionsGoneAtSource(this.pendingOutline);
      this.pendingOutline = undefined;
    }
    const { ordered } = this.progress;
    if (ordered.comparedUpTo === undefined) {
      // Beginning only with the periodic confirmation lets one comparison cover a series of purges.
      if (!ordered.isComparisonDue || asOfMs === undefined) return;
      await this.write({ ...this.progress, ordered: { ...ordered, isComparisonDue: false, comparedUpTo: 0 } });
      this.comparisonAsOfMs = asOfMs;
    }
    const { changes, sequence, isReset, isCaughtUp } = await this.deps.sourceOutline(
      this.progress.ordered.comparedUpTo as number,
    );
    // The request has no token. If it was answered from another history, the confirmation shows that.
    const confirmation = source.confirm();
    if (sequence === undefined || isReset) return;
    const revisions = new Set(changes.map(({ revision }) => revision));
    this.pendingOutline = { revisions, upTo: sequence.upTo, isLast: isCaughtUp, confirmation };
  }

  private async dropVersionsGoneAtSource({ revisions, upTo, isLast }: SourceOutlinePage): Promise<void> {
    const endRevision = Math.min(upTo, this.progress.ordered.copiedUpTo);
    for (let after = this.progress.ordered.comparedUpTo as number; after < endRevision;) {
      const localPage = await this.deps.localOutline(after);
      const unlistedVersions = localPage.versions.filter(
        ({ revision }) => revision <= endRevision && !revisions.has(revision),
      );
      for (const batch of unlistedVersions.length === 0 ? [] : splitIntoBatches(unlistedVersions)) {
        await this.write(this.progress, { trims: batch.map(({ key, revision }) => ({ key, below: revision + 1 })) });
        this.changes += batch.length;
      }
      after = localPage.upTo < localPage.head.revision ? localPage.upTo : endRevision;
    }
    await this.write({
      ...this.progress,
      ordered: { ...this.progress.ordered, comparedUpTo: isLast ? undefined : endRevision },
    });
    this.compared++;
    if (isLast) this.caughtUpMs = Math.max(this.caughtUpMs, this.comparisonAsOfMs);
  }

  private async onCaughtUp(asOfMs: number): Promise<void> {
    // Read the progress, because an idle follower seldom writes and would not notice a request to resync.
    const { revision } = await this.deps.target.progressOf(0);
    if (revision !== this.revision)
      throw new MirrorSupersededError("another process has changed the mirror's progress record");
    const { isComparisonDue, comparedUpTo } = this.progress.ordered;
    if (!isComparisonDue && comparedUpTo === undefined) this.caughtUpMs = asOfMs;
    if (asOfMs - this.lastCheckpointMs < idleCheckpointMs) return;
    this.lastCheckpointMs = asOfMs;
    await this.write(this.progress);
  }

  /** Without `copyStep`, only the progress is written, whatever the bucket's newest revision is. */
  private async write(
    nextProgress: OrderedMirrorProgress,
    copyStep?: Pick<CopyStep, 'versions' | 'history' | 'trims'>,
  ): Promise<void> {
    const { target, backOff } = this.deps;
    const progress = { ...nextProgress, writer: `${this.writer}.${++this.writeCount}` };
    const step = copyStep && {
      ...copyStep,
      after: this.progress.ordered.copiedUpTo,
      upTo: nextProgress.ordered.copiedUpTo,
      isLast: false,
    };
    const attemptWrite = async () =>
      step === undefined
        ? ((await target.write(0, this.revision, progress, [])) ?? 'superseded')
        : target.copyVersions(this.revision, progress, step);
    for (;;) {
      try {
        const outcome = await attemptWrite();
        // A forced recovery of this cluster has moved the bucket's sequence past the source's.
        if (outcome === 'outdated') return await this.stopAsDiverged();
        this.revision = outcome === 'superseded' ? await this.revisionOfOwnWriteOrThrow(progress.writer) : outcome;
        this.progress = progress;
        return;
      } catch (error) {
        if (!isRingraftError(error) || (error.happened === 'no' && !error.mayRetry)) throw error;
        await backOff();
        this.signal?.throwIfAborted();
      }
    }
  }

  /** The progress has another revision than expected. Returns that if an earlier attempt of the same write caused it. */
  private async revisionOfOwnWriteOrThrow(writer: string): Promise<number> {
    const { progress, revision } = await this.deps.target.progressOf(0);
    if (progress?.writer !== writer) throw new MirrorSupersededError('another node has taken over the mirror');
    return revision;
  }
}
