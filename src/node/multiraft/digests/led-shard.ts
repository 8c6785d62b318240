/**
 * One shard while it is led here: when its replicas are compared, and what came of it. To compare them the leader puts an entry into the log
 * that wants a digest, and asks every voter for the one after that entry.
 *
 * Everything follows from the digests that there are. So a new leader, which has one as every replica has, soon knows what the one before
 * it knew, and no data have to be read again for that.
 *
 * Invariant: a replica is said to be one that may go only when it alone differs from all others, these are a majority, and each of them has
 * said so just now; and while no other replica is on its way.
 */
import { type Clock, emptyBytes, type ReplicaId, systemBucketId } from '../../../base/index.js';
import {
  CommandKind,
  type DigestAnswer,
  ownCommand,
  type ReplicaDifference,
  type ShardComparison,
} from '../../../protocol/wire/index.js';
import type { ShardDigest, StateMachine } from '../../../storage/state-machine/index.js';
import type { Group } from '../groups/group.js';
import type { RaftGroups } from '../groups/groups.js';
import { proposeOwn } from '../groups/own-entries.js';
import type { LocalMap } from '../map/local-map.js';
import { DigestRound } from './digest-round.js';
import { differenceOf, judgeReplicas, type Verdict } from './verdict.js';

const minuteMs = 60_000;
const hourMs = 60 * minuteMs;
/** How long after the last time the replicas are compared again. Each shard has a place of its own in between, so that they spread. */
const usual = { leastMs: 12 * hourMs, mostMs: 24 * hourMs };
/** The same where nobody here knows of a last time, or where it has left something open. */
const soon = { leastMs: 0, mostMs: hourMs };
/** While a replica is to go the others are looked at again and again. */
const lookAgainMs = 2000;

export type LedShardParts = {
  readonly clock: Pick<Clock, 'wallMs'>;
  readonly store: Pick<StateMachine, 'digests'>;
  readonly maps: LocalMap;
  readonly groups: RaftGroups;
  /** Asks a replica, which may be the one here, for its digest. The answer comes to `hear`. */
  readonly ask: (replicaId: ReplicaId, index: number, isWhole: boolean) => void;
  /** The replica, which may be the one here, holds something else than a majority. See `AdminRequest`. */
  readonly tellOutvoted: (replicaId: ReplicaId, index: number, mayGo: boolean) => void;
  /** Told once for each entry after which the replicas were compared. */
  readonly onCompared: (index: number, difference: ReplicaDifference | undefined) => void;
};

type Result = {
  readonly index: number;
  readonly appliedMs: number;
  readonly verdict: Verdict;
};

/** Of [0, 1), far from that of its neighbours. */
const placeOf = (shardId: number): number => (shardId * 0.618_033_988_75) % 1;

export class LedShard {
  /** When its replicas are to be compared next. */
  dueMs: number;
  /** Somebody wants them to be compared anew. */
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

  private within({ leastMs, mostMs }: typeof usual, fromMs: number): number {
    return fromMs + leastMs + placeOf(this.group.shardId) * (mostMs - leastMs);
  }

  comparison(nowMs: number): ShardComparison | undefined {
    if (this.result === undefined) return undefined;
    const { index, appliedMs, verdict } = this.result;
    const { shardId, difference } = this.group;
    const missing = verdict.missing.flatMap(({ node }) => node ?? []);
    return {
      shardId,
      index,
      agoMs: Math.round(nowMs - appliedMs),
      ...(missing.length === 0 ? {} : { missing }),
      ...(difference === undefined ? {} : { difference }),
    };
  }

  /** Puts the entry into the log; not while the group cannot take it. */
  begin(nowMs: number): void {
    const commands = [ownCommand(CommandKind.Digest, systemBucketId, emptyBytes)];
    const proposed = proposeOwn(this.parts, this.group, commands);
    if (proposed === undefined) return;
    this.proposedIndex = proposed.index;
    this.isOrdered = false;
    // Should nothing come of it.
    this.dueMs = nowMs + hourMs;
    this.parts.groups.mark(this.group);
  }

  /** Goes on with what has begun; whether there is more to come. */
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

  /** There is no digest: the state here does not read. Others are to lead, and to compare, where there are any. */
  private giveUp(nowMs: number): void {
    const { replicaId: id, nodes } = this.group;
    const verdict = judgeReplicas([{ id, node: nodes.get(id), answer: { replicaId: id, state: 'damaged' } }]);
    this.end({ index: this.proposedIndex, appliedMs: nowMs }, verdict, nowMs);
  }

  /** Whether a replica is to go, and is there still. */
  private isToLookAgain(nowMs: number): boolean {
    const { voters } = this.group.raft.configuration;
    const { outvoted = [] } = this.result?.verdict ?? {};
    if (outvoted.length === 0) return false;
    if (outvoted.every(({ id }) => voters.includes(id))) return nowMs >= this.lookAgainMs;
    // There is another one in its place: is that equal?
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
    // What was once found of this entry stands, though somebody is away by now.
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
    if (sides.length > 1) return nowMs + hourMs;
    return hasMissed ? this.within(soon, nowMs) : this.within(usual, appliedMs);
  }

  /** Whether one alone differs, and nothing else is wrong with the shard or on its way. */
  private canSpare({ outvoted, missing }: Verdict): boolean {
    const { outgoing, learners } = this.group.raft.configuration;
    const [only, ...more] = outvoted;
    if (only === undefined || more.length + missing.length + outgoing.length > 0) return false;
    // Its successor is one already.
    return learners.every((id) => this.group.nodes.get(id) === only.node);
  }
}
