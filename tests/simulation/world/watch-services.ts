/** The watch service of each node incarnation, for workloads that call it directly. */
import { type NodeId, randomBetween } from '../../../src/base/index.js';
import type { Watches } from '../../../src/node/watch/index.js';
import type { Router } from '../../../src/router/index.js';
import type { SimNode } from './sim-node.js';
import type { SimProcess } from './sim-process.js';
import type { SimWorld } from './world.js';

export type NodeWatchService = {
  readonly id: NodeId;
  readonly process: SimProcess;
  readonly watches: Watches;
  readonly router: Router;
};

export class WatchServices {
  private services: NodeWatchService[] = [];
  /** So small that some recent changes are dropped. */
  private readonly recentBytes: number;

  constructor(private readonly world: SimWorld) {
    this.recentBytes = randomBetween(world.fork(), 0, 1) === 0 ? 1000 : 100_000;
  }

  get live(): readonly NodeWatchService[] {
    this.services = this.services.filter(({ process }) => !process.isDead);
    return this.services;
  }

  /** Call when an incarnation of the node starts serving. */
  startOn(node: SimNode): void {
    const { id, process, services } = node;
    if (process === undefined) return;
    services?.start({ ownClient: { timeoutMs: 1000 }, watchCache: { recentBytes: this.recentBytes } }).then(
      (started) => started && this.services.push({ id, process, ...started }),
      (error: unknown) => this.world.fail(error),
    );
  }
}
