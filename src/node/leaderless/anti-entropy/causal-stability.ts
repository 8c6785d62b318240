/**
 * Causal stability: collects from every node its node clock of some shards, and the time up to which that clock is
 * final. These reports decide which tombstones can be collected (`../replicas/tombstone-rule.ts`).
 *
 * Invariant: once a node has reported a time, it rejects every update batch that was sent before that time and that its
 * sender may have lost since.
 */
import type { Clock, ShardId } from '../../../base/index.js';
import type { ByteReader, ByteWriter } from '../crdt/bytes.js';
import { NodeClock } from '../crdt/node-clock.js';
import { maxSkewMs, maxUpdateAgeMs } from '../nodes/hybrid-clock.js';
import { type LeaderlessPeers, PeerRequest } from '../nodes/peers.js';
import type { PreferenceList } from '../nodes/preference-list.js';
import type { Journal } from '../replicas/journal.js';
import type { ReplicaSet } from '../replicas/replica-set.js';
import type { StabilityReport } from '../replicas/tombstone-rule.js';

const timeoutMs = 2000;
/** The node clocks of this many shards fit into one message. */
const maxShardsPerRequest = 64;

export type CausalStabilityDeps = {
  readonly clock: Clock;
  readonly localReplicas: ReplicaSet;
  readonly journal: Journal;
  readonly peers: LeaderlessPeers;
  readonly preferenceList: PreferenceList;
};

export type NodeStabilityReport = { readonly wallMs: number; readonly shards: ReadonlyMap<ShardId, StabilityReport> };

export class CausalStability {
  constructor(private readonly deps: CausalStabilityDeps) {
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
    const shardReportOf = (shardId: ShardId): StabilityReport => {
      const sinceUs =
        Math.max(0, Math.ceil(wallMs - (clock.nowMs() - localReplicas.actorSinceMs(shardId))) + maxSkewMs) * 1000;
      return { untilUs, sinceUs, clock: localReplicas.get(shardId)?.state.clock.copy() };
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
    const { preferenceList, peers, journal, clock } = this.deps;
    const { otherNodes, shardCount } = preferenceList;
    if (otherNodes.some((node) => peers.isUnreachable(node))) return undefined;
    const reportsByShard = new Map<ShardId, readonly StabilityReport[]>();
    for (let offset = 0; offset < shards.length; offset += maxShardsPerRequest) {
      const batch = shards.slice(offset, offset + maxShardsPerRequest);
      const ownReport = this.buildReport(batch);
      const durableReport = new Promise<NodeStabilityReport>((resolve) =>
        journal.afterDurable(() => resolve(ownReport)),
      );
      const reports = await Promise.all([durableReport, ...otherNodes.map((node) => this.requestReport(node, batch))]);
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

  private requestReport(
    node: PreferenceList['nodeId'],
    shards: readonly ShardId[],
  ): Promise<NodeStabilityReport | undefined> {
    return new Promise((resolve) =>
      this.deps.peers.sendRequest(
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
  for (const [shardId, { untilUs, sinceUs, clock }] of shards) {
    writer.varint(shardId);
    writer.uint53(untilUs);
    writer.uint53(sinceUs);
    writer.u8(clock === undefined ? 0 : 1);
    clock?.write(writer);
  }
}

function readReport(reader: ByteReader): NodeStabilityReport {
  const wallMs = reader.uint53();
  const shards = new Map<ShardId, StabilityReport>();
  for (let remaining = reader.itemCount(16); remaining > 0; remaining--) {
    const shardId = reader.varint() as ShardId;
    const [untilUs, sinceUs] = [reader.uint53(), reader.uint53()];
    shards.set(shardId, { untilUs, sinceUs, clock: reader.u8() === 0 ? undefined : NodeClock.read(reader) });
  }
  return { wallMs, shards };
}
