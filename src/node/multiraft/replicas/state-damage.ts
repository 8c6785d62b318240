/**
 * Handles local replicas whose state in the engine is corrupt. Their logs and votes are still valid, so they keep
 * voting and acknowledging until they can be spared. Meanwhile other replicas lead, serve reads and send snapshots, and
 * then a new replica replaces them. A readable replica that has diverged from the majority (`Comparisons`) is treated
 * the same way.
 *
 * Invariants:
 * 1. A replica is discarded only when the other voters are a majority without it and know its successor
 *    (`successors.ts`).
 * 2. If no other replica can stand in, the damaged one serves whatever is readable, so that only damaged data is
 *    unavailable.
 */
import type { Logger, ReplicaId, ShardId } from '../../../base/index.js';
import type { StateMachine } from '../../../storage/state-machine/index.js';
import type { RaftPeers } from '../event-loop/peers.js';
import type { Group } from '../groups/group.js';
import type { RaftGroups } from '../groups/groups.js';
import { TakeoverCandidates } from '../groups/takeover-candidates.js';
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
   * Rebuilds the engine, because compactions would fail on its damaged files forever. Called once, when every local
   * shard that has other replicas can spare this node for a while. The node must stop gracefully and restart on a new
   * engine with a copy of all readable data. If absent, damaged replicas are rebuilt one by one in the existing engine.
   */
  readonly renewState?: (reason: string) => void;
};

const replaceEveryMs = 1000;
/**
 * The damage reason for a replica whose successor an earlier incarnation requested. It implies nothing about the
 * engine's files.
 */
// This text must stay: it is stored with the shard's damage record, and compared after a restart.
const askedBefore = 'an earlier life of this node asked for another replica';
/**
 * How long the leader's permission to be replaced is valid. The leader renews it every two seconds while all other
 * replicas are healthy.
 */
const mayGoForMs = 5000;
/** The maximum lag of the other replicas at which a leader can be spared. */
const maxLagEntries = 1000;

export class StateDamage {
  /**
   * The first damage found in this incarnation. It concerns the engine's files, so replacing the shard's state does not
   * clear it.
   */
  private reason: string | undefined;
  /** Whether some replicas must be replaced although the engine is undamaged. */
  private hasOutgoing = false;
  private isRenewing = false;
  private nextReplaceMs = 0;
  private nextLookMs = 0;

  private readonly successors: Successors;

  constructor(private readonly parts: StateDamageParts) {
    this.successors = new Successors(parts);
  }

  /** Handles the damage found so far, and subscribes to further reports. */
  start(): void {
    const { damage } = this.parts.store;
    damage.onDamaged = (shardId, reason) => this.note(shardId, reason);
    for (const [shardId, reason] of damage.known()) this.note(shardId, reason);
    damage.onDamagedIndex = (reason) => this.noteIndex(reason);
    if (damage.index !== undefined) this.noteIndex(damage.index);
  }

  /**
   * Handles a damaged ordered key index. No shard has lost data, because a new engine rebuilds the index from the
   * shards' data.
   */
  private noteIndex(reason: string): void {
    this.parts.logger.error(
      { reason },
      'the ordered index is damaged: other nodes serve scans until this node has rebuilt its state; check the disk',
    );
    this.reason ??= `the ordered index: ${reason}`;
  }

  private note(shardId: ShardId, reason: string): void {
    const { logger, groups } = this.parts;
    logger.error(
      { shardId, reason },
      'the state of a replica is damaged: other replicas will take over; check the disk',
    );
    if (reason === askedBefore) this.hasOutgoing = true;
    else this.reason ??= `shard ${shardId}: ${reason}`;
    const group = groups.get(shardId);
    if (group !== undefined) this.mark(group, reason);
  }

  private mark(group: Group, reason: string): void {
    group.damage = reason;
    group.takeoverCandidates = new TakeoverCandidates();
    // Until the next check, assume that another voter can take over if there is one.
    group.hasStandIn = group.raft.configuration.voters.length > 1;
  }

  /**
   * Handles the leader's report that this replica's digest at `index` differed from the majority's. See `AdminRequest`
   * for `mayGo`.
   */
  outvote(group: Group, index: number, mayGo: boolean, nowMs: number): void {
    const { store, logger } = this.parts;
    const { shardId } = group;
    // An unreadable state is already being handled as engine damage.
    if (store.damage.reasonOf(shardId) !== undefined || !this.isStillSo(shardId, index)) return;
    if (group.damage === undefined) {
      const reason = `after entry ${index} its data differed from that of the majority of the replicas`;
      logger.error(
        { shardId, index },
        'a replica has diverged from the majority: other replicas will take over, and it is rebuilt automatically. Check the disk and memory of this machine',
      );
      this.mark(group, reason);
    }
    group.outvoted = { index, mayGoUntilMs: mayGo ? nowMs + mayGoForMs : 0 };
    this.hasOutgoing = true;
  }

  /**
   * Whether the digest at `index` is still the current one. False once the state is replaced or a newer digest exists.
   */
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
    if (nowMs >= this.nextLookMs) this.resumeReplacements(nowMs);
    // A stopping node already transfers its leaderships to any replica that can take them.
    if ((this.reason === undefined && !this.hasOutgoing) || this.parts.groups.isParting) return;
    for (const group of this.parts.groups) if (group.damage !== undefined) this.relieve(group, nowMs);
    if (nowMs < this.nextReplaceMs || this.isRenewing || this.parts.replicas.isReplacing) return;
    this.nextReplaceMs = nowMs + replaceEveryMs;
    if (this.replaceOutgoing(nowMs) || this.reason === undefined) return;
    this.replace(this.reason, nowMs);
  }

  /**
   * Resumes replacements that an earlier incarnation started. The current incarnation might never read the damaged
   * data, and so never notice the damage.
   */
  private resumeReplacements(nowMs: number): void {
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
      // A snapshot has replaced the damaged state.
      group.damage = undefined;
      group.outvoted = undefined;
      group.isStuck = false;
      return;
    }
    group.isStuck = store.isStuck(shardId);
    // Repeated at every check, because more reads may have been confirmed since the last one.
    if (group.isStuck && group.waitingReads.length > 0) reads.giveUp(group);
    const { takeoverCandidates } = group;
    const { electionTimeoutMs } = options.raft;
    const isLed = takeoverCandidates.isLed(group, nowMs, electionTimeoutMs);
    if (!raft.isLeader) {
      group.hasStandIn = isLed;
      return;
    }
    if (takeoverCandidates.isNew(raft.currentTerm)) group.hasStandIn = true;
    if (!takeoverCandidates.isDue(nowMs)) return;
    const [next] = takeoverCandidates.candidates(group);
    if (next === undefined) {
      group.hasStandIn = takeoverCandidates.expected(group).length > 0;
      takeoverCandidates.lookAgain(nowMs);
      return;
    }
    raft.transferLeadership(next, nowMs);
    takeoverCandidates.noteAsked(next, nowMs + electionTimeoutMs);
    groups.mark(group);
  }

  /** Rebuilds one replica that may be replaced without renewing the engine. Returns whether it found one. */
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

  /** Renews the whole engine, or without `renewState` rebuilds the damaged replicas one by one. */
  private replace(reason: string, nowMs: number): void {
    const { groups, renewState, logger } = this.parts;
    const held = [...groups];
    const damaged = held.filter(({ damage, outvoted }) => damage !== undefined && outvoted === undefined);
    // Each damaged replica requests its successor independently of the rest.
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
    logger.warn(
      { reason },
      'every shard keeps its quorum without this node: rebuilding its damaged state; no action is needed',
    );
    renewState(reason);
  }

  private hasOthers({ shardId }: Group): boolean {
    return (this.parts.maps.shard(shardId)?.replicas.length ?? 0) > 1;
  }

  /** Whether another replica leads, and the nodes of all other voters were heard recently. */
  private areOthersHeard({ raft, replicaId, nodes }: Group, nowMs: number): boolean {
    const { peers, options } = this.parts;
    const others = raft.configuration.voters.filter((id) => id !== replicaId);
    if (!others.includes(raft.leader)) return false;
    return others.every((id) => {
      const node = nodes.get(id);
      return node !== undefined && nowMs - peers.lastHeardMs(node) < options.raft.electionTimeoutMs;
    });
  }

  /**
   * Whether the other voters are alive and form a majority without the local replica, and no membership change is in
   * flight.
   */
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
          raft.lastIndex - progress.matchIndex <= maxLagEntries
        );
      });
    }
    return this.areOthersHeard(group, nowMs);
  }
}
