/** Requests consistency checks of shards, for both Raft and leaderless replicas, and waits for the results. */
import type { ShardId } from '../../../../base/index.js';
import type { ClusterClient } from '../../../../protocol/calls/index.js';
import type { ClusterMap, ShardComparison } from '../../../../protocol/wire/index.js';
import { waitUntil } from '../../../../router/admin-tasks/index.js';
import {
  type AllComparisons,
  type ComparisonKind,
  fetchComparisons,
  type ReportedComparisons,
} from '../../../health/index.js';
import { startProgressGauge } from '../../../terminal/index.js';
import type { Context } from '../../frame/context.js';

/** The shards to check, by kind of replica. `ComparedShards` holds the results, in shard order. */
export type SelectedShards = Readonly<Record<ComparisonKind, readonly ShardId[]>>;
export type ComparedShards = Readonly<Record<ComparisonKind, readonly ShardComparison[]>>;

/** Tracks the pending comparisons of one kind. */
class PendingComparisons {
  private readonly completed = new Map<ShardId, ShardComparison>();
  /** The shards whose comparison must be requested: all at first, and later those whose node has lost the request. */
  shardsToRequest: readonly ShardId[];

  constructor(
    private readonly shards: readonly ShardId[],
    private readonly previous: ReportedComparisons,
  ) {
    this.shardsToRequest = shards;
  }

  recordReports({ latestByShard, underWay }: ReportedComparisons): void {
    for (const id of this.shards) {
      const comparison = latestByShard.get(id);
      const isNew = comparison !== undefined && comparison.index > (this.previous.latestByShard.get(id)?.index ?? 0);
      if (isNew && !underWay.has(id)) this.completed.set(id, comparison);
    }
    this.shardsToRequest = this.shards.filter((id) => !this.completed.has(id) && !underWay.has(id));
  }

  isWaitingFor(id: ShardId): boolean {
    return this.shards.includes(id) && !this.completed.has(id);
  }

  get results(): readonly ShardComparison[] {
    return [...this.completed.values()].sort((a, b) => a.shardId - b.shardId);
  }
}

/** Returns undefined after Ctrl-C. `previous` holds the earlier results, so that new ones can be recognized. */
export async function compareShards(
  context: Context,
  client: ClusterClient,
  map: ClusterMap,
  shards: SelectedShards,
  previous: AllComparisons,
  waitTimeoutMs: number | undefined,
): Promise<ComparedShards | undefined> {
  const allShardIds = [...new Set([...shards.led, ...shards.leaderless])];
  const raftPending = new PendingComparisons(shards.led, previous.led);
  const leaderlessPending = new PendingComparisons(shards.leaderless, previous.leaderless);
  const countDone = (): number =>
    allShardIds.filter((id) => !raftPending.isWaitingFor(id) && !leaderlessPending.isWaitingFor(id)).length;
  const gauge = startProgressGauge(context.io, 'comparing replicas', 'shards');
  const blockerText = (): string => {
    if (raftPending.shardsToRequest[0] !== undefined)
      return `waiting for the leader of shard ${raftPending.shardsToRequest[0]}`;
    return leaderlessPending.shardsToRequest[0] === undefined
      ? ''
      : `waiting for a node with a leaderless replica of shard ${leaderlessPending.shardsToRequest[0]}`;
  };
  const poll = async (): Promise<boolean> => {
    const shardsToRequest = { led: raftPending.shardsToRequest, leaderless: leaderlessPending.shardsToRequest };
    const reports = await fetchComparisons(client, map, context.timeoutMs, shardsToRequest);
    raftPending.recordReports(reports.led);
    leaderlessPending.recordReports(reports.leaderless);
    gauge.show(countDone(), allShardIds.length, blockerText());
    return countDone() === allShardIds.length;
  };
  const timeoutMessage = (): string => `${countDone()} of ${allShardIds.length} shards have been compared`;
  const onNoResponse = (reason: string): void => gauge.show(countDone(), allShardIds.length, reason);
  try {
    const isDone = await waitUntil(context, {
      describeUnmet: timeoutMessage,
      timeoutMs: waitTimeoutMs,
      poll,
      onTransientError: onNoResponse,
    });
    return isDone ? { led: raftPending.results, leaderless: leaderlessPending.results } : undefined;
  } finally {
    gauge.stop();
  }
}
