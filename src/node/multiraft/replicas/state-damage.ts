/**
 * Replicas here of which the engine no longer holds what was written to it. Their logs and votes are honest, so they go on voting and
 * acknowledging until they can be spared; but others lead, answer and are copied from in their stead, and a new one takes their place.
 * The same is done with one that reads well, and is another one than the others are (`Comparisons`).
 *
 * Invariants:
 * 1. A replica is given up only when the others are a majority without it, and know of its successor (`successors.ts`).
 * 2. Where nobody stands in for a replica it serves what reads well: nobody is worse off for the damage than without it.
 */
import type { Logger, ReplicaId, ShardId } from '../../../base/index.js';
import type { StateMachine } from '../../../storage/state-machine/index.js';
import type { RaftPeers } from '../event-loop/peers.js';
import type { Group } from '../groups/group.js';
import type { RaftGroups } from '../groups/groups.js';
import { StandIns } from '../groups/stand-ins.js';
import type { LocalMap } from '../map/local-map.js';
import type { ShardReads } from '../operations/reads.js';
import type { Replicas } from './replicas.js';
import { Successors, type SuccessorsParts } from './successors.js';

export type StateDamageParts = SuccessorsParts & {
  readonly logger: Logger;
  readonly maps: LocalMap;
  readonly store: Pick<StateMachine, 'damage' | 'isStuck' | 'digests'>;
  readonly groups: RaftGroups;
  readonly replicas: Pick<Replicas, 'isReplacing' | 'giveWay'>;
  readonly reads: Pick<ShardReads, 'giveUp'>;
  readonly peers: RaftPeers;
  /**
   * The engine's files are damaged, and a compaction will fail on them for ever. Called once, when every shard here that has other
   * replicas can do without this node for a while: it is to stop in good order, and to start over a new engine with a copy of all that
   * reads well. Absent: damaged replicas are begun anew, one by one, in the engine there is.
   */
  readonly renewState?: (reason: string) => void;
};

const replaceEveryMs = 1000;
/** Of a replica that an earlier life had a successor for. It says nothing of the engine's files. */
const askedBefore = 'an earlier life of this node asked for another replica';
/** A leader says so again every two seconds, while all others are sound. */
const mayGoForMs = 5000;
/** How far behind its leader the last replicas may be when this one goes. */
const muchEntries = 1000;

export class StateDamage {
  /** What was found first, in this life. It is of the engine's files: that the shard's state is another one by now mends nothing. */
  private reason: string | undefined;
  /** Replicas that are to go though the engine is as good as it was. */
  private hasOutgoing = false;
  private isRenewing = false;
  private nextReplaceMs = 0;
  private nextLookMs = 0;

  private readonly successors: Successors;

  constructor(private readonly parts: StateDamageParts) {
    this.successors = new Successors(parts);
  }

  /** Takes over what was found so far, and hears of the rest. */
  start(): void {
    const { damage } = this.parts.store;
    damage.onDamaged = (shardId, reason) => this.note(shardId, reason);
    for (const [shardId, reason] of damage.known()) this.note(shardId, reason);
    damage.onDamagedIndex = (reason) => this.noteIndex(reason);
    if (damage.index !== undefined) this.noteIndex(damage.index);
  }

  /** No shard has lost anything: a new engine gets the index from their data. */
  private noteIndex(reason: string): void {
    this.parts.logger.error({ reason }, 'the ordered index is damaged: others scan until the state is renewed');
    this.reason ??= `the ordered index: ${reason}`;
  }

  private note(shardId: ShardId, reason: string): void {
    const { logger, groups } = this.parts;
    logger.error({ shardId, reason }, 'the state of a replica is damaged: others are to stand in for it');
    if (reason === askedBefore) this.hasOutgoing = true;
    else this.reason ??= `shard ${shardId}: ${reason}`;
    const group = groups.get(shardId);
    if (group !== undefined) this.mark(group, reason);
  }

  private mark(group: Group, reason: string): void {
    group.damage = reason;
    group.standIns = new StandIns();
    // Until the next look.
    group.hasStandIn = group.raft.configuration.voters.length > 1;
  }

  /** The leader of the shard says that this replica differed from a majority of the others after an entry; `mayGo`: see `AdminRequest`. */
  outvote(group: Group, index: number, mayGo: boolean, nowMs: number): void {
    const { store, logger } = this.parts;
    const { shardId } = group;
    // What does not read takes a way of its own.
    if (store.damage.reasonOf(shardId) !== undefined || !this.isStillSo(shardId, index)) return;
    if (group.damage === undefined) {
      const reason = `after entry ${index} it held something else than a majority of the replicas`;
      logger.error({ shardId, index }, 'a replica is another one than the others are: they are to stand in for it');
      this.mark(group, reason);
    }
    group.outvoted = { index, mayGoUntilMs: mayGo ? nowMs + mayGoForMs : 0 };
    this.hasOutgoing = true;
  }

  /** Not once the state is another one, nor once it is compared anew. */
  private isStillSo(shardId: ShardId, index: number): boolean {
    return this.parts.store.digests.of(shardId).newest?.index === index;
  }

  stop(): void {
    this.successors.stop();
  }

  get counters(): { readonly damageFound: number } {
    return { damageFound: this.parts.store.damage.found };
  }

  check(nowMs: number): void {
    if (nowMs >= this.nextLookMs) this.lookForAsked(nowMs);
    // Before the node stops it gives up what it leads, to whomever it can.
    if ((this.reason === undefined && !this.hasOutgoing) || this.parts.groups.isParting) return;
    for (const group of this.parts.groups) if (group.damage !== undefined) this.relieve(group, nowMs);
    if (nowMs < this.nextReplaceMs || this.isRenewing || this.parts.replicas.isReplacing) return;
    this.nextReplaceMs = nowMs + replaceEveryMs;
    if (this.replaceOutgoing(nowMs) || this.reason === undefined) return;
    this.replace(this.reason, nowMs);
  }

  /** What an earlier life found, and had a successor for, this one may not come across. */
  private lookForAsked(nowMs: number): void {
    const { store, groups } = this.parts;
    this.nextLookMs = nowMs + replaceEveryMs;
    for (const group of groups) {
      if (group.damage !== undefined || this.successors.placeHere(group) === undefined) continue;
      store.damage.note(group.shardId, askedBefore);
    }
  }

  private relieve(group: Group, nowMs: number): void {
    const { store, reads, options, groups } = this.parts;
    const { shardId, raft } = group;
    if (group.installing) return;
    const { outvoted } = group;
    if (store.damage.reasonOf(shardId) !== undefined) group.outvoted = undefined;
    else if (outvoted === undefined || !this.isStillSo(shardId, outvoted.index)) {
      // A snapshot took the place of the state.
      group.damage = undefined;
      group.outvoted = undefined;
      group.isStuck = false;
      return;
    }
    group.isStuck = store.isStuck(shardId);
    // Also those that were confirmed since the last look.
    if (group.isStuck && group.waitingReads.length > 0) reads.giveUp(group);
    const { standIns } = group;
    const { electionTimeoutMs } = options.raft;
    const isLed = standIns.isLed(group, nowMs, electionTimeoutMs);
    if (!raft.isLeader) {
      group.hasStandIn = isLed;
      return;
    }
    if (standIns.isNew(raft.currentTerm)) group.hasStandIn = true;
    if (!standIns.isDue(nowMs)) return;
    const [next] = standIns.candidates(group);
    if (next === undefined) {
      group.hasStandIn = standIns.expected(group).length > 0;
      standIns.lookAgain(nowMs);
      return;
    }
    raft.transferLeadership(next, nowMs);
    standIns.noteAsked(next, nowMs + electionTimeoutMs);
    groups.mark(group);
  }

  /** Begins one of them anew, if there is one that may go. The engine is as good as it was. */
  private replaceOutgoing(nowMs: number): boolean {
    for (const group of this.parts.groups) {
      const isOutvoted = (group.outvoted?.mayGoUntilMs ?? 0) >= nowMs;
      const isToGo = isOutvoted || this.parts.store.damage.reasonOf(group.shardId) === askedBefore;
      if (!isToGo || !this.areOthersHeard(group, nowMs)) continue;
      if (this.beginAnew(group, this.successors.of(group))) return true;
    }
    return false;
  }

  private beginAnew(group: Group | undefined, successor: ReplicaId | undefined): boolean {
    if (group?.damage === undefined || successor === undefined) return false;
    this.successors.forget(group.shardId);
    this.parts.replicas.giveWay(group, group.damage, successor);
    return true;
  }

  /** The engine as a whole, or replica by replica where nobody renews that. */
  private replace(reason: string, nowMs: number): void {
    const { groups, renewState, logger } = this.parts;
    const held = [...groups];
    const damaged = held.filter(({ damage, outvoted }) => damage !== undefined && outvoted === undefined);
    // Each asks for its own, whatever the others wait for.
    const successors = damaged.map((group) =>
      this.areOthersHeard(group, nowMs) ? this.successors.of(group) : undefined,
    );
    if (renewState === undefined) {
      const at = successors.findIndex((id) => id !== undefined);
      this.beginAnew(damaged[at], successors[at]);
      return;
    }
    const isReady = successors.every((id) => id !== undefined);
    const isSound = (group: Group): boolean => !damaged.includes(group) && this.hasOthers(group);
    if (!isReady || !held.every((group) => !isSound(group) || this.canSpare(group, nowMs))) return;
    this.isRenewing = true;
    logger.warn({ reason }, 'every shard can do without this node for a while: its state is renewed');
    renewState(reason);
  }

  private hasOthers({ shardId }: Group): boolean {
    return (this.parts.maps.shard(shardId)?.replicas.length ?? 0) > 1;
  }

  /** Whether another replica leads, and the nodes of all others were heard lately. */
  private areOthersHeard({ raft, replicaId, nodes }: Group, nowMs: number): boolean {
    const { peers, options } = this.parts;
    const others = raft.configuration.voters.filter((id) => id !== replicaId);
    if (!others.includes(raft.leader)) return false;
    return others.every((id) => {
      const node = nodes.get(id);
      return node !== undefined && nowMs - peers.lastHeardMs(node) < options.raft.electionTimeoutMs;
    });
  }

  /** Whether the others of the group are there, are a majority without this node's replica, and nothing changes among them. */
  private canSpare(group: Group, nowMs: number): boolean {
    const { raft, replicaId } = group;
    const { voters, outgoing, learners } = raft.configuration;
    if (outgoing.length + learners.length > 0 || !raft.isConfigurationCommitted || !voters.includes(replicaId))
      return false;
    const others = voters.filter((id) => id !== replicaId);
    if (2 * others.length <= voters.length) return false;
    if (raft.isLeader) {
      return others.every((id) => {
        const progress = raft.progressOf(id);
        return (
          progress?.state === 'replicate' &&
          raft.isResponsive(id) &&
          raft.lastIndex - progress.matchIndex <= muchEntries
        );
      });
    }
    return this.areOthersHeard(group, nowMs);
  }
}
