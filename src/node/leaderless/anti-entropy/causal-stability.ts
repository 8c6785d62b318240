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

export type CausalStabilityParts = {
  readonly clock: Clock;
  readonly copies: ReplicaSet;
  readonly journal: Journal;
  readonly peers: LeaderlessPeers;
  readonly places: PreferenceList;
};

export type Report = { readonly wallMs: number; readonly shards: ReadonlyMap<ShardId, StabilityReport> };

export class CausalStability {
  constructor(private readonly parts: CausalStabilityParts) {
    parts.peers.answer(PeerRequest.Settled, (_, request, answer) => {
      const shards: ShardId[] = [];
      for (let left = request.countOf(1); left > 0; left--) shards.push(request.count() as ShardId);
      const told = this.tell(shards);
      parts.journal.afterDurable(() => answer((writer) => writeReport(writer, told)));
    });
  }

  private tell(shards: readonly ShardId[]): Report {
    const { clock, copies } = this.parts;
    const wallMs = clock.wallMs();
    const untilUs = Math.max(0, wallMs - maxUpdateAgeMs) * 1000;
    const of = (shardId: ShardId): StabilityReport => {
      const sinceUs = Math.max(0, Math.ceil(wallMs - (clock.nowMs() - copies.sinceMs(shardId))) + maxSkewMs) * 1000;
      return { untilUs, sinceUs, clock: copies.get(shardId)?.copy.clock.copy() };
    };
    return { wallMs, shards: new Map(shards.map((shardId) => [shardId, of(shardId)])) };
  }

  /**
   * Returns the report of every node, this one included, for each shard. Returns undefined if a node does not respond
   * or its wall clock is skewed.
   */
  async ask(shards: readonly ShardId[]): Promise<ReadonlyMap<ShardId, readonly StabilityReport[]> | undefined> {
    const { places, peers, journal, clock } = this.parts;
    const { others, shardCount } = places;
    if (others.some((node) => peers.isAway(node))) return undefined;
    const found = new Map<ShardId, readonly StabilityReport[]>();
    for (let from = 0; from < shards.length; from += maxShardsPerRequest) {
      const some = shards.slice(from, from + maxShardsPerRequest);
      const own = this.tell(some);
      const durable = new Promise<Report>((resolve) => journal.afterDurable(() => resolve(own)));
      const all = await Promise.all([durable, ...others.map((node) => this.askOne(node, some))]);
      const isCertain = all.every((told) => told !== undefined && Math.abs(told.wallMs - clock.wallMs()) < maxSkewMs);
      if (!isCertain || shardCount !== places.shardCount) return undefined;
      for (const shardId of some)
        found.set(
          shardId,
          all.flatMap((told) => told?.shards.get(shardId) ?? []),
        );
    }
    return found;
  }

  private askOne(node: PreferenceList['nodeId'], shards: readonly ShardId[]): Promise<Report | undefined> {
    return new Promise((resolve) =>
      this.parts.peers.ask(
        node,
        PeerRequest.Settled,
        (writer) => {
          writer.count(shards.length);
          for (const shardId of shards) writer.count(shardId);
        },
        (answer) => resolve(typeof answer === 'string' ? undefined : readReport(answer)),
        timeoutMs,
      ),
    );
  }
}

function writeReport(writer: ByteWriter, { wallMs, shards }: Report): void {
  writer.long(wallMs);
  writer.count(shards.size);
  for (const [shardId, { untilUs, sinceUs, clock }] of shards) {
    writer.count(shardId);
    writer.long(untilUs);
    writer.long(sinceUs);
    writer.u8(clock === undefined ? 0 : 1);
    clock?.write(writer);
  }
}

function readReport(reader: ByteReader): Report {
  const wallMs = reader.long();
  const shards = new Map<ShardId, StabilityReport>();
  for (let left = reader.countOf(16); left > 0; left--) {
    const shardId = reader.count() as ShardId;
    const [untilUs, sinceUs] = [reader.long(), reader.long()];
    shards.set(shardId, { untilUs, sinceUs, clock: reader.u8() === 0 ? undefined : NodeClock.read(reader) });
  }
  return { wallMs, shards };
}
