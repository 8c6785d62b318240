/**
 * Schedules and runs the replica comparisons of one shard while this node leads it. The leader appends a digest entry
 * to the log, then requests every voter's digest of the state at that entry.
 *
 * The result is derived only from the digests that the replicas keep. A new leader has its own digest too, so it soon
 * knows what its predecessor knew without any data being read again.
 *
 * Invariant: a replica is told that it may be replaced only if it alone differs, the other replicas form a majority,
 * each of them has just confirmed its digest, and no other replica is being added.
 */
import { emptyBytes, type ReplicaId, systemBucketId } from '../../../base/index.js';
import {
  CommandKind,
  type DigestResponse,
  internalCommand,
  type ReplicaDifference,
} from '../../../protocol/wire/index.js';
import type { ShardDigest } from '../../../storage/state-machine/index.js';
import { type ScheduledShard, scrubDelays } from '../../leaderless/index.js';
import type { HostContext } from '../context.js';
import type { RaftGroup } from '../groups/group.js';
import { proposeInternal } from '../groups/internal-proposals.js';
import { DigestRound } from './digest-round.js';
import { compareDigests, type DigestVerdict, differenceOf } from './verdict.js';

const minuteMs = 60_000;
const { normal, soon, retryMs } = scrubDelays;
/** The interval at which the digests are requested again while an outvoted replica awaits replacement. */
const recheckIntervalMs = 2000;

export type ShardScrubberDeps = HostContext & {
  /** Requests the digest of a replica, possibly the local one. The response is passed to `onResponse`. */
  readonly requestDigest: (replicaId: ReplicaId, index: number, isFullDigest: boolean) => void;
  /** Notifies a replica, possibly the local one, that its digest differs from the majority's. See `AdminRequest`. */
  readonly notifyOutvoted: (replicaId: ReplicaId, index: number, canReplace: boolean) => void;
  /** Called once for each log index at which the replicas were compared. */
  readonly onCompared: (index: number, difference: ReplicaDifference | undefined) => void;
};

type ShardScrubResult = {
  readonly index: number;
  readonly appliedMs: number;
  readonly verdict: DigestVerdict;
};

/** Maps a shard to a point in [0, 1) that is far from the points of neighbouring shard ids. */
const spreadFractionOf = (shardId: number): number => (shardId * 0.618_033_988_75) % 1;

export class ShardScrubber implements ScheduledShard {
  dueMs: number;
  isRequested = false;
  readonly term: number;
  private proposedIndex = 0;
  private round: DigestRound | undefined;
  private result: ShardScrubResult | undefined;
  private nextRecheckMs = 0;

  constructor(
    private readonly deps: ShardScrubberDeps,
    readonly group: RaftGroup,
    nowMs: number,
  ) {
    this.term = group.raft.currentTerm;
    this.dueMs = this.pickDueTime(soon, nowMs);
  }

  /**
   * Picks a due time between `minMs` and `maxMs` after `fromMs`. Each shard has its own fixed point in that interval,
   * which spreads the load.
   */
  private pickDueTime({ minMs, maxMs }: typeof normal, fromMs: number): number {
    return fromMs + minMs + spreadFractionOf(this.group.shardId) * (maxMs - minMs);
  }

  get lastScrub(): ScheduledShard['lastScrub'] {
    if (this.result === undefined) return undefined;
    const { index, appliedMs, verdict } = this.result;
    const missingNodes = verdict.missing.flatMap(({ node }) => node ?? []);
    return { index, atMs: appliedMs, missing: missingNodes, difference: this.group.digestDifference };
  }

  /** Proposes the digest entry. Does nothing while the group accepts no proposals. */
  begin(nowMs: number): void {
    const commands = [internalCommand(CommandKind.Digest, systemBucketId, emptyBytes)];
    const position = proposeInternal(this.deps, this.group, commands);
    if (position === undefined) return;
    this.proposedIndex = position.index;
    this.isRequested = false;
    // The retry time in case this comparison yields no result.
    this.dueMs = nowMs + retryMs;
    this.deps.groups.markForTurn(this.group);
  }

  /** Advances the running comparison. Returns whether it is still in progress. */
  advance(nowMs: number): boolean {
    const { raft, shardId } = this.group;
    const { newest, inProgressIndex } = this.deps.store.digests.digestsOf(shardId);
    if (raft.appliedIndex < this.proposedIndex || inProgressIndex > 0) return true;
    if (newest === undefined || newest.index < this.proposedIndex) {
      if (this.proposedIndex > (this.result?.index ?? 0)) this.abandon(nowMs);
      return false;
    }
    const isAlreadyCompared = this.result?.index === newest.index;
    return isAlreadyCompared && !this.isRecheckDue(nowMs) ? false : this.advanceDigestRound(newest, nowMs);
  }

  /**
   * Ends the comparison without a digest, because the local state is unreadable. Another replica, if there is one, will
   * lead and compare.
   */
  private abandon(nowMs: number): void {
    const { replicaId: id, nodes } = this.group;
    const verdict = compareDigests([{ id, node: nodes.get(id), response: { replicaId: id, state: 'damaged' } }]);
    this.finishComparison({ index: this.proposedIndex, appliedMs: nowMs }, verdict, nowMs);
  }

  /** Whether another round is due because an outvoted replica is still a voter. */
  private isRecheckDue(nowMs: number): boolean {
    const { voters } = this.group.raft.configuration;
    const { outvoted = [] } = this.result?.verdict ?? {};
    if (outvoted.length === 0) return false;
    if (outvoted.every(({ id }) => voters.includes(id))) return nowMs >= this.nextRecheckMs;
    // The outvoted replica has been replaced, so its successor is compared now.
    this.dueMs = Math.min(this.dueMs, nowMs);
    return false;
  }

  private advanceDigestRound(digest: ShardDigest, nowMs: number): boolean {
    const { index } = digest;
    if (this.round?.index !== index) this.round = this.newRound(index, false, nowMs);
    const comparedReplicas = this.round.advance(nowMs);
    if (comparedReplicas === undefined) return true;
    const verdict = compareDigests(comparedReplicas);
    const isFinalRound = this.round.isFullDigest || verdict.sides.length < 2;
    this.round = isFinalRound ? undefined : this.newRound(index, true, nowMs);
    if (isFinalRound) this.finishComparison(digest, verdict, nowMs);
    return !isFinalRound;
  }

  private newRound(index: number, isFullDigest: boolean, nowMs: number): DigestRound {
    const { requestDigest } = this.deps;
    return new DigestRound(
      this.group,
      index,
      isFullDigest,
      (replicaId) => requestDigest(replicaId, index, isFullDigest),
      nowMs,
    );
  }

  onResponse(index: number, isFullDigest: boolean, response: DigestResponse, nowMs: number): void {
    if (this.round?.index === index && this.round.isFullDigest === isFullDigest) this.round.onResponse(response, nowMs);
  }

  private finishComparison(
    { index, appliedMs }: Pick<ShardDigest, 'index' | 'appliedMs'>,
    verdict: DigestVerdict,
    nowMs: number,
  ): void {
    const previousResult = this.result?.index === index ? this.result : undefined;
    // An earlier result for this index stands, even if a replica has become unreachable since.
    const isNewResult = previousResult === undefined || verdict.outvoted.length > 0;
    if (isNewResult) {
      this.result = { index, appliedMs, verdict };
      this.group.digestDifference = differenceOf(verdict, this.deps.localMap.arcOf(this.group.shardId));
    }
    const hasMissedDigest = verdict.missing.some(({ response }) => response?.state === 'missed');
    if (previousResult === undefined) {
      this.dueMs = this.nextDueMs(verdict, hasMissedDigest, appliedMs, nowMs);
      this.deps.onCompared(index, this.group.digestDifference);
    } else if (hasMissedDigest) this.dueMs = Math.min(this.dueMs, nowMs + minuteMs);
    this.nextRecheckMs = nowMs + recheckIntervalMs;
    const canReplace = this.canReplaceOutvoted(verdict);
    for (const { id } of this.result?.verdict.outvoted ?? []) this.deps.notifyOutvoted(id, index, canReplace);
  }

  private nextDueMs({ sides }: DigestVerdict, hasMissedDigest: boolean, appliedMs: number, nowMs: number): number {
    if (sides.length > 1) return nowMs + retryMs;
    return hasMissedDigest ? this.pickDueTime(soon, nowMs) : this.pickDueTime(normal, appliedMs);
  }

  /**
   * Whether exactly one replica differs, all the others were compared, and no other membership change is in progress.
   */
  private canReplaceOutvoted({ outvoted, missing: missingReplicas }: DigestVerdict): boolean {
    const { outgoing, learners } = this.group.raft.configuration;
    const [outvotedReplica, ...otherOutvoted] = outvoted;
    if (outvotedReplica === undefined || otherOutvoted.length + missingReplicas.length + outgoing.length > 0)
      return false;
    // The outvoted replica's own successor may already be a learner.
    return learners.every((id) => this.group.nodes.get(id) === outvotedReplica.node);
  }
}
