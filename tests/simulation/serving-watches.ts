/** The watch service of each node incarnation, assembled as in `serve.ts`. */
import { type NodeId, type Random, randomBetween } from '../../src/base/index.js';
import { connectClient, type RingraftClient } from '../../src/client/direct/index.js';
import { Watches } from '../../src/node/watch/index.js';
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
  private readonly random: Random;
  /** So small that some recent changes are dropped. */
  private readonly recentBytes: number;

  constructor(world: World) {
    this.random = world.fork();
    this.recentBytes = randomBetween(this.random, 0, 1) === 0 ? 1000 : 100_000;
  }

  get there(): readonly Serving[] {
    this.all = this.all.filter(({ life }) => !life.isDead);
    return this.all;
  }

  /** Call when an incarnation of the node starts serving. */
  moveIn(node: SimNode): void {
    const { id, life, endpoint, host } = node;
    if (life === undefined || endpoint === undefined || host === undefined) return;
    const { clock } = life;
    connectClient(endpoint, { cluster: 'sim', clock, random: this.random, timeoutMs: 1000, door: host.door }).then(
      (client) => {
        const named = { cluster: 'sim', nodeId: id, own: host.changes, map: host.homes, copies: host.watchedCopies };
        const watches = new Watches({ bus: endpoint, clock, client, ...named, recentBytes: this.recentBytes });
        host.onBuckets = () => watches.onMap();
        this.all.push({ id, life, client, watches });
      },
      () => life.clock.after(50, () => this.moveIn(node)),
    );
  }
}
