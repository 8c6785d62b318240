/**
 * Requests read indexes from all nodes right after elections, as a follower would. A read index must cover every entry
 * that was committed before the request (thesis §6.4).
 *
 * Clients seldom read at a new leader before its first commit, or at a deposed leader before it steps down. No partition
 * separates the probe from a node.
 */
import type { NodeId, ShardId } from '../../../src/base/index.js';
import { decodeReadIndexResponse, encodeReadIndexRequest, readIndexSubject } from '../../../src/protocol/wire/index.js';
import type { Network, SimEndpoint } from '../world/network.js';
import { SimProcess } from '../world/sim-process.js';
import { type RaftChecks, Violation } from './raft-checks.js';

export class ReadIndexProbe {
  private readonly bus: SimEndpoint;
  /** The requests by their reply subjects, each with the highest committed index at its time. */
  private readonly requests = new Map<string, { readonly node: NodeId; readonly committedIndex: number }>();

  constructor(
    private readonly network: Network,
    private readonly checks: RaftChecks,
    private readonly nodes: readonly NodeId[],
  ) {
    this.bus = network.connect('probe', new SimProcess('probe', network.world, { rate: 1, wallOffsetMs: 0 }));
    this.bus.subscribe('client', '_INBOX.probe.*', ({ subject, payload, noResponders }) => {
      const request = this.requests.get(subject);
      if (request === undefined || noResponders) return;
      const { shards, indexes } = decodeReadIndexResponse(payload);
      if (indexes.every((index) => index >= request.committedIndex)) return;
      const text = `${request.node} shard ${shards}: returns ${indexes} after ${request.committedIndex} was committed`;
      network.world.fail(new Violation('read index', text));
    });
  }

  onElection(shardId: ShardId): void {
    const { world } = this.network;
    // A request causes heartbeats, which could hide other bugs.
    if (world.chance(0.5)) return;
    for (const delayMs of [0, 20]) world.schedule(delayMs, () => this.request(shardId));
  }

  private request(shardId: ShardId): void {
    const payload = encodeReadIndexRequest({ shards: [shardId] });
    for (const node of this.nodes) {
      const replyTo = `_INBOX.probe.${this.requests.size}`;
      this.requests.set(replyTo, { node, committedIndex: this.checks.committedIndex(shardId) });
      this.bus.publish('client', readIndexSubject('sim', node), payload, { replyTo });
    }
  }
}
