/**
 * Reads buckets from the surviving replicas, for an export or a backup without a majority.
 *
 * Invariants:
 * 1. Each range is read from the replica with the highest applied index. If that one fails, the next one continues
 *    after the last key.
 * 2. An empty replica is never read, because it would make a lost range look like a range without keys.
 * 3. A range that no replica serves is an error. With `allowsMissingRanges` it is recorded in `missing` instead.
 */

import {
  type Clock,
  hasCode,
  highest,
  keyAfter,
  noMajorityCodes,
  orderedPrefix,
  pause,
  pauseUnlessAborted,
  RingraftError,
} from '../../../../base/index.js';
import { pluralize } from '../../../../base/text/index.js';
import type { DirectClient } from '../../../../client/direct/index.js';
import {
  type ClusterClient,
  commonRingKey,
  type ScanItem,
  type ScanOptions,
  scanBounds,
} from '../../../../protocol/calls/index.js';
import { ringHash } from '../../../../protocol/ring/index.js';
import {
  type ClusterMap,
  findLiveBucket,
  leaderlessShards,
  type MapShard,
  type ShardStatus,
} from '../../../../protocol/wire/index.js';
import type { MissingRange } from '../../../backup/index.js';
import { replicaOf, type SurveyedNode, surveyNodes } from '../../../health/index.js';
import { formatArcRange } from '../../output/ring-arcs.js';

export type SurvivorsDeps = {
  readonly client: ClusterClient & Pick<DirectClient, 'scanReplicas'>;
  readonly clock: Clock;
  readonly signal: AbortSignal;
  readonly timeoutMs: number;
  readonly stallTimeoutMs: number;
  readonly allowsMissingRanges: boolean;
  readonly warn: (line: string) => void;
};

type SalvagedBucket = { readonly name: string; readonly mode: string };
type BucketScan = { readonly bucket: SalvagedBucket; readonly options: ScanOptions };
type SurvivingReplica = ShardStatus & { readonly nodeId: string };

const pollMs = 200;

const nodesOf = ({ replicas, leaving }: MapShard): string[] => [...replicas.map(({ nodeId }) => nodeId), ...leaving];

/** A node that has just started is still replaying its log. */
const isReplaying = ({ leaderNode, damage, appliedIndex, commitIndex }: ShardStatus): boolean =>
  leaderNode === null && damage === null && appliedIndex < commitIndex;

export const missingRangesText = (missing: readonly MissingRange[]): string =>
  missing
    .map(({ shard, arcStart, arcEnd, nodes, isLeaderless }) => {
      const range = `${formatArcRange(arcStart, arcEnd)}${isLeaderless ? ' of leaderless buckets' : ''}`;
      return `shard ${shard} (${range}, on ${nodes.join(' ')})`;
    })
    .join(', ');

/** Merges the streams. Each must be in key order, and no two may have the same key. */
async function* mergeInKeyOrder(streams: readonly AsyncGenerator<ScanItem>[]): AsyncGenerator<ScanItem> {
  const firstResults = await Promise.all(streams.map(async (stream) => ({ stream, next: await stream.next() })));
  const heads = firstResults.flatMap(({ stream, next }) => (next.done ? [] : [{ stream, item: next.value }]));
  while (heads.length > 0) {
    const head = heads.reduce((a, b) => (Buffer.compare(b.item.key, a.item.key) < 0 ? b : a));
    yield head.item;
    const next = await head.stream.next();
    if (next.done) heads.splice(heads.indexOf(head), 1);
    else head.item = next.value;
  }
}

const maxReviewMs = 3000;

/** A node that responds only through another nats-server cannot be read from. */
const withinReach = (node: SurveyedNode): SurveyedNode =>
  node.status?.seenThrough === undefined ? node : { id: node.id, state: 'silent', status: undefined };

export class Survivors {
  private readonly missingRanges = new Map<string, MissingRange>();

  private constructor(
    private readonly deps: SurvivorsDeps,
    readonly map: ClusterMap,
    private readonly surveyedNodes: readonly SurveyedNode[],
  ) {}

  static async find(deps: SurvivorsDeps, fetchMap: () => Promise<ClusterMap>): Promise<Survivors> {
    const { client, clock, signal, timeoutMs, stallTimeoutMs } = deps;
    const deadlineMs = clock.nowMs() + stallTimeoutMs;
    let map = await fetchMap();
    for (let isFirst = true; ; isFirst = false) {
      if (signal.aborted) throw new RingraftError('CLOSED', 'interrupted');
      const ids = map.nodes.map(({ id }) => id);
      const survey = await surveyNodes(client, ids, timeoutMs);
      // Such a response makes the client review its server, so the nodes within reach may change, and their map.
      if (isFirst && survey.some(({ status }) => status?.seenThrough !== undefined)) {
        await pauseUnlessAborted(clock, maxReviewMs, signal);
        map = await fetchMap();
        continue;
      }
      const nodes = survey.map(withinReach);
      const isReplayDone = !nodes.some(({ status }) => status?.shards.some(isReplaying));
      if (isReplayDone || clock.nowMs() >= deadlineMs) return new Survivors(deps, map, nodes);
      await pause(clock, pollMs);
    }
  }

  /** The nodes that respond. */
  get nodes(): readonly string[] {
    return this.surveyedNodes.filter(({ status }) => status !== undefined).map(({ id }) => id);
  }

  /** The ranges without a replica that `findMissingRanges` and `scan` have found so far. */
  get missing(): readonly MissingRange[] {
    return [...this.missingRanges.values()].sort((a, b) => a.arcStart - b.arcStart);
  }

  /**
   * The number of log entries that no replica has applied, in shards without a leader. They may have been acknowledged.
   */
  get unappliedEntries(): number {
    let entryCount = 0;
    for (const { id } of this.map.shards) {
      const replicas = this.replicasOf(id);
      const [bestReplica] = replicas;
      if (bestReplica === undefined || replicas.some(({ role }) => role === 'leader')) continue;
      entryCount +=
        highest(
          replicas.map(({ lastIndex }) => lastIndex),
          0,
        ) - bestReplica.appliedIndex;
    }
    return entryCount;
  }

  /** Finds the ranges of these buckets that have no replica, before anything is written. */
  findMissingRanges(buckets: readonly SalvagedBucket[], options: ScanOptions = {}): void {
    for (const bucket of buckets) {
      for (const shard of this.shardsOf({ bucket, options })) {
        if (this.sourceNodesOf(shard).length === 0) this.recordMissing(shard);
      }
    }
    this.throwIfMissing();
  }

  /** Yields the bucket's items in key order. */
  scan(bucket: SalvagedBucket, options: ScanOptions = {}): AsyncGenerator<ScanItem> {
    const bucketScan = { bucket, options };
    return this.readShards(bucketScan, this.shardsOf(bucketScan), 0);
  }

  private shardsOf({ bucket, options }: BucketScan): readonly MapShard[] {
    const shards = bucket.mode === 'leaderless' ? leaderlessShards(this.map) : this.map.shards;
    const keyRange = scanBounds(options);
    const ringTag = findLiveBucket(this.map.buckets, bucket.name)?.ringTag;
    const placementKey = ringTag === undefined ? keyRange && commonRingKey(keyRange) : orderedPrefix(ringTag);
    if (placementKey === undefined) return shards;
    const position = ringHash(placementKey);
    return shards.filter(({ arcStart, arcEnd }) => position >= arcStart && position < arcEnd);
  }

  /** Returns the shard's non-empty replicas: the most advanced first, and damaged ones last. */
  private replicasOf(shardId: number): readonly SurvivingReplica[] {
    const replicas = this.surveyedNodes.flatMap((node) => {
      const replica = replicaOf(node, shardId);
      return replica === undefined || replica.appliedIndex === 0 ? [] : [{ ...replica, nodeId: node.id }];
    });
    const damageRank = ({ damage }: SurvivingReplica): number => (damage === null ? 0 : 1);
    return replicas.sort((a, b) => damageRank(a) - damageRank(b) || b.appliedIndex - a.appliedIndex);
  }

  /**
   * The nodes to read a shard from, in order. A node that has not yet applied the split that created the shard has its
   * keys in the parent shard.
   */
  private sourceNodesOf(shard: MapShard): readonly string[] {
    const parentShard = this.map.shards.find(({ id }) => id === shard.split?.from);
    const possiblyUnsplitNodes = this.surveyedNodes
      .filter((node) => nodesOf(shard).includes(node.id) && replicaOf(node, shard.id) === undefined)
      .map(({ id }): string => id);
    const unsplitNodes =
      parentShard === undefined
        ? []
        : this.sourceNodesOf(parentShard).filter((node) => possiblyUnsplitNodes.includes(node));
    return [...this.replicasOf(shard.id).map(({ nodeId }) => nodeId), ...unsplitNodes];
  }

  private recordMissing(shard: MapShard): void {
    const { id, arcStart, arcEnd } = shard;
    const isPreSplitRange = this.map.shards.some(
      (currentShard) => currentShard.id === id && currentShard.arcEnd !== arcEnd,
    );
    const range = {
      shard: id,
      arcStart,
      arcEnd,
      nodes: nodesOf(shard),
      ...(isPreSplitRange && { isLeaderless: true }),
    };
    this.missingRanges.set(`${arcStart}-${arcEnd}`, range);
  }

  private throwIfMissing(): void {
    const { missing } = this;
    if (missing.length === 0 || this.deps.allowsMissingRanges) return;
    const problem = `no replica is available for ${pluralize(missing.length, 'range')} of the ring: ${missingRangesText(missing)}`;
    throw new RingraftError('NO_LEADER', `${problem}; start one of those nodes, or add --partial to save the rest`);
  }

  /** `sourceIndex` is the number of sources that have already failed for these shards. */
  private async *readShards(
    bucketScan: BucketScan,
    shards: readonly MapShard[],
    sourceIndex: number,
  ): AsyncGenerator<ScanItem> {
    const shardsByNode = new Map<string, MapShard[]>();
    for (const shard of shards) {
      const node = this.sourceNodesOf(shard)[sourceIndex];
      if (node === undefined) this.recordMissing(shard);
      else shardsByNode.set(node, [...(shardsByNode.get(node) ?? []), shard]);
    }
    this.throwIfMissing();
    yield* mergeInKeyOrder(
      [...shardsByNode].map(([node, nodeShards]) => this.readFromNode(bucketScan, node, nodeShards, sourceIndex)),
    );
  }

  private async *readFromNode(
    { bucket, options }: BucketScan,
    node: string,
    shards: readonly MapShard[],
    sourceIndex: number,
  ): AsyncGenerator<ScanItem> {
    const { client, timeoutMs, stallTimeoutMs, warn } = this.deps;
    const scanOptions = { ...options, timeoutMs, stallTimeoutMs, withExpiry: true };
    let lastKey: Buffer | undefined;
    try {
      for await (const item of client.scanReplicas(bucket.name, node, shards, scanOptions)) {
        lastKey = item.key;
        yield item;
      }
    } catch (error) {
      if (!hasCode(error, noMajorityCodes, 'BUSY', 'CORRUPT')) throw error;
      const remainingScan = {
        bucket,
        options: lastKey === undefined ? options : { ...options, gte: keyAfter(lastKey) },
      };
      if (shards.length > 1) {
        // Retry each shard separately, so that one bad replica does not rule out the node's other replicas.
        yield* mergeInKeyOrder(shards.map((shard) => this.readFromNode(remainingScan, node, [shard], sourceIndex)));
        return;
      }
      warn(
        `${node} cannot serve shard ${shards[0]?.id} of bucket ${bucket.name} (${error.code}); looking for another replica`,
      );
      yield* this.readShards(remainingScan, shards, sourceIndex + 1);
    }
  }
}
