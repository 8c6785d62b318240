/**
 * Schedules consistency checks (scrubbing) of the shards led here: their replicas' digests are compared periodically
 * and on admin request. `ShardScrubber` runs the comparison of one shard. Differences are reported in admin responses and to
 * the outvoted replica.
 */
import type { ReplicaId, ShardId } from '../../../base/index.js';
import { NodeCalls } from '../../../protocol/transport/index.js';
import {
  type AdminRequest,
  adminSubject,
  type DigestResponse,
  type HashText,
  isMoving,
  type ReplicaDifference,
  type ShardComparisons,
} from '../../../protocol/wire/index.js';
import type { ShardDigest, StateMachine } from '../../../storage/state-machine/index.js';
import { ScrubSchedule } from '../../leaderless/index.js';
import type { HostContext } from '../context.js';
import type { RaftGroup } from '../groups/group.js';
import { ShardScrubber } from './shard-scrubber.js';

/** The maximum number of concurrent comparisons. Each one pins an engine snapshot from when it began. */
const maxConcurrentComparisons = 4;
/** How long a periodic comparison waits for other work (`mustPostpone`), which may never pause. */
const maxPostponementMs = 12 * 3_600_000;
const checkIntervalMs = 1000;
/** The polling interval while a comparison is running or queued. */
const busyCheckIntervalMs = 100;

export type ComparisonsDeps = HostContext & {
  /** Called when the local replica's digest differs from the majority's. See `StateDamageHandler`. */
  readonly onOutvoted: (group: RaftGroup, index: number, canReplace: boolean) => void;
};

export class ReplicaComparisons {
  private readonly scrubbersByShard = new ScrubSchedule<ShardScrubber>();
  private readonly calls: NodeCalls;
  private nextCheckMs = 0;
  readonly counters = { shardsCompared: 0, differencesFound: 0 };

  constructor(private readonly deps: ComparisonsDeps) {
    this.calls = new NodeCalls(deps);
  }

  stop(): void {
    this.calls.close();
  }

  onTick(nowMs: number): void {
    const { groups, localMap } = this.deps;
    // Nothing is proposed before bootstrap: a node that starts late takes any entry in the system shard's log as proof
    // of it.
    if (!localMap.isFounded || nowMs < this.nextCheckMs || groups.isShuttingDown) return;
    this.refreshLedShards(nowMs);
    const { runningShards } = this.scrubbersByShard;
    for (const [id, scrubber] of this.scrubbersByShard) {
      if (scrubber.advance(nowMs)) runningShards.add(id);
      else runningShards.delete(id);
    }
    const dueShards = this.scrubbersByShard.dueShards(nowMs, ({ dueMs }) => dueMs);
    const requestedShards = dueShards.filter(([, { isRequested }]) => isRequested);
    const isOverdue = runningShards.size === 0 && dueShards.some(([, { dueMs }]) => nowMs - dueMs >= maxPostponementMs);
    const mustWait = dueShards.length > 0 && !isOverdue && this.mustPostpone;
    const shardsToStart = requestedShards.length > 0 || mustWait ? requestedShards : dueShards.slice(0, 1);
    for (const [, scrubber] of shardsToStart.slice(0, Math.max(0, maxConcurrentComparisons - runningShards.size)))
      scrubber.begin(nowMs);
    this.nextCheckMs = nowMs + (runningShards.size + dueShards.length > 0 ? busyCheckIntervalMs : checkIntervalMs);
  }

  /**
   * Whether a periodic comparison waits:
   * 1. For the digests on this node, whichever leader began them. They share one rate, so several at once end no sooner,
   *    and each keeps old write buffers and table indexes in memory.
   * 2. While replicas move, because a digest costs each replica as much as sending a snapshot.
   * 3. For compactions, because a digest keeps the files that they replace on disk.
   */
  private get mustPostpone(): boolean {
    const { store, localMap } = this.deps;
    return store.digests.isBusy || localMap.current.shards.some(isMoving) || (store.compactionDebt?.bytes ?? 0) > 0;
  }

  /** Updates `scrubbersByShard` to the shards that this node leads now. */
  private refreshLedShards(nowMs: number): void {
    const { groups } = this.deps;
    for (const [id, { group, term }] of this.scrubbersByShard) {
      const isLed = groups.get(id) === group && group.raft.isLeader && group.raft.currentTerm === term;
      if (isLed) continue;
      group.digestDifference = undefined;
      this.scrubbersByShard.delete(id);
      this.scrubbersByShard.runningShards.delete(id);
    }
    for (const group of groups) {
      if (group.raft.isLeader && !this.scrubbersByShard.has(group.shardId))
        this.scrubbersByShard.set(group.shardId, this.createScrubber(group, nowMs));
    }
  }

  private createScrubber(group: RaftGroup, nowMs: number): ShardScrubber {
    const onCompared = (index: number, difference: ReplicaDifference | undefined): void => {
      this.counters.shardsCompared++;
      if (difference === undefined) return;
      this.counters.differencesFound++;
      this.deps.logger.error(
        { shardId: group.shardId, index, ...difference },
        'the replicas of a shard differ: one that differs from the majority is replaced (docs/operations.md#replicas-that-differ)',
      );
    };
    const deps = {
      ...this.deps,
      requestDigest: (replicaId: ReplicaId, index: number, isFullDigest: boolean): void =>
        this.requestDigest(group, replicaId, index, isFullDigest),
      notifyOutvoted: (replicaId: ReplicaId, index: number, canReplace: boolean): void =>
        this.notifyOutvoted(group, replicaId, index, canReplace),
      onCompared,
    };
    return new ShardScrubber(deps, group, nowMs);
  }

  private requestDigest(group: RaftGroup, replicaId: ReplicaId, index: number, isFullDigest: boolean): void {
    const { store, clock, options } = this.deps;
    const { shardId } = group;
    const onDigest = (digest: DigestResponse): void =>
      this.scrubbersByShard.get(shardId)?.onResponse(index, isFullDigest, digest, clock.nowMs());
    const node = group.nodes.get(replicaId);
    if (replicaId === group.replicaId) onDigest(buildDigestResponse(store, group, index, isFullDigest));
    else if (node !== undefined) {
      const request: AdminRequest = { op: 'digest', shardId, index, isWhole: isFullDigest };
      this.calls.call(adminSubject(options.cluster, node), request, ({ digest }) => {
        // A replica that refuses the request is treated as unreachable.
        if (digest !== undefined) onDigest(digest);
      });
    }
  }

  private notifyOutvoted(group: RaftGroup, replicaId: ReplicaId, index: number, canReplace: boolean): void {
    const { bus, options, onOutvoted } = this.deps;
    const node = group.nodes.get(replicaId);
    if (replicaId === group.replicaId) onOutvoted(group, index, canReplace);
    else if (node !== undefined) {
      const request: AdminRequest = { op: 'outvoted', shardId: group.shardId, replicaId, index, mayGo: canReplace };
      bus.publish('client', adminSubject(options.cluster, node), Buffer.from(JSON.stringify(request)));
    }
  }

  /** Reports the comparisons of the shards led here, and schedules new ones for the shards in `requestedShardIds`. */
  scheduleAndReport(requestedShardIds: readonly ShardId[]): ShardComparisons {
    const nowMs = this.deps.clock.nowMs();
    this.refreshLedShards(nowMs);
    this.scrubbersByShard.request(requestedShardIds);
    if (requestedShardIds.length > 0) this.nextCheckMs = nowMs;
    return this.scrubbersByShard.report(nowMs);
  }
}

const formatHash = (hash: bigint): HashText => hash.toString(16).padStart(16, '0');

const digestDetails = ({ tree, buckets }: ShardDigest): Pick<DigestResponse, 'leaves' | 'buckets'> => ({
  leaves: tree.encode().toString('base64'),
  buckets: [...buckets].map(([id, hash]) => [id, formatHash(hash)]),
});

/** Builds a replica's response to a request for its state digest at a log index. */
export function buildDigestResponse(
  { digests, damagedShards }: Pick<StateMachine, 'digests' | 'damagedShards'>,
  { shardId, replicaId, raft }: RaftGroup,
  index: number,
  isFullDigest: boolean,
): DigestResponse {
  if (damagedShards.reasonOf(shardId) !== undefined) return { replicaId, state: 'damaged' };
  const { newest, inProgressIndex } = digests.digestsOf(shardId);
  if (newest?.index === index) {
    return {
      replicaId,
      state: 'ready',
      root: formatHash(newest.tree.root),
      ...(isFullDigest ? digestDetails(newest) : {}),
    };
  }
  return { replicaId, state: inProgressIndex === index || raft.appliedIndex < index ? 'pending' : 'missed' };
}
