/**
 * One attempt to take the snapshot of a scan (docs/internals/protocol.md, "Snapshot scans").
 *
 * Invariants:
 * 1. No write is paused unless every position of the ring has a leader that has admitted the snapshot.
 * 2. No node is told to resume before all have captured their shards, and those shards cover the ring exactly once.
 */
import { type BucketId, hasCode, highest, noResponseCodes, RingraftError } from '../../base/index.js';
import {
  type CapturedShards,
  type ClusterMap,
  type LedShard,
  type ScanSnapshotAnswer,
  type ScanSnapshotRequest,
  type ScanSnapshotStep,
  snapshotIdOf,
} from '../../protocol/wire/index.js';
import { outOfTime } from '../core/index.js';

const ringEnd = 2 ** 32;
/** The timeout of each step. A node resumes its writes sooner by itself. */
const stepTimeoutMs = 1000;

export type AskNode = (nodeId: string, request: ScanSnapshotRequest, timeoutMs: number) => Promise<ScanSnapshotAnswer>;

export type AttemptParts = {
  readonly ask: AskNode;
  readonly map: ClusterMap;
  readonly bucketId: BucketId;
  /** The ring position of all the bucket's keys, if they have only one. */
  readonly position: number | undefined;
  readonly random: string;
  readonly leftMs: () => number;
};

type NodeShard = LedShard & { readonly nodeId: string };

/** The first ring position that the shards do not cover exactly once, if there is one. */
function firstGap(shards: Iterable<LedShard>): number | undefined {
  let end = 0;
  for (const { arcStart, arcEnd } of [...shards].sort((one, other) => one.arcStart - other.arcStart)) {
    if (arcStart !== end) return Math.min(arcStart, end);
    end = arcEnd;
  }
  return end === ringEnd ? undefined : end;
}

export class SnapshotAttempt {
  /** The nodes that may have reserved a place for the snapshot. */
  private readonly involved: Set<string>;

  constructor(private readonly parts: AttemptParts) {
    const { shards } = parts.map;
    this.involved = new Set(
      shards.flatMap((shard) => [...shard.replicas.map(({ nodeId }) => nodeId), ...shard.leaving]),
    );
  }

  /** Resolves with the snapshot's id. */
  async run(): Promise<string> {
    this.checkWanted();
    try {
      const led = await this.prepare();
      this.checkWanted();
      const leaders = [...new Set(led.map(({ nodeId }) => nodeId))].sort();
      this.releaseAllBut(leaders);
      return await this.resume(leaders, await Promise.all(leaders.map((nodeId) => this.hold(nodeId, led))));
    } catch (error) {
      this.releaseAllBut([]);
      throw error;
    }
  }

  /** Throws once the caller has given up. */
  private checkWanted(): void {
    if (this.parts.leftMs() <= 0) throw outOfTime();
  }

  private ask(nodeId: string, step: ScanSnapshotStep, snapshot = this.parts.random): Promise<ScanSnapshotAnswer> {
    const { ask, bucketId, leftMs } = this.parts;
    const timeoutMs = Math.ceil(Math.max(1, Math.min(stepTimeoutMs, leftMs())));
    return ask(nodeId, { op: 'scanSnapshot', snapshot, bucket: bucketId, ...step }, timeoutMs);
  }

  releaseAllBut(kept: readonly string[]): void {
    for (const nodeId of this.involved) {
      if (kept.includes(nodeId)) continue;
      this.involved.delete(nodeId);
      // A node that misses this releases the place after a few seconds.
      this.ask(nodeId, { step: 'release' }).catch(() => {});
    }
  }

  /** Resolves as soon as every shard has a leader, so that a dead node does not delay the snapshot. */
  private prepare(): Promise<readonly NodeShard[]> {
    const { map } = this.parts;
    const leaders = new Map<number, NodeShard>();
    let refusal: unknown;
    return new Promise((resolve, reject) => {
      const askOne = async (nodeId: string): Promise<void> => {
        const answer = await this.ask(nodeId, { step: 'prepare', mapEpoch: map.epoch });
        for (const shard of 'led' in answer ? answer.led : []) {
          // The highest term wins, because a deposed leader may still claim to lead.
          if (shard.term > (leaders.get(shard.shardId)?.term ?? 0)) leaders.set(shard.shardId, { ...shard, nodeId });
        }
        if (firstGap(leaders.values()) === undefined) resolve([...leaders.values()]);
      };
      const onError = (error: unknown): void => {
        if (!hasCode(error, noResponseCodes)) refusal ??= error;
      };
      void Promise.all([...this.involved].map((nodeId) => askOne(nodeId).catch(onError))).then(() =>
        reject(refusal ?? this.noLeaderAt(firstGap(leaders.values()) ?? 0)),
      );
    });
  }

  private noLeaderAt(position: number): RingraftError {
    const shard = this.parts.map.shards.find(({ arcEnd }) => position < arcEnd);
    return new RingraftError(
      'NO_LEADER',
      `a snapshot requires all shards, but no leader of shard ${shard?.id} responds`,
    );
  }

  private async hold(nodeId: string, led: readonly NodeShard[]): Promise<CapturedShards> {
    const shards = led.filter((shard) => shard.nodeId === nodeId).map(({ shardId, term }) => ({ shardId, term }));
    const answer = await this.ask(nodeId, { step: 'hold', shards });
    if ('captured' in answer) return answer.captured;
    throw new RingraftError('BAD_REQUEST', `unexpected response from node ${nodeId} to a snapshot request`);
  }

  /** `captures` are in the order of `leaders`. */
  private async resume(leaders: readonly string[], captures: readonly CapturedShards[]): Promise<string> {
    this.checkWanted();
    const { position, random } = this.parts;
    if (firstGap(captures.flatMap(({ shards }) => shards)) !== undefined) {
      throw new RingraftError('BUSY', 'a shard is being split; retry shortly');
    }
    const hasKeys = ({ arcStart, arcEnd }: LedShard): boolean =>
      position === undefined || (position >= arcStart && position < arcEnd);
    const holders = leaders.filter((_, at) => captures[at]?.shards.some(hasKeys));
    const id = snapshotIdOf(random, holders);
    const atMs = highest(captures.map((capture) => capture.atMs));
    const decisions = captures.flatMap(({ decided }) => decided);
    const resumeOne = (nodeId: string, at: number): Promise<unknown> => {
      const locking = new Set(captures[at]?.locking);
      return this.ask(nodeId, { step: 'resume', atMs, decided: decisions.filter(([one]) => locking.has(one)) }, id);
    };
    await Promise.all(leaders.map(resumeOne));
    return id;
  }
}
