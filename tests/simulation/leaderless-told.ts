/**
 * Checks that the node clocks which a node advertises are durable, since peers discard data that those cover. After
 * every crash, its leaderless replicas must have all that it last advertised, unless they know that they lost data.
 */
import type { ShardId } from '../../src/base/index.js';
import { ClockExchange } from '../../src/node/leaderless/anti-entropy/clock-exchange.js';
import type { NodeClock } from '../../src/node/leaderless/crdt/node-clock.js';
import { Violation } from './checks.js';
import { copiesOf } from './leaderless-buckets.js';
import type { SimNode } from './sim-node.js';

type ToldClock = { readonly shardId: ShardId; readonly clock: NodeClock };

/** The hook of the current run in this process. */
let onTold: ((clocks: readonly ToldClock[]) => void) | undefined;

type Write = (writer: unknown, clocks: readonly ToldClock[]) => void;
const write = Reflect.get(ClockExchange.prototype, 'write') as Write;
Object.defineProperty(ClockExchange.prototype, 'write', {
  value(this: ClockExchange, ...[writer, clocks]: Parameters<Write>) {
    onTold?.(clocks);
    write.call(this, writer, clocks);
  },
});

export class ToldClocks {
  /** The last advertised node clock, by node and shard. */
  private readonly told = new Map<string, Map<ShardId, NodeClock>>();
  private readonly lives = new WeakMap<SimNode, SimNode['life']>();

  /** `running` returns the node whose code is running. */
  constructor(private readonly running: () => string) {}

  open(): void {
    onTold = (clocks) => {
      const node = this.running();
      const known = this.told.get(node) ?? new Map<ShardId, NodeClock>();
      this.told.set(node, known);
      for (const { shardId, clock } of clocks) known.set(shardId, clock);
    };
  }

  close(): void {
    onTold = undefined;
  }

  /** Call after every event of a node. Checks once per incarnation, when its replicas are loaded. */
  observe(node: SimNode): void {
    if (this.lives.get(node) === node.life) return;
    const copies = copiesOf(node.host);
    if (copies.size === 0) return;
    this.lives.set(node, node.life);
    for (const [shardId, clock] of this.told.get(node.id) ?? []) {
      const held = copies.get(shardId);
      if (held === undefined || !held.isWhole || held.isDoubted || held.copy.clock.includes(clock)) continue;
      throw new Violation('durability', `${node.id} has lost something of shard ${shardId} that it told others it had`);
    }
  }
}
