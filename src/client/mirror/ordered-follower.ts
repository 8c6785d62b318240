/**
 * Replicates an ordered bucket of another cluster: writes its versions in order, with their revisions, times and markers.
 *
 * Invariants:
 * 1. Versions are written in the log entry that records them in the progress, on condition that neither the progress nor
 *    the bucket's newest revision has changed. So one of two concurrent followers gives up, and no version arrives twice.
 * 2. The progress has a token of the history that the mirror holds. Nothing from another history is written to this
 *    bucket: the follower stops, or has the bucket replaced.
 * 3. A version that the source has removed without a marker is found by a comparison of both lists of versions. It is
 *    dropped only once the mirror has everything that the source had when it was listed. So a key that was merely written
 *    again never disappears.
 */
import { emptyBytes, isRingraftError, type Random, randomId } from '../../base/index.js';
import {
  type BucketRules,
  KeyChange,
  Mark,
  traitsOf,
  type VersionPage,
  type WatchedSequence,
} from '../../protocol/wire/index.js';
import type { ChangePage, WatchedChange } from '../api/index.js';
import type { CopyStep, ReplayedVersion } from '../routing/index.js';
import type { ClusterTarget } from './cluster-target.js';
import {
  Diverged,
  Ended,
  type FollowerState,
  idleCheckpointMs,
  maxBytesPerWrite,
  maxChangesPerWrite,
  Superseded,
} from './follower.js';
import { noProgress, type OrderedProgress, type Progress } from './progress.js';
import type { DescribedPage, RemoteBucket } from './remote-bucket.js';

export type OrderedSource = Pick<RemoteBucket, 'read' | 'confirm' | 'close'>;

export type OrderedFollowerParts = {
  readonly random: Random;
  readonly target: Pick<ClusterTarget, 'progressOf' | 'write' | 'copy'>;
  /** Starts to read the versions after `since`. Without a token, it starts with all that the source retains. */
  readonly open: (since: string | undefined) => OrderedSource;
  /** One page of the versions after a revision, without their values: at the source, and in the mirror. */
  readonly sourceOutline: (after: number) => Promise<ChangePage>;
  readonly ownOutline: (after: number) => Promise<Pick<VersionPage, 'versions' | 'upTo' | 'head'>>;
  /** Sets a token back to a revision. */
  readonly rewound: (token: string, revision: number) => string;
  /** The error for a source that is not ordered. */
  readonly notOrdered: () => Error;
  /** Pauses before a failed write is retried. */
  readonly rest: () => Promise<void>;
  /** Called with the source's settings and indexes, once a page has shown that they are those of the mirror's history. */
  readonly onRules: (rules: BucketRules, isEmpty: boolean) => Promise<void>;
  /** Called after each page is written. */
  readonly onPage: (state: FollowerState) => void;
};

/** The follower has recorded that the bucket is to be replaced by an empty one (`renewal.ts`). */
export class Renewing extends Superseded {}

type Held = Progress & { readonly ordered: OrderedProgress };

/** A page of the source's outline, which waits for the confirmation of this number. */
type Listed = {
  readonly revisions: ReadonlySet<number>;
  readonly upTo: number;
  readonly isLast: boolean;
  readonly confirmation: number;
};

const nothingCopied: OrderedProgress = { copiedUpTo: 0, hasSuperseded: false, purgeNumber: 0, isComparisonDue: false };
const kinds = { put: KeyChange.Put, del: KeyChange.Delete, expire: KeyChange.Expire } as const;

/** A leased value becomes a marker, because its lease stays at the source and the key would never expire. */
function versionOf({
  op,
  key,
  value = emptyBytes,
  revision,
  expiresAtMs,
  isLeased,
  version,
}: WatchedChange): ReplayedVersion {
  const { writtenAtMs = 0, mark = Mark.Plain } = version ?? {};
  const written = { key, revision, writtenAtMs };
  if (isLeased === true)
    return { ...written, kind: KeyChange.Delete, mark: Mark.Transient, value: emptyBytes, expiresAtMs: 0 };
  return { ...written, kind: kinds[op], mark, value, expiresAtMs, ...traitsOf(version ?? {}) };
}

/** Divides items into those of single writes. There is always one list. */
function portionsOf<Item extends { readonly key: Buffer; readonly value?: Buffer | undefined }>(
  items: readonly Item[],
): readonly Item[][] {
  const portions: Item[][] = [[]];
  let bytes = 0;
  for (const item of items) {
    const last = portions.at(-1) as Item[];
    const more = item.key.length + (item.value?.length ?? 0);
    const isFull = last.length === maxChangesPerWrite || (last.length > 0 && bytes + more > maxBytesPerWrite);
    if (isFull) portions.push([item]);
    else last.push(item);
    bytes = isFull ? more : bytes + more;
  }
  return portions;
}

export class OrderedFollower {
  private readonly writer: string;
  /** The signal of `run`. It also ends the retries of a write, which a node without a majority would repeat for ever. */
  private signal: AbortSignal | undefined;
  private writes = 0;
  private held: Held = { ...noProgress, isCopying: true, ordered: nothingCopied };
  /** The revision of the key that has `held`. */
  private revision = 0;
  private listed: Listed | undefined;
  /** The time up to which the mirror is complete once the running comparison has ended. */
  private comparedMs = 0;
  private notedMs = 0;
  private wholeMs = 0;
  private changes = 0;
  private compared = 0;

  constructor(private readonly parts: OrderedFollowerParts) {
    this.writer = randomId(parts.random).toString('hex');
  }

  /** Runs until the signal is aborted. Rejects like `Follower.run`, and with `Renewing`. */
  async run(signal: AbortSignal): Promise<void> {
    this.signal = signal;
    const since = await this.takeOver();
    signal.throwIfAborted();
    const source = this.parts.open(since);
    const close = (): void => source.close();
    signal.addEventListener('abort', close);
    try {
      while (!signal.aborted) await this.take(await source.read(), source);
    } finally {
      signal.removeEventListener('abort', close);
      source.close();
    }
  }

  /** Fences off any other follower. Returns the token to resume from. */
  private async takeOver(): Promise<string | undefined> {
    const { progress, revision } = await this.parts.target.progressOf(0);
    if (progress?.isEnded) throw new Ended();
    if (progress?.isDiverged) throw new Diverged();
    if (progress?.ordered?.isRenewing) throw new Renewing();
    this.revision = revision;
    if (progress?.ordered !== undefined) this.held = { ...progress, ordered: progress.ordered };
    await this.write(this.held);
    const { since, ordered } = this.held;
    return since && this.parts.rewound(since, ordered.copiedUpTo);
  }

  private async take(page: DescribedPage, source: OrderedSource): Promise<void> {
    const { onRules, onPage, notOrdered } = this.parts;
    const { sequence, rules, resetReason, isReset, lacksLeader } = page;
    if (resetReason === 'diverged') {
      await this.write({ ...this.held, isDiverged: true });
      throw new Diverged();
    }
    if (sequence === undefined) {
      if (lacksLeader === true) return;
      throw notOrdered();
    }
    if (isReset || this.held.isResyncAsked) await this.renew();
    if (rules !== undefined) await onRules(rules, this.held.ordered.copiedUpTo === 0);
    await this.copy(page, sequence);
    if (page.isCaughtUp) await this.compare(page, source);
    if (page.isCaughtUp && page.asOfMs !== undefined) await this.noteCaughtUp(page.asOfMs);
    onPage({ wholeMs: this.wholeMs, isCopying: this.held.isCopying, changes: this.changes, compared: this.compared });
  }

  /** Called only after a page has shown that the source is there to be copied. */
  private async renew(): Promise<never> {
    await this.write({ ...this.held, ordered: { ...this.held.ordered, isRenewing: true } });
    throw new Renewing();
  }

  private async copy(page: DescribedPage, sequence: WatchedSequence): Promise<void> {
    const { upTo, history, purgeNumber, droppedUpTo, revision } = sequence;
    const { ordered, isCopying, sourceRevision = 0 } = this.held;
    const after = ordered.copiedUpTo;
    // A long poll may end with less than a confirmation has brought meanwhile.
    if (upTo < after) return;
    const changes = page.changes.filter((change) => change.revision > after);
    const mayLackMarker = after > 0 && droppedUpTo > after && changes.length < upTo - after;
    const isPurged = purgeNumber > ordered.purgeNumber;
    const isSettled = !page.isCaughtUp || !(isCopying || ordered.hasSuperseded);
    if (upTo === after && !isPurged && isSettled && this.held.since !== undefined) {
      this.held = { ...this.held, since: page.since };
      return;
    }
    const during: Held = {
      ...this.held,
      since: page.since,
      sourceRevision: Math.max(sourceRevision, revision),
      ordered: {
        ...ordered,
        hasSuperseded: ordered.hasSuperseded || changes.some(({ version }) => version?.isSuperseded),
        purgeNumber: Math.max(purgeNumber, ordered.purgeNumber),
        isComparisonDue: ordered.isComparisonDue || isPurged || mayLackMarker,
      },
    };
    const atEnd: Held = page.isCaughtUp
      ? { ...during, isCopying: false, ordered: { ...during.ordered, hasSuperseded: false } }
      : during;
    const portions = portionsOf(changes);
    for (const portion of portions) {
      const isLast = portion === portions.at(-1);
      const held = isLast ? atEnd : during;
      const copiedUpTo = isLast ? upTo : (portion.at(-1) as WatchedChange).revision;
      await this.write(
        { ...held, ordered: { ...held.ordered, copiedUpTo } },
        { versions: portion.map(versionOf), history },
      );
      this.changes += portion.length;
    }
  }

  /** Takes the next step of a comparison, between the pages of changes. Requires that the mirror has caught up. */
  private async compare({ confirms, asOfMs }: DescribedPage, source: OrderedSource): Promise<void> {
    if (this.listed !== undefined) {
      if (confirms < this.listed.confirmation) return;
      await this.dropUnlisted(this.listed);
      this.listed = undefined;
    }
    const { ordered } = this.held;
    if (ordered.comparedUpTo === undefined) {
      // Beginning only with the periodic confirmation lets one comparison cover a series of purges.
      if (!ordered.isComparisonDue || asOfMs === undefined) return;
      await this.write({ ...this.held, ordered: { ...ordered, isComparisonDue: false, comparedUpTo: 0 } });
      this.comparedMs = asOfMs;
    }
    const { changes, sequence, isReset, isCaughtUp } = await this.parts.sourceOutline(
      this.held.ordered.comparedUpTo as number,
    );
    // The request has no token. If it was answered from another history, the confirmation shows that.
    const confirmation = source.confirm();
    if (sequence === undefined || isReset) return;
    const revisions = new Set(changes.map(({ revision }) => revision));
    this.listed = { revisions, upTo: sequence.upTo, isLast: isCaughtUp, confirmation };
  }

  private async dropUnlisted({ revisions, upTo, isLast }: Listed): Promise<void> {
    const end = Math.min(upTo, this.held.ordered.copiedUpTo);
    for (let after = this.held.ordered.comparedUpTo as number; after < end; ) {
      const own = await this.parts.ownOutline(after);
      const unlisted = own.versions.filter(({ revision }) => revision <= end && !revisions.has(revision));
      for (const portion of unlisted.length === 0 ? [] : portionsOf(unlisted)) {
        await this.write(this.held, { trims: portion.map(({ key, revision }) => ({ key, below: revision + 1 })) });
        this.changes += portion.length;
      }
      after = own.upTo < own.head.revision ? own.upTo : end;
    }
    await this.write({ ...this.held, ordered: { ...this.held.ordered, comparedUpTo: isLast ? undefined : end } });
    this.compared++;
    if (isLast) this.wholeMs = Math.max(this.wholeMs, this.comparedMs);
  }

  private async noteCaughtUp(asOfMs: number): Promise<void> {
    // Read the progress, because an idle follower seldom writes and would not notice a request to resync.
    const { revision } = await this.parts.target.progressOf(0);
    if (revision !== this.revision) throw new Superseded("another process has changed the mirror's progress record");
    const { isComparisonDue, comparedUpTo } = this.held.ordered;
    if (!isComparisonDue && comparedUpTo === undefined) this.wholeMs = asOfMs;
    if (asOfMs - this.notedMs < idleCheckpointMs) return;
    this.notedMs = asOfMs;
    await this.write(this.held);
  }

  /** Without `copied`, only the progress is written, whatever the bucket's newest revision is. */
  private async write(held: Held, copied?: Pick<CopyStep, 'versions' | 'history' | 'trims'>): Promise<void> {
    const { target, rest } = this.parts;
    const progress = { ...held, writer: `${this.writer}.${++this.writes}` };
    const step = copied && {
      ...copied,
      after: this.held.ordered.copiedUpTo,
      upTo: held.ordered.copiedUpTo,
      isLast: false,
    };
    const attempt = async () =>
      step === undefined
        ? ((await target.write(0, this.revision, progress, [])) ?? 'superseded')
        : target.copy(this.revision, progress, step);
    for (;;) {
      try {
        const outcome = await attempt();
        // A forced recovery of this cluster has moved the bucket's sequence past the source's.
        if (outcome === 'outdated') return await this.renew();
        this.revision = outcome === 'superseded' ? await this.findOwn(progress.writer) : outcome;
        this.held = progress;
        return;
      } catch (error) {
        if (!isRingraftError(error) || (error.happened === 'no' && !error.mayRetry)) throw error;
        await rest();
        this.signal?.throwIfAborted();
      }
    }
  }

  /** The progress has another revision than expected. Returns that if an earlier attempt of the same write caused it. */
  private async findOwn(writer: string): Promise<number> {
    const { progress, revision } = await this.parts.target.progressOf(0);
    if (progress?.writer !== writer) throw new Superseded('another node has taken over the mirror');
    return revision;
  }
}
