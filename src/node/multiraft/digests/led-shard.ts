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
import { type Clock, emptyBytes, type ReplicaId, systemBucketId } from '../../../base/index.js';
import { CommandKind, type DigestAnswer, ownCommand, type ReplicaDifference } from '../../../protocol/wire/index.js';
import type { ShardDigest, StateMachine } from '../../../storage/state-machine/index.js';
import { type ScheduledShard, scrubDelays } from '../../leaderless/index.js';
import type { Group } from '../groups/group.js';
import type { RaftGroups } from '../groups/groups.js';
import { proposeOwn } from '../groups/own-entries.js';
import type { LocalMap } from '../map/local-map.js';
import { DigestRound } from './digest-round.js';
import { differenceOf, judgeReplicas, type Verdict } from './verdict.js';

const minuteMs = 60_000;
const { usual, soon, retryMs } = scrubDelays;
/** The interval at which the digests are requested again while an outvoted replica awaits replacement. */
const lookAgainMs = 2000;

export type LedShardParts = {
  readonly clock: Pick<Clock, 'wallMs'>;
  readonly store: Pick<StateMachine, 'digests'>;
  readonly maps: LocalMap;
  readonly groups: RaftGroups;
  /** Requests the digest of a replica, possibly the local one. The response is passed to `hear`. */
  readonly ask: (replicaId: ReplicaId, index: number, isWhole: boolean) => void;
  /** Notifies a replica, possibly the local one, that its digest differs from the majority's. See `AdminRequest`. */
  readonly tellOutvoted: (replicaId: ReplicaId, index: number, mayGo: boolean) => void;
  /** Called once for each log index at which the replicas were compared. */
  readonly onCompared: (index: number, difference: ReplicaDifference | undefined) => void;
};

type Result = {
  readonly index: number;
  readonly appliedMs: number;
  readonly verdict: Verdict;
};

/** Maps a shard to a point in [0, 1) that is far from the points of neighbouring shard ids. */
const placeOf = (shardId: number): number => (shardId * 0.618_033_988_75) % 1;

export class LedShard implements ScheduledShard {
  dueMs: number;
  isOrdered = false;
  readonly term: number;
  private proposedIndex = 0;
  private round: DigestRound | undefined;
  private result: Result | undefined;
  private lookAgainMs = 0;

  constructor(
    private readonly parts: LedShardParts,
    readonly group: Group,
    nowMs: number,
  ) {
    this.term = group.raft.currentTerm;
    this.dueMs = this.within(soon, nowMs);
  }

  /**
   * Picks a due time between `minMs` and `maxMs` after `fromMs`. Each shard has its own fixed point in that interval,
   * which spreads the load.
   */
  private within({ minMs, maxMs }: typeof usual, fromMs: number): number {
    return fromMs + minMs + placeOf(this.group.shardId) * (maxMs - minMs);
  }

  get last(): ScheduledShard['last'] {
    if (this.result === undefined) return undefined;
    const { index, appliedMs, verdict } = this.result;
    const missing = verdict.missing.flatMap(({ node }) => node ?? []);
    return { index, atMs: appliedMs, missing, difference: this.group.difference };
  }

  /** Proposes the digest entry. Does nothing while the group accepts no proposals. */
  begin(nowMs: number): void {
    const commands = [ownCommand(CommandKind.Digest, systemBucketId, emptyBytes)];
    const proposed = proposeOwn(this.parts, this.group, commands);
    if (proposed === undefined) return;
    this.proposedIndex = proposed.index;
    this.isOrdered = false;
    // The retry time in case this comparison yields no result.
    this.dueMs = nowMs + retryMs;
    this.parts.groups.mark(this.group);
  }

  /** Advances the running comparison. Returns whether it is still in progress. */
  advance(nowMs: number): boolean {
    const { raft, shardId } = this.group;
    const { newest, underWay } = this.parts.store.digests.of(shardId);
    if (raft.appliedIndex < this.proposedIndex || underWay > 0) return true;
    if (newest === undefined || newest.index < this.proposedIndex) {
      if (this.proposedIndex > (this.result?.index ?? 0)) this.giveUp(nowMs);
      return false;
    }
    const isKnown = this.result?.index === newest.index;
    return isKnown && !this.isToLookAgain(nowMs) ? false : this.compare(newest, nowMs);
  }

  /**
   * Ends the comparison without a digest, because the local state is unreadable. Another replica, if there is one, will
   * lead and compare.
   */
  private giveUp(nowMs: number): void {
    const { replicaId: id, nodes } = this.group;
    const verdict = judgeReplicas([{ id, node: nodes.get(id), answer: { replicaId: id, state: 'damaged' } }]);
    this.end({ index: this.proposedIndex, appliedMs: nowMs }, verdict, nowMs);
  }

  /** Whether another round is due because an outvoted replica is still a voter. */
  private isToLookAgain(nowMs: number): boolean {
    const { voters } = this.group.raft.configuration;
    const { outvoted = [] } = this.result?.verdict ?? {};
    if (outvoted.length === 0) return false;
    if (outvoted.every(({ id }) => voters.includes(id))) return nowMs >= this.lookAgainMs;
    // The outvoted replica has been replaced, so its successor is compared now.
    this.dueMs = Math.min(this.dueMs, nowMs);
    return false;
  }

  private compare(digest: ShardDigest, nowMs: number): boolean {
    const { index } = digest;
    if (this.round?.index !== index) this.round = this.newRound(index, false, nowMs);
    const told = this.round.advance(nowMs);
    if (told === undefined) return true;
    const verdict = judgeReplicas(told);
    const isToldWhole = this.round.isWhole || verdict.sides.length < 2;
    this.round = isToldWhole ? undefined : this.newRound(index, true, nowMs);
    if (isToldWhole) this.end(digest, verdict, nowMs);
    return !isToldWhole;
  }

  private newRound(index: number, isWhole: boolean, nowMs: number): DigestRound {
    const { ask } = this.parts;
    return new DigestRound(this.group, index, isWhole, (replicaId) => ask(replicaId, index, isWhole), nowMs);
  }

  hear(index: number, isWhole: boolean, answer: DigestAnswer, nowMs: number): void {
    if (this.round?.index === index && this.round.isWhole === isWhole) this.round.hear(answer, nowMs);
  }

  private end({ index, appliedMs }: Pick<ShardDigest, 'index' | 'appliedMs'>, verdict: Verdict, nowMs: number): void {
    const known = this.result?.index === index ? this.result : undefined;
    // An earlier result for this index stands, even if a replica has become unreachable since.
    const isNews = known === undefined || verdict.outvoted.length > 0;
    if (isNews) {
      this.result = { index, appliedMs, verdict };
      this.group.difference = differenceOf(verdict, this.parts.maps.arcOf(this.group.shardId));
    }
    const hasMissed = verdict.missing.some(({ answer }) => answer?.state === 'missed');
    if (known === undefined) {
      this.dueMs = this.dueAfter(verdict, hasMissed, appliedMs, nowMs);
      this.parts.onCompared(index, this.group.difference);
    } else if (hasMissed) this.dueMs = Math.min(this.dueMs, nowMs + minuteMs);
    this.lookAgainMs = nowMs + lookAgainMs;
    const mayGo = this.canSpare(verdict);
    for (const { id } of this.result?.verdict.outvoted ?? []) this.parts.tellOutvoted(id, index, mayGo);
  }

  private dueAfter({ sides }: Verdict, hasMissed: boolean, appliedMs: number, nowMs: number): number {
    if (sides.length > 1) return nowMs + retryMs;
    return hasMissed ? this.within(soon, nowMs) : this.within(usual, appliedMs);
  }

  /**
   * Whether exactly one replica differs, all the others were compared, and no other membership change is in progress.
   */
  private canSpare({ outvoted, missing }: Verdict): boolean {
    const { outgoing, learners } = this.group.raft.configuration;
    const [only, ...more] = outvoted;
    if (only === undefined || more.length + missing.length + outgoing.length > 0) return false;
    // The outvoted replica's own successor may already be a learner.
    return learners.every((id) => this.group.nodes.get(id) === only.node);
  }
}
