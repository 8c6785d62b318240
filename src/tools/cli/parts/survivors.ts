/**
 * Reads buckets from the surviving replicas, for an export or a backup without a majority.
 *
 * Invariants:
 * 1. Each range is read from the replica with the highest applied index. If that one fails, the next one continues
 *    after the last key.
 * 2. An empty replica is never read, because it would make a lost range look like a range without keys.
 * 3. A range that no replica serves is an error. With `isPartial` it is recorded in `missing` instead.
 */

import {
  type Clock,
  hasCode,
  highest,
  keyAfter,
  noMajorityCodes,
  orderedPrefix,
  pause,
  RingraftError,
} from '../../../base/index.js';
import { counted } from '../../../base/text/index.js';
import {
  oneOfSamePlace,
  type RingraftClient,
  type ScanItem,
  type ScanOptions,
  scanBounds,
} from '../../../client/core/index.js';
import { ringHash } from '../../../protocol/ring/index.js';
import {
  type ClusterMap,
  leaderlessShards,
  liveBucket,
  type MapShard,
  type ShardStatus,
} from '../../../protocol/wire/index.js';
import type { MissingRange } from '../../backup/index.js';
import { replicaOf, type SurveyedNode, survey } from '../../health/index.js';
import { arcRange } from './arcs.js';

export type SurvivorsParts = {
  readonly client: RingraftClient;
  readonly clock: Clock;
  readonly signal: AbortSignal;
  readonly timeoutMs: number;
  readonly stallTimeoutMs: number;
  readonly isPartial: boolean;
  readonly warn: (line: string) => void;
};

type Bucket = { readonly name: string; readonly mode: string };
type Reading = { readonly bucket: Bucket; readonly options: ScanOptions };
type Replica = ShardStatus & { readonly nodeId: string };

const pollMs = 200;

const nodesOf = ({ replicas, leaving }: MapShard): string[] => [...replicas.map(({ nodeId }) => nodeId), ...leaving];

/** A node that has just started is still replaying its log. */
const isReplaying = ({ leaderNode, damage, appliedIndex, commitIndex }: ShardStatus): boolean =>
  leaderNode === null && damage === null && appliedIndex < commitIndex;

export const missingWords = (missing: readonly MissingRange[]): string =>
  missing
    .map(({ shard, arcStart, arcEnd, nodes, isLeaderless }) => {
      const range = `${arcRange(arcStart, arcEnd)}${isLeaderless ? ' of leaderless buckets' : ''}`;
      return `shard ${shard} (${range}, on ${nodes.join(' ')})`;
    })
    .join(', ');

/** Merges the streams. Each must be in key order, and no two may have the same key. */
async function* inKeyOrder(streams: readonly AsyncGenerator<ScanItem>[]): AsyncGenerator<ScanItem> {
  const firsts = await Promise.all(streams.map(async (stream) => ({ stream, next: await stream.next() })));
  const heads = firsts.flatMap(({ stream, next }) => (next.done ? [] : [{ stream, item: next.value }]));
  while (heads.length > 0) {
    const head = heads.reduce((one, other) => (Buffer.compare(other.item.key, one.item.key) < 0 ? other : one));
    yield head.item;
    const next = await head.stream.next();
    if (next.done) heads.splice(heads.indexOf(head), 1);
    else head.item = next.value;
  }
}

export class Survivors {
  private readonly lost = new Map<string, MissingRange>();

  private constructor(
    private readonly parts: SurvivorsParts,
    readonly map: ClusterMap,
    private readonly surveyed: readonly SurveyedNode[],
  ) {}

  static async find(parts: SurvivorsParts, map: ClusterMap): Promise<Survivors> {
    const { client, clock, signal, timeoutMs, stallTimeoutMs } = parts;
    const deadlineMs = clock.nowMs() + stallTimeoutMs;
    const ids = map.nodes.map(({ id }) => id);
    for (;;) {
      if (signal.aborted) throw new RingraftError('CLOSED', 'interrupted');
      const nodes = await survey(client, ids, timeoutMs);
      const isSettled = !nodes.some(({ status }) => status?.shards.some(isReplaying));
      if (isSettled || clock.nowMs() >= deadlineMs) return new Survivors(parts, map, nodes);
      await pause(clock, pollMs);
    }
  }

  /** The nodes that respond. */
  get nodes(): readonly string[] {
    return this.surveyed.filter(({ status }) => status !== undefined).map(({ id }) => id);
  }

  /** The ranges without a replica that `check` and `scan` have found so far. */
  get missing(): readonly MissingRange[] {
    return [...this.lost.values()].sort((one, other) => one.arcStart - other.arcStart);
  }

  /**
   * The number of log entries that no replica has applied, in shards without a leader. They may have been acknowledged.
   */
  get unappliedEntries(): number {
    let entries = 0;
    for (const { id } of this.map.shards) {
      const replicas = this.replicasOf(id);
      const [best] = replicas;
      if (best === undefined || replicas.some(({ role }) => role === 'leader')) continue;
      entries +=
        highest(
          replicas.map(({ lastIndex }) => lastIndex),
          0,
        ) - best.appliedIndex;
    }
    return entries;
  }

  /** Finds the ranges of these buckets that have no replica, before anything is written. */
  check(buckets: readonly Bucket[], options: ScanOptions = {}): void {
    for (const bucket of buckets) {
      for (const shard of this.shardsOf({ bucket, options })) {
        if (this.sourcesOf(shard).length === 0) this.noteMissing(shard);
      }
    }
    this.refuseMissing();
  }

  /** Yields the bucket's items in key order. */
  scan(bucket: Bucket, options: ScanOptions = {}): AsyncGenerator<ScanItem> {
    const reading = { bucket, options };
    return this.read(reading, this.shardsOf(reading), 0);
  }

  private shardsOf({ bucket, options }: Reading): readonly MapShard[] {
    const shards = bucket.mode === 'leaderless' ? leaderlessShards(this.map) : this.map.shards;
    const bounds = scanBounds(options);
    const ringTag = liveBucket(this.map.buckets, bucket.name)?.ringTag;
    const place = ringTag === undefined ? bounds && oneOfSamePlace(bounds) : orderedPrefix(ringTag);
    if (place === undefined) return shards;
    const position = ringHash(place);
    return shards.filter(({ arcStart, arcEnd }) => position >= arcStart && position < arcEnd);
  }

  /** Returns the shard's non-empty replicas: the most advanced first, and damaged ones last. */
  private replicasOf(shardId: number): readonly Replica[] {
    const replicas = this.surveyed.flatMap((node) => {
      const replica = replicaOf(node, shardId);
      return replica === undefined || replica.appliedIndex === 0 ? [] : [{ ...replica, nodeId: node.id }];
    });
    const damageOf = ({ damage }: Replica): number => (damage === null ? 0 : 1);
    return replicas.sort((one, other) => damageOf(one) - damageOf(other) || other.appliedIndex - one.appliedIndex);
  }

  /**
   * The nodes to read a shard from, in order. A node that has not yet applied the split that created the shard has its
   * keys in the parent shard.
   */
  private sourcesOf(shard: MapShard): readonly string[] {
    const whole = this.map.shards.find(({ id }) => id === shard.split?.from);
    const mayBeUnsplit = this.surveyed
      .filter((node) => nodesOf(shard).includes(node.id) && replicaOf(node, shard.id) === undefined)
      .map(({ id }): string => id);
    const unsplit = whole === undefined ? [] : this.sourcesOf(whole).filter((node) => mayBeUnsplit.includes(node));
    return [...this.replicasOf(shard.id).map(({ nodeId }) => nodeId), ...unsplit];
  }

  private noteMissing(shard: MapShard): void {
    const { id, arcStart, arcEnd } = shard;
    const isWider = this.map.shards.some((present) => present.id === id && present.arcEnd !== arcEnd);
    const range = { shard: id, arcStart, arcEnd, nodes: nodesOf(shard), ...(isWider && { isLeaderless: true }) };
    this.lost.set(`${arcStart}-${arcEnd}`, range);
  }

  private refuseMissing(): void {
    const { missing } = this;
    if (missing.length === 0 || this.parts.isPartial) return;
    const what = `no replica is available for ${counted(missing.length, 'range')} of the ring: ${missingWords(missing)}`;
    throw new RingraftError('NO_LEADER', `${what}; start one of those nodes, or add --partial to save the rest`);
  }

  /** `rank` is the number of sources that have already failed for these shards. */
  private async *read(reading: Reading, shards: readonly MapShard[], rank: number): AsyncGenerator<ScanItem> {
    const byNode = new Map<string, MapShard[]>();
    for (const shard of shards) {
      const node = this.sourcesOf(shard)[rank];
      if (node === undefined) this.noteMissing(shard);
      else byNode.set(node, [...(byNode.get(node) ?? []), shard]);
    }
    this.refuseMissing();
    yield* inKeyOrder([...byNode].map(([node, its]) => this.readNode(reading, node, its, rank)));
  }

  private async *readNode(
    { bucket, options }: Reading,
    node: string,
    shards: readonly MapShard[],
    rank: number,
  ): AsyncGenerator<ScanItem> {
    const { client, timeoutMs, stallTimeoutMs, warn } = this.parts;
    const asked = { ...options, timeoutMs, stallTimeoutMs, withExpiry: true };
    let last: Buffer | undefined;
    try {
      for await (const item of client.scanReplicas(bucket.name, node, shards, asked)) {
        last = item.key;
        yield item;
      }
    } catch (error) {
      if (!hasCode(error, noMajorityCodes, 'BUSY', 'CORRUPT')) throw error;
      const rest = { bucket, options: last === undefined ? options : { ...options, gte: keyAfter(last) } };
      if (shards.length > 1) {
        // Retry each shard separately, so that one bad replica does not rule out the node's other replicas.
        yield* inKeyOrder(shards.map((shard) => this.readNode(rest, node, [shard], rank)));
        return;
      }
      warn(
        `${node} cannot serve shard ${shards[0]?.id} of bucket ${bucket.name} (${error.code}); looking for another replica`,
      );
      yield* this.read(rest, shards, rank + 1);
    }
  }
}
