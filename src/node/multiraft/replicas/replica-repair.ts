/**
 * Replaces replicas of this node that must not go on: their log is damaged, or somebody asked for it.
 *
 * What such a replica acknowledged or voted may be lost, so it never speaks again under its id (docs/pitfalls.md 23, 35;
 * "Protocol-Aware Recovery", FAST'18). The node draws a new id, asks the shard's leader to take it in as a learner, and
 * begins an empty replica under it; the leader brings it up to date and swaps it for the old one (`membership.ts`).
 *
 * Invariants:
 * 1. An id that was drawn is used for one replica only: it is durable in the log before the replica exists, and a life
 *    that ends before that draws another.
 * 2. Nothing of the old replica is removed before the leader has answered.
 * 3. A new replica is in a directory that is marked for as great a feature level as its leader's: this node's map may be older
 *    than the level that is in force.
 */
import {
  type Clock,
  drawReplicaId,
  firstFeatureLevel,
  type Logger,
  newestFeatureLevel,
  type Random,
  type ReplicaId,
  type ShardId,
  type Timer,
} from '../../../base/index.js';
import type { Bus, BusSubscription } from '../../../protocol/transport/index.js';
import { type AdminAnswer, type AdminRequest, adminSubject, type MapShard } from '../../../protocol/wire/index.js';
import type { Group } from '../groups/group.js';
import type { RaftGroups } from '../groups/groups.js';
import type { HostOptions } from '../groups/options.js';
import type { LocalMap } from '../map/local-map.js';
import type { DamagedReplica } from './open-groups.js';

/** After the first question; each later one waits twice as long as the one before, up to the most. */
const askAgainMs = 20;
const maxBetweenMs = 250;

/** What the leader of the shard is asked, for a replica of this node to be taken in. */
export const replacementRequest = (
  { nodeId, highestLevel: level = newestFeatureLevel }: HostOptions,
  shardId: ShardId,
  newReplicaId: ReplicaId,
): AdminRequest => ({ op: 'replaceReplica', shardId, nodeId, newReplicaId, level });

type Repair = DamagedReplica & { readonly newId: ReplicaId; isCreating: boolean };

export type ReplicaRepairParts = {
  readonly bus: Bus;
  readonly clock: Clock;
  readonly random: Random;
  readonly logger: Logger;
  readonly options: HostOptions;
  readonly maps: LocalMap;
  readonly groups: RaftGroups;
  /** Begins the empty replica, in a directory that is marked for `level`; see `createReplica`. */
  readonly create: (shard: MapShard, replicaId: ReplicaId, level: number) => Promise<Group>;
  /** The replica is there: from now on it takes part. */
  readonly onCreated: (group: Group) => void;
};

export class ReplicaRepair {
  private readonly repairs = new Map<ShardId, Repair>();
  private readonly inbox: string;
  private subscription: BusSubscription | undefined;
  private timer: Timer | undefined;
  private betweenMs = askAgainMs;
  private stopped = false;
  repaired = 0;

  constructor(private readonly parts: ReplicaRepairParts) {
    this.inbox = parts.bus.newInbox();
  }

  /** What waits to be replaced. */
  get waiting(): Iterable<DamagedReplica> {
    return this.repairs.values();
  }

  isWaiting(shardId: ShardId): boolean {
    return this.repairs.has(shardId);
  }

  /** Whether an old state is being cleared for its new replica. */
  get isCreating(): boolean {
    return [...this.repairs.values()].some(({ isCreating }) => isCreating);
  }

  /** `newId`: that the leader has taken in already. */
  add(replica: DamagedReplica, newId: ReplicaId = drawReplicaId(this.parts.random)): void {
    const { logger } = this.parts;
    this.repairs.set(replica.shardId, { ...replica, newId, isCreating: false });
    const { shardId, replicaId, reason } = replica;
    if (reason === undefined) logger.info({ shardId, newId }, 'asking to begin a replica');
    else
      logger.error({ shardId, replicaId, newId, reason }, 'a replica cannot go on and will be rebuilt from its leader');
    if (this.subscription !== undefined) this.askSoon();
  }

  /** The map places the shard elsewhere. One that is being created goes on, and is removed when it is there. */
  drop(shardId: ShardId): void {
    if (this.repairs.get(shardId)?.isCreating === false) this.repairs.delete(shardId);
  }

  start(): void {
    const { bus } = this.parts;
    this.subscription = bus.subscribe('client', `${this.inbox}.*`, (message) => {
      if (!message.noResponders) this.answered(message.subject, message.payload);
    });
    this.askSoon();
  }

  stop(): void {
    this.stopped = true;
    this.timer?.cancel();
    this.subscription?.unsubscribe();
  }

  /** The first answers say that the change is under way, and it seldom takes long. */
  private askSoon(): void {
    this.betweenMs = askAgainMs;
    this.ask();
  }

  private ask(): void {
    this.timer?.cancel();
    if (this.stopped) return;
    this.timer = this.parts.clock.after(this.betweenMs, () => this.ask());
    this.betweenMs = Math.min(2 * this.betweenMs, maxBetweenMs);
    this.askAll();
  }

  private askAll(): void {
    const { bus, options, maps } = this.parts;
    const { nodeId: self } = options;
    for (const { shardId, newId, isCreating } of this.repairs.values()) {
      if (isCreating) continue;
      const payload = JSON.stringify(replacementRequest(options, shardId, newId));
      const shard = maps.shard(shardId);
      const homes = [...(shard?.replicas ?? []).map(({ nodeId }) => nodeId), ...(shard?.leaving ?? [])];
      for (const nodeId of homes) {
        if (nodeId === self) continue;
        const subject = adminSubject(options.cluster, nodeId);
        bus.publish('client', subject, Buffer.from(payload), { replyTo: `${this.inbox}.${shardId}` });
      }
    }
  }

  private answered(subject: string, payload: Buffer): void {
    const shardId = Number(subject.slice(this.inbox.length + 1)) as ShardId;
    const repair = this.repairs.get(shardId);
    const answer = JSON.parse(payload.toString()) as AdminAnswer;
    if (repair === undefined || repair.isCreating || !('member' in answer) || answer.member !== repair.newId) return;
    const { maps, groups, create, onCreated } = this.parts;
    const shard = maps.shard(shardId);
    // A frozen node may have told a forced recovery of the old state.
    if (shard === undefined || groups.hasEnded) return;
    repair.isCreating = true;
    create(shard, repair.newId, answer.level ?? firstFeatureLevel).then(
      (group) => {
        this.repairs.delete(shardId);
        if (this.stopped) return;
        this.repaired++;
        onCreated(group);
      },
      (error: unknown) => groups.fail(error),
    );
  }
}
