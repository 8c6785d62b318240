/**
 * Causal stability: collects from every node its node clock of some shards, and the time up to which that clock is
 * final. These reports decide which tombstones can be collected (`../replicas/tombstone-rule.ts`), and when the handoff
 * of a moved shard is done (`handoff-survey.ts`).
 *
 * Invariant: once a node has reported a time, it rejects every update batch that was sent before that time and that its
 * sender may have lost since.
 */

import type { ByteReader, ByteWriter, NodeId, ShardId } from '../../../base/index.js';
import type { LeaderlessContext } from '../context.js';
import { NodeClock } from '../crdt/node-clock.js';
import { maxSkewMs, maxUpdateAgeMs } from '../nodes/hybrid-clock.js';
import { PeerRequest } from '../nodes/peers.js';
import type { StabilityReport } from '../replicas/tombstone-rule.js';

const timeoutMs = 2000;
/** The node clocks of this many shards fit into one message. */
export const maxShardsPerReport = 64;
/** The state of a shard in a report. */
const [noReplica, incompleteReplica, completeReplica] = [0, 1, 2];

type ReplicaReport = StabilityReport & { readonly isComplete: boolean };
export type NodeStabilityReport = { readonly wallMs: number; readonly shards: ReadonlyMap<ShardId, ReplicaReport> };

export class CausalStability {
  constructor(private readonly deps: LeaderlessContext) {
    deps.peers.registerHandler(PeerRequest.StabilityReport, (_, request, respond) => {
      const shards: ShardId[] = [];
      for (let remaining = request.itemCount(1); remaining > 0; remaining--) shards.push(request.varint() as ShardId);
      const report = this.buildReport(shards);
      deps.journal.afterDurable(() => respond((writer) => writeReport(writer, report)));
    });
  }

  private buildReport(shards: readonly ShardId[]): NodeStabilityReport {
    const { clock, localReplicas } = this.deps;
    const wallMs = clock.wallMs();
    const untilUs = Math.max(0, wallMs - maxUpdateAgeMs) * 1000;
    const shardReportOf = (shardId: ShardId): ReplicaReport => {
      const sinceUs =
        Math.max(0, Math.ceil(wallMs - (clock.nowMs() - localReplicas.actorSinceMs(shardId))) + maxSkewMs) * 1000;
      const replica = localReplicas.get(shardId);
      return { untilUs, sinceUs, clock: replica?.state.clock.copy(), isComplete: replica?.isComplete === true };
    };
    return { wallMs, shards: new Map(shards.map((shardId) => [shardId, shardReportOf(shardId)])) };
  }

  /**
   * Returns the report of every node, this one included, for each shard. Returns undefined if a node does not respond
   * or its wall clock is skewed.
   */
  async collectReports(
    shards: readonly ShardId[],
  ): Promise<ReadonlyMap<ShardId, readonly StabilityReport[]> | undefined> {
    const { preferenceList, peers, clock } = this.deps;
    const { nodeId, otherNodes, shardCount } = preferenceList;
    if (otherNodes.some((node) => peers.isUnreachable(node))) return undefined;
    const reportsByShard = new Map<ShardId, readonly StabilityReport[]>();
    for (let offset = 0; offset < shards.length; offset += maxShardsPerReport) {
      const batch = shards.slice(offset, offset + maxShardsPerReport);
      const reports = await Promise.all([nodeId, ...otherNodes].map((node) => this.reportOf(node, batch)));
      const areAllValid = reports.every(
        (report) => report !== undefined && Math.abs(report.wallMs - clock.wallMs()) < maxSkewMs,
      );
      if (!areAllValid || shardCount !== preferenceList.shardCount) return undefined;
      for (const shardId of batch)
        reportsByShard.set(
          shardId,
          reports.flatMap((report) => report?.shards.get(shardId) ?? []),
        );
    }
    return reportsByShard;
  }

  /** The report of a node, which may be this one. Undefined if the node does not respond. */
  reportOf(node: NodeId, shards: readonly ShardId[]): Promise<NodeStabilityReport | undefined> {
    const { preferenceList, peers, journal } = this.deps;
    if (node === preferenceList.nodeId) {
      const report = this.buildReport(shards);
      return new Promise((resolve) => journal.afterDurable(() => resolve(report)));
    }
    return new Promise((resolve) =>
      peers.sendRequest(
        node,
        PeerRequest.StabilityReport,
        (writer) => {
          writer.varint(shards.length);
          for (const shardId of shards) writer.varint(shardId);
        },
        (response) => resolve(typeof response === 'string' ? undefined : readReport(response)),
        timeoutMs,
      ),
    );
  }
}

function writeReport(writer: ByteWriter, { wallMs, shards }: NodeStabilityReport): void {
  writer.uint53(wallMs);
  writer.varint(shards.size);
  for (const [shardId, { untilUs, sinceUs, clock, isComplete }] of shards) {
    writer.varint(shardId);
    writer.uint53(untilUs);
    writer.uint53(sinceUs);
    writer.u8(clock === undefined ? noReplica : isComplete ? completeReplica : incompleteReplica);
    clock?.write(writer);
  }
}

function readReport(reader: ByteReader): NodeStabilityReport {
  const wallMs = reader.uint53();
  const shards = new Map<ShardId, ReplicaReport>();
  for (let remaining = reader.itemCount(16); remaining > 0; remaining--) {
    const shardId = reader.varint() as ShardId;
    const [untilUs, sinceUs] = [reader.uint53(), reader.uint53()];
    const state = reader.u8();
    const clock = state === noReplica ? undefined : NodeClock.read(reader);
    shards.set(shardId, { untilUs, sinceUs, clock, isComplete: state === completeReplica });
  }
  return { wallMs, shards };
}
