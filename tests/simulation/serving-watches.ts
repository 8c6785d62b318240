/** The watch service of each node incarnation, for workloads that call it directly. */
import { type NodeId, randomBetween } from '../../src/base/index.js';
import type { RingraftClient } from '../../src/client/core/index.js';
import type { Watches } from '../../src/node/watch/index.js';
import type { Life } from './life.js';
import type { SimNode } from './sim-node.js';
import type { World } from './world.js';

export type Serving = {
  readonly id: NodeId;
  readonly life: Life;
  readonly watches: Watches;
  readonly client: RingraftClient;
};

export class ServingWatches {
  private all: Serving[] = [];
  /** So small that some recent changes are dropped. */
  private readonly recentBytes: number;

  constructor(private readonly world: World) {
    this.recentBytes = randomBetween(world.fork(), 0, 1) === 0 ? 1000 : 100_000;
  }

  get there(): readonly Serving[] {
    this.all = this.all.filter(({ life }) => !life.isDead);
    return this.all;
  }

  /** Call when an incarnation of the node starts serving. */
  moveIn(node: SimNode): void {
    const { id, life, services } = node;
    if (life === undefined) return;
    services?.start({ ownClient: { timeoutMs: 1000 }, watchCache: { recentBytes: this.recentBytes } }).then(
      (started) => started && this.all.push({ id, life, ...started }),
      (error: unknown) => this.world.fail(error),
    );
  }
}
