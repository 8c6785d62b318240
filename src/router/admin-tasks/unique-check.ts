/**
 * The check that makes an index unique: wait until it is built, make the shards enforce it, and compare the existing
 * values. The manager runs it.
 *
 * Invariant: the comparison begins only when every shard's log has the rule, and the transactions from before the rule
 * have ended. A duplicate is therefore either seen or refused.
 */
import { type Clock, lowest, supports } from '../../base/index.js';
import type { WithAdmin } from '../../protocol/calls/index.js';
import {
  type BucketIndex,
  type ClusterMap,
  type DuplicateIndexValues,
  enforcesUniqueness,
  featureLevelOf,
  findIndexById,
  type NodeStatus,
  type UniqueCheckProgress,
} from '../../protocol/wire/index.js';
import type { RouterParts } from '../index.js';
import { findDuplicateValues } from './duplicate-values.js';

export type IndexClient = Pick<RouterParts, 'find' | 'get' | 'bucketNamed'> & WithAdmin<'manage' | 'nodeStatus'>;

/** The timeout of a status request. A healthy node responds sooner. */
const statusTimeoutMs = 2000;
/** How long the wait for the shards counts as progress. It covers the end of transactions whose clients have crashed. */
const maxEnforcementMs = 30_000;
const readsPerPhaseText = 10_000;

const ledShardsOf = ({ shards }: NodeStatus) => shards.filter(({ role }) => role === 'leader');

function findShardWithoutLeader({ shards }: ClusterMap, statuses: readonly NodeStatus[]): number | undefined {
  const ledShards = new Set(statuses.flatMap(ledShardsOf).map(({ shardId }) => shardId));
  return shards.find(({ id }) => !ledShards.has(id))?.id;
}

/** Resolves as soon as every shard's leader has responded, so that a silent follower delays nothing. */
function fetchLeaderStatuses(client: IndexClient, map: ClusterMap): Promise<readonly NodeStatus[]> {
  const nodes = new Set(
    map.shards.flatMap(({ replicas, leaving }) => [...replicas.map(({ nodeId }) => nodeId), ...leaving]),
  );
  const shardIds = new Set(map.shards.map(({ id }) => id));
  const statuses: NodeStatus[] = [];
  return new Promise((resolve) => {
    const onStatus = (status: NodeStatus): void => {
      if (ledShardsOf(status).some(({ shardId }) => shardIds.has(shardId))) statuses.push(status);
      if (findShardWithoutLeader(map, statuses) === undefined) resolve([...statuses]);
    };
    const requests = Array.from(nodes, (node) => client.admin.nodeStatus(node, statusTimeoutMs).then(onStatus));
    void Promise.allSettled(requests).then(() => resolve(statuses));
  });
}

type IndexReadiness = {
  /** It was read after the leaders responded, so it has every shard that was split off until then. */
  readonly map: ClusterMap;
  /** The other fields count only if there is none. */
  readonly shardWithoutLeader: number | undefined;
  /** From 0 to 1, on the slowest node that leads a shard. */
  readonly builtFraction: number;
  readonly isEnforced: boolean;
};

/** Asks the shards' leaders about the index. */
export async function fetchIndexReadiness(
  client: IndexClient,
  readMap: () => ClusterMap | Promise<ClusterMap>,
  indexId: number,
): Promise<IndexReadiness> {
  const statuses = await fetchLeaderStatuses(client, await readMap());
  const map = await readMap();
  const checkEpoch = findIndexById(map.buckets, indexId)?.index.check?.epoch ?? 0;
  const states = statuses.map(({ indexes }) => indexes?.find(({ id }) => id === indexId));
  return {
    map,
    shardWithoutLeader: findShardWithoutLeader(map, statuses),
    builtFraction: lowest(
      states.map((state) => state?.part ?? 0),
      1,
    ),
    isEnforced: states.every((state) => state?.ruleEpoch !== undefined && state.ruleEpoch >= checkEpoch),
  };
}

type UniqueCheckDeps = {
  readonly clock: Clock;
  /** Ends the comparison. */
  readonly signal: AbortSignal;
  readonly readMap: () => ClusterMap | Promise<ClusterMap>;
  /** Sets the index to `checking`. */
  readonly enforce: () => Promise<unknown>;
};

export class UniqueCheck {
  progress: UniqueCheckProgress = { phase: 'building', fraction: 0, steps: 0 };
  private enforcementDeadlineMs: number | undefined;
  /** The most that one comparison has read. One that starts over makes progress only beyond this. */
  private maxReadCount = 0;

  constructor(
    private readonly deps: UniqueCheckDeps,
    private readonly indexId: number,
  ) {}

  /** Does what is possible now. Resolves with the result of the comparison, or with undefined if it must be called again. */
  async advance(client: IndexClient): Promise<DuplicateIndexValues | undefined> {
    const { clock, readMap, enforce } = this.deps;
    const { map, shardWithoutLeader, builtFraction, isEnforced } = await fetchIndexReadiness(
      client,
      readMap,
      this.indexId,
    );
    const found = findIndexById(map.buckets, this.indexId);
    if (found?.index.unique === undefined || found.index.unique === 'kept') return undefined;
    const { bucket, index } = found;
    if (shardWithoutLeader !== undefined) this.reportBlocked(`waiting for a leader of shard ${shardWithoutLeader}`);
    // The fraction stands still while a shard builds another index or an ordered bucket, so any build is progress.
    else if (builtFraction < 1) this.report('building', builtFraction, true);
    else if (enforcesUniqueness(index) && isEnforced) return this.compare(client, map, bucket.name, index);
    else {
      this.enforcementDeadlineMs ??= clock.nowMs() + maxEnforcementMs;
      this.report('updating all shards', 0, clock.nowMs() < this.enforcementDeadlineMs);
      if (!enforcesUniqueness(index)) await enforce();
    }
    return undefined;
  }

  reportBlocked(reason: string): void {
    this.report(reason, 0, false);
  }

  private async compare(
    client: IndexClient,
    map: ClusterMap,
    name: string,
    index: BucketIndex,
  ): Promise<DuplicateIndexValues | undefined> {
    let readCount = 0;
    let phase = 'comparing the values';
    const onRead = (): void => {
      if (++readCount % readsPerPhaseText === 0) phase = `${readCount} values compared`;
      if (readCount <= this.maxReadCount) return;
      this.maxReadCount = readCount;
      this.report(phase, 1, true);
    };
    const duplicates = await findDuplicateValues(
      client,
      { name, index: index.name },
      { onRead, signal: this.deps.signal, comparesDigits: supports(featureLevelOf(map), 'exactUniqueIntegers') },
    );
    // The scan went by names, which may have passed to another bucket or index.
    const found = findIndexById((await this.deps.readMap()).buckets, this.indexId);
    return found?.bucket.name === name && found.index.unique === 'checking' ? duplicates : undefined;
  }

  private report(phase: string, fraction: number, isAdvancing: boolean): void {
    this.progress = { phase, fraction, steps: this.progress.steps + Number(isAdvancing) };
  }
}
