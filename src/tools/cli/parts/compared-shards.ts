/** Requests consistency checks of shards, for both Raft and leaderless replicas, and waits for the results. */
import type { ShardId } from '../../../base/index.js';
import { waitUntil } from '../../../client/admin/index.js';
import type { RingraftClient } from '../../../client/core/index.js';
import type { ClusterMap, ShardComparison } from '../../../protocol/wire/index.js';
import {
  type AllComparisons,
  type ComparisonKind,
  fetchComparisons,
  type ReportedComparisons,
} from '../../health/index.js';
import { startGauge } from '../../terminal/index.js';
import type { Context } from '../frame/context.js';

/** The shards to check, by kind of replica. `ComparedShards` holds the results, in shard order. */
export type SelectedShards = Readonly<Record<ComparisonKind, readonly ShardId[]>>;
export type ComparedShards = Readonly<Record<ComparisonKind, readonly ShardComparison[]>>;

/** Tracks the pending comparisons of one kind. */
class Awaited {
  private readonly done = new Map<ShardId, ShardComparison>();
  /** The shards whose comparison must be requested: all at first, and later those whose node has lost the request. */
  order: readonly ShardId[];

  constructor(
    private readonly shards: readonly ShardId[],
    private readonly before: ReportedComparisons,
  ) {
    this.order = shards;
  }

  note({ found, underWay }: ReportedComparisons): void {
    for (const id of this.shards) {
      const comparison = found.get(id);
      const isNew = comparison !== undefined && comparison.index > (this.before.found.get(id)?.index ?? 0);
      if (isNew && !underWay.has(id)) this.done.set(id, comparison);
    }
    this.order = this.shards.filter((id) => !this.done.has(id) && !underWay.has(id));
  }

  isWaitingFor(id: ShardId): boolean {
    return this.shards.includes(id) && !this.done.has(id);
  }

  get results(): readonly ShardComparison[] {
    return [...this.done.values()].sort((one, other) => one.shardId - other.shardId);
  }
}

/** Returns undefined after Ctrl-C. `before` holds the earlier results, so that new ones can be recognized. */
export async function compareShards(
  context: Context,
  client: RingraftClient,
  map: ClusterMap,
  shards: SelectedShards,
  before: AllComparisons,
  limitMs: number | undefined,
): Promise<ComparedShards | undefined> {
  const all = [...new Set([...shards.led, ...shards.leaderless])];
  const led = new Awaited(shards.led, before.led);
  const leaderless = new Awaited(shards.leaderless, before.leaderless);
  const countDone = (): number => all.filter((id) => !led.isWaitingFor(id) && !leaderless.isWaitingFor(id)).length;
  const gauge = startGauge(context.io, 'comparing replicas', 'shards');
  const obstacle = (): string => {
    if (led.order[0] !== undefined) return `waiting for the leader of shard ${led.order[0]}`;
    return leaderless.order[0] === undefined
      ? ''
      : `waiting for a node with a leaderless replica of shard ${leaderless.order[0]}`;
  };
  const look = async (): Promise<boolean> => {
    const order = { led: led.order, leaderless: leaderless.order };
    const told = await fetchComparisons(client, map, context.timeoutMs, order);
    led.note(told.led);
    leaderless.note(told.leaderless);
    gauge.show(countDone(), all.length, obstacle());
    return countDone() === all.length;
  };
  const unmet = (): string => `${countDone()} of ${all.length} shards have been compared`;
  const onSilence = (reason: string): void => gauge.show(countDone(), all.length, reason);
  try {
    const isDone = await waitUntil(context, { unmet, timeoutMs: limitMs, look, onSilence });
    return isDone ? { led: led.results, leaderless: leaderless.results } : undefined;
  } finally {
    gauge.stop();
  }
}
