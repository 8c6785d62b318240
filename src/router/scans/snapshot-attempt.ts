/**
 * One attempt to take the snapshot of a scan (docs/internals/protocol.md, "Snapshot scans").
 *
 * Invariants:
 * 1. No write is paused unless every position of the ring has a leader that has admitted the snapshot.
 * 2. No node is told to resume before all have captured their shards, and those shards cover the ring exactly once.
 */
import { type BucketId, hasCode, highest, noResponseCodes, RingraftError } from '../../base/index.js';
import { scanTimeoutError } from '../../protocol/calls/index.js';
import {
  type CapturedShards,
  type ClusterMap,
  type LedShard,
  type ScanSnapshotAnswer,
  type ScanSnapshotRequest,
  type ScanSnapshotStep,
  snapshotIdOf,
} from '../../protocol/wire/index.js';

const ringEnd = 2 ** 32;
/** The timeout of each step. A node resumes its writes sooner by itself. */
const stepTimeoutMs = 1000;

export type AskNode = (nodeId: string, request: ScanSnapshotRequest, timeoutMs: number) => Promise<ScanSnapshotAnswer>;

export type SnapshotAttemptDeps = {
  readonly sendRequest: AskNode;
  readonly map: ClusterMap;
  readonly bucketId: BucketId;
  /** The ring position of all the bucket's keys, if they have only one. */
  readonly position: number | undefined;
  readonly randomId: string;
  readonly remainingMs: () => number;
};

type ShardWithLeader = LedShard & { readonly nodeId: string };

/** The first ring position that the shards do not cover exactly once, if there is one. */
function firstGap(shards: Iterable<LedShard>): number | undefined {
  let end = 0;
  for (const { arcStart, arcEnd } of [...shards].sort((left, right) => left.arcStart - right.arcStart)) {
    if (arcStart !== end) return Math.min(arcStart, end);
    end = arcEnd;
  }
  return end === ringEnd ? undefined : end;
}

export class SnapshotAttempt {
  /** The nodes that may have reserved a place for the snapshot. */
  private readonly involvedNodes: Set<string>;

  constructor(private readonly deps: SnapshotAttemptDeps) {
    const { shards } = deps.map;
    this.involvedNodes = new Set(
      shards.flatMap((shard) => [...shard.replicas.map(({ nodeId }) => nodeId), ...shard.leaving]),
    );
  }

  /** Resolves with the snapshot's id. */
  async run(): Promise<string> {
    this.checkDeadline();
    try {
      const ledShards = await this.findShardLeaders();
      this.checkDeadline();
      const leaders = [...new Set(ledShards.map(({ nodeId }) => nodeId))].sort();
      this.releaseAllBut(leaders);
      return await this.resume(
        leaders,
        await Promise.all(leaders.map((nodeId) => this.pauseWritesAndCapture(nodeId, ledShards))),
      );
    } catch (error) {
      this.releaseAllBut([]);
      throw error;
    }
  }

  /** Throws once the caller has given up. */
  private checkDeadline(): void {
    if (this.deps.remainingMs() <= 0) throw scanTimeoutError();
  }

  private sendStep(nodeId: string, step: ScanSnapshotStep, snapshot = this.deps.randomId): Promise<ScanSnapshotAnswer> {
    const { sendRequest, bucketId, remainingMs } = this.deps;
    const timeoutMs = Math.ceil(Math.max(1, Math.min(stepTimeoutMs, remainingMs())));
    return sendRequest(nodeId, { op: 'scanSnapshot', snapshot, bucket: bucketId, ...step }, timeoutMs);
  }

  releaseAllBut(keptNodes: readonly string[]): void {
    for (const nodeId of this.involvedNodes) {
      if (keptNodes.includes(nodeId)) continue;
      this.involvedNodes.delete(nodeId);
      // A node that misses this releases the place after a few seconds.
      this.sendStep(nodeId, { step: 'release' }).catch(() => {});
    }
  }

  /** Resolves as soon as every shard has a leader, so that a dead node does not delay the snapshot. */
  private findShardLeaders(): Promise<readonly ShardWithLeader[]> {
    const { map } = this.deps;
    const leaders = new Map<number, ShardWithLeader>();
    let refusal: unknown;
    return new Promise((resolve, reject) => {
      const prepareNode = async (nodeId: string): Promise<void> => {
        const response = await this.sendStep(nodeId, { step: 'prepare', mapEpoch: map.epoch });
        for (const shard of 'led' in response ? response.led : []) {
          // The highest term wins, because a deposed leader may still claim to lead.
          if (shard.term > (leaders.get(shard.shardId)?.term ?? 0)) leaders.set(shard.shardId, { ...shard, nodeId });
        }
        if (firstGap(leaders.values()) === undefined) resolve([...leaders.values()]);
      };
      const onError = (error: unknown): void => {
        if (!hasCode(error, noResponseCodes)) refusal ??= error;
      };
      void Promise.all([...this.involvedNodes].map((nodeId) => prepareNode(nodeId).catch(onError))).then(() =>
        reject(refusal ?? this.noLeaderError(firstGap(leaders.values()) ?? 0)),
      );
    });
  }

  private noLeaderError(position: number): RingraftError {
    const shard = this.deps.map.shards.find(({ arcEnd }) => position < arcEnd);
    return new RingraftError(
      'NO_LEADER',
      `a snapshot requires all shards, but no leader of shard ${shard?.id} responds`,
    );
  }

  private async pauseWritesAndCapture(nodeId: string, ledShards: readonly ShardWithLeader[]): Promise<CapturedShards> {
    const shards = ledShards.filter((shard) => shard.nodeId === nodeId).map(({ shardId, term }) => ({ shardId, term }));
    const response = await this.sendStep(nodeId, { step: 'hold', shards });
    if ('captured' in response) return response.captured;
    throw new RingraftError('BAD_REQUEST', `unexpected response from node ${nodeId} to a snapshot request`);
  }

  /** `captures` are in the order of `leaders`. */
  private async resume(leaders: readonly string[], captures: readonly CapturedShards[]): Promise<string> {
    this.checkDeadline();
    const { position, randomId } = this.deps;
    if (firstGap(captures.flatMap(({ shards }) => shards)) !== undefined) {
      throw new RingraftError('BUSY', 'a shard is being split; retry shortly');
    }
    const hasKeys = ({ arcStart, arcEnd }: LedShard): boolean =>
      position === undefined || (position >= arcStart && position < arcEnd);
    const snapshotNodes = leaders.filter((_, index) => captures[index]?.shards.some(hasKeys));
    const id = snapshotIdOf(randomId, snapshotNodes);
    const atMs = highest(captures.map((capture) => capture.atMs));
    const decisions = captures.flatMap(({ decided }) => decided);
    const resumeNode = (nodeId: string, index: number): Promise<unknown> => {
      const lockingTransactions = new Set(captures[index]?.locking);
      return this.sendStep(
        nodeId,
        {
          step: 'resume',
          atMs,
          decided: decisions.filter(([transactionId]) => lockingTransactions.has(transactionId)),
        },
        id,
      );
    };
    await Promise.all(leaders.map(resumeNode));
    return id;
  }
}
