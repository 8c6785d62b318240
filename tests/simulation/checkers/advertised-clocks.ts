/**
 * Checks that the node clocks which a node advertises are durable, since peers discard data that those cover. After
 * every crash, its leaderless replicas must have all that it last advertised, unless they know that they lost data.
 */
import type { ShardId } from '../../../src/base/index.js';
import { ClockExchange } from '../../../src/node/leaderless/anti-entropy/clock-exchange.js';
import type { NodeClock } from '../../../src/node/leaderless/crdt/node-clock.js';
import { leaderlessReplicasOf } from '../workloads/leaderless-buckets.js';
import type { SimNode } from '../world/sim-node.js';
import { Violation } from './raft-checks.js';

type AdvertisedClock = { readonly shardId: ShardId; readonly clock: NodeClock };

/** The hook of the current run in this process. */
let onAdvertised: ((clocks: readonly AdvertisedClock[]) => void) | undefined;

const writeClocks = ClockExchange.prototype['writeClocks'];
ClockExchange.prototype['writeClocks'] = function (writer, clocks) {
  onAdvertised?.(clocks);
  writeClocks.call(this, writer, clocks);
};

export class AdvertisedClockCheck {
  /** The last advertised node clock, by node and shard. */
  private readonly advertised = new Map<string, Map<ShardId, NodeClock>>();
  private readonly checkedProcesses = new WeakMap<SimNode, SimNode['process']>();

  /** `currentNode` returns the node whose code is running. */
  constructor(private readonly currentNode: () => string) {}

  open(): void {
    onAdvertised = (clocks) => {
      const node = this.currentNode();
      const nodeClocks = this.advertised.get(node) ?? new Map<ShardId, NodeClock>();
      this.advertised.set(node, nodeClocks);
      for (const { shardId, clock } of clocks) nodeClocks.set(shardId, clock);
    };
  }

  close(): void {
    onAdvertised = undefined;
  }

  /** Call after every event of a node. Checks once per incarnation, when its replicas are loaded. */
  observe(node: SimNode): void {
    if (this.checkedProcesses.get(node) === node.process) return;
    const replicas = leaderlessReplicasOf(node.host);
    if (replicas.size === 0) return;
    this.checkedProcesses.set(node, node.process);
    for (const [shardId, clock] of this.advertised.get(node.id) ?? []) {
      const replica = replicas.get(shardId);
      if (replica === undefined || !replica.isComplete || replica.isDamaged || replica.state.clock.includes(clock))
        continue;
      throw new Violation('durability', `${node.id} has lost something of shard ${shardId} that it told others it had`);
    }
  }
}
