/**
 * Schedules consistency checks (scrubbing) of the shards led here: their replicas' digests are compared periodically
 * and on admin request. `LedShard` runs the comparison of one shard. Differences are reported in admin responses and to
 * the outvoted replica.
 */
import {
  type Clock,
  type Logger,
  levelFor,
  type ReplicaId,
  RingraftError,
  type ShardId,
  supports,
} from '../../../base/index.js';
import type { Bus, BusMessage, BusSubscription } from '../../../protocol/transport/index.js';
import {
  type AdminAnswer,
  type AdminRequest,
  adminSubject,
  isMoving,
  levelOf,
  type ReplicaDifference,
  type ShardComparisons,
} from '../../../protocol/wire/index.js';
import type { StateMachine } from '../../../storage/state-machine/index.js';
import { ScrubSchedule } from '../../leaderless/index.js';
import type { Group } from '../groups/group.js';
import type { RaftGroups } from '../groups/groups.js';
import type { HostOptions } from '../groups/options.js';
import type { LocalMap } from '../map/local-map.js';
import { digestAnswer } from './digest-responses.js';
import { LedShard } from './led-shard.js';

/** The maximum number of concurrent comparisons. Each one pins an engine snapshot from when it began. */
const maxAtOnce = 4;
/** How long a periodic comparison waits for moves, and for the digests that other leaders begin. They may follow without a gap. */
const maxDelayMs = 12 * 3_600_000;
const checkIntervalMs = 1000;
/** The polling interval while a comparison is running or queued. */
const busyCheckIntervalMs = 100;

export type ComparisonsParts = {
  readonly bus: Bus;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly store: Pick<StateMachine, 'digests' | 'damage'>;
  readonly maps: LocalMap;
  readonly groups: RaftGroups;
  readonly options: Pick<HostOptions, 'cluster'>;
  /** Called when the local replica's digest differs from the majority's. See `StateDamage`. */
  readonly onOutvoted: (group: Group, index: number, mayGo: boolean) => void;
};

export class Comparisons {
  private readonly led = new ScrubSchedule<LedShard>();
  private readonly inbox: string;
  private subscription: BusSubscription | undefined;
  private lookMs = 0;
  readonly counters = { shardsCompared: 0, differencesFound: 0 };

  constructor(private readonly parts: ComparisonsParts) {
    this.inbox = parts.bus.newInbox();
  }

  start(): void {
    this.subscription = this.parts.bus.subscribe('client', `${this.inbox}.*`, (message) => this.hear(message));
  }

  stop(): void {
    this.subscription?.unsubscribe();
  }

  check(nowMs: number): void {
    const { groups, maps } = this.parts;
    // Nothing is proposed before bootstrap: a node that starts late takes any entry in the system shard's log as proof
    // of it.
    if (!maps.isFounded || nowMs < this.lookMs || groups.isParting || !supports(maps.featureLevel, 'digests')) return;
    this.noteLed(nowMs);
    const { running } = this.led;
    for (const [id, shard] of this.led) {
      if (shard.advance(nowMs)) running.add(id);
      else running.delete(id);
    }
    const waiting = this.led.waiting(nowMs, ({ dueMs }) => dueMs);
    // Digests share one rate, so several at once end no sooner, and each keeps old write buffers and table indexes in
    // memory. A periodic comparison therefore waits for the digests on this node, whichever leader began them.
    // It also waits while replicas move, because a digest costs each replica as much as sending a snapshot.
    const ordered = waiting.filter(([, { isOrdered }]) => isOrdered);
    const isOverdue = running.size === 0 && waiting.some(([, { dueMs }]) => nowMs - dueMs >= maxDelayMs);
    const mustWait = (this.parts.store.digests.isBusy || maps.current.shards.some(isMoving)) && !isOverdue;
    const next = ordered.length > 0 || mustWait ? ordered : waiting.slice(0, 1);
    for (const [, shard] of next.slice(0, Math.max(0, maxAtOnce - running.size))) shard.begin(nowMs);
    this.lookMs = nowMs + (running.size + waiting.length > 0 ? busyCheckIntervalMs : checkIntervalMs);
  }

  /** Updates `led` to the shards that this node leads now. */
  private noteLed(nowMs: number): void {
    const { groups } = this.parts;
    for (const [id, { group, term }] of this.led) {
      const isLed = groups.get(id) === group && group.raft.isLeader && group.raft.currentTerm === term;
      if (isLed) continue;
      group.difference = undefined;
      this.led.delete(id);
      this.led.running.delete(id);
    }
    for (const group of groups) {
      if (group.raft.isLeader && !this.led.has(group.shardId)) this.led.set(group.shardId, this.ledShard(group, nowMs));
    }
  }

  private ledShard(group: Group, nowMs: number): LedShard {
    const onCompared = (index: number, difference: ReplicaDifference | undefined): void => {
      this.counters.shardsCompared++;
      if (difference === undefined) return;
      this.counters.differencesFound++;
      this.parts.logger.error(
        { shardId: group.shardId, index, ...difference },
        'the replicas of a shard differ: one that differs from the majority is replaced (docs/operations.md#replicas-that-differ)',
      );
    };
    const parts = {
      ...this.parts,
      ask: (replicaId: ReplicaId, index: number, isWhole: boolean): void => this.ask(group, replicaId, index, isWhole),
      tellOutvoted: (replicaId: ReplicaId, index: number, mayGo: boolean): void =>
        this.tellOutvoted(group, replicaId, index, mayGo),
      onCompared,
    };
    return new LedShard(parts, group, nowMs);
  }

  private ask(group: Group, replicaId: ReplicaId, index: number, isWhole: boolean): void {
    const { shardId } = group;
    if (replicaId === group.replicaId) {
      const answer = digestAnswer(this.parts.store, group, index, isWhole);
      this.led.get(shardId)?.hear(index, isWhole, answer, this.parts.clock.nowMs());
      return;
    }
    const replyTo = `${this.inbox}.${shardId}-${index}-${isWhole ? 'whole' : 'root'}`;
    this.send(group, replicaId, { op: 'digest', shardId, index, isWhole }, replyTo);
  }

  private hear({ subject, payload, noResponders }: BusMessage): void {
    const [shardId, index, what] = subject.slice(this.inbox.length + 1).split('-');
    const answer = noResponders ? undefined : (JSON.parse(payload.toString()) as AdminAnswer);
    // A replica that refuses the request is treated as unreachable.
    if (answer === undefined || !('digest' in answer)) return;
    const shard = this.led.get(Number(shardId) as ShardId);
    shard?.hear(Number(index), what === 'whole', answer.digest, this.parts.clock.nowMs());
  }

  private tellOutvoted(group: Group, replicaId: ReplicaId, index: number, mayGo: boolean): void {
    const { shardId } = group;
    if (replicaId === group.replicaId) this.parts.onOutvoted(group, index, mayGo);
    else this.send(group, replicaId, { op: 'outvoted', shardId, replicaId, index, mayGo });
  }

  private send(group: Group, replicaId: ReplicaId, request: AdminRequest, replyTo?: string): void {
    const { bus, options } = this.parts;
    const node = group.nodes.get(replicaId);
    if (node === undefined) return;
    const subject = adminSubject(options.cluster, node);
    bus.publish('client', subject, Buffer.from(JSON.stringify(request)), replyTo === undefined ? {} : { replyTo });
  }

  /**
   * Reports the comparisons of the shards led here, and schedules new ones for the shards in `order`. Throws CONFIG if
   * the cluster's feature level has no digest entries yet.
   */
  tell(order: readonly ShardId[]): ShardComparisons {
    const { clock, maps } = this.parts;
    if (order.length > 0 && !supports(maps.featureLevel, 'digests')) {
      const message = `comparing replicas requires feature level ${levelFor('digests')}, but the cluster has ${levelOf(maps.current)}; upgrade all nodes`;
      throw new RingraftError('CONFIG', message);
    }
    const nowMs = clock.nowMs();
    this.noteLed(nowMs);
    this.led.order(order);
    if (order.length > 0) this.lookMs = nowMs;
    return this.led.report(nowMs);
  }
}
