/** A running node's part in the census. It reports strays, and restarts the node if it must withdraw itself. */
import type { Timer } from '../../../base/index.js';
import type { BusRuntime } from '../../../protocol/transport/index.js';
import type { ClusterMap, NodeStatus, StrayNode } from '../../../protocol/wire/index.js';
import { Census, censusIntervalMs } from './census.js';
import { ClusterPrecedence, type StrayOptions } from './precedence.js';
import { electionAllowanceMs } from './withdrawal.js';

/** Every node hears every announcement, so without strays a cluster sends at most about one per tick. */
const minTicksPerAnnouncement = 3;

export type StrayWatchDeps = Pick<BusRuntime, 'bus' | 'clock' | 'logger'> & {
  readonly map: () => ClusterMap;
  /** The next incarnation waits in `waitWhileStray`. */
  readonly restart: () => void;
};

export class StrayWatch {
  private readonly census: Census;
  private readonly precedence: ClusterPrecedence;
  private timer: Timer | undefined;
  private ticks = 0;
  /** Counted in ticks, so that a pause of the process does not count. */
  private ticksWithWinner = 0;
  private lastLoggedStrays = '[]';

  constructor(
    private readonly deps: StrayWatchDeps,
    options: StrayOptions,
  ) {
    const { bus, clock, map } = deps;
    this.census = new Census(bus, clock, map().cluster);
    this.precedence = new ClusterPrecedence(this.census, clock, map, options);
  }

  start(): void {
    this.census.listen(() => this.precedence.ownReport());
    this.tick();
  }

  stop(): void {
    this.timer?.cancel();
    this.census.close();
  }

  get status(): Pick<NodeStatus, 'strays'> {
    const { strays } = this;
    return strays.length === 0 ? {} : { strays };
  }

  /** Whether a node of another cluster answers on the subjects of clients. */
  get hasServingStrays(): boolean {
    return this.strays.some(({ state }) => state !== 'withdrawn');
  }

  private get strays(): readonly StrayNode[] {
    return this.precedence.strays
      .map(
        ({ node, clusterId, host, isWithdrawn }): StrayNode => ({
          node,
          clusterId,
          ...(host && { host }),
          state: isWithdrawn ? 'withdrawn' : 'serving',
          hasMajority: this.census.hasMajority(clusterId),
        }),
      )
      .sort((a, b) => (a.clusterId + a.node < b.clusterId + b.node ? -1 : 1));
  }

  private tick(): void {
    const { clock, logger, map, restart } = this.deps;
    const { winningRival } = this.precedence;
    this.ticksWithWinner = winningRival === undefined ? 0 : this.ticksWithWinner + 1;
    if (this.ticksWithWinner * censusIntervalMs > electionAllowanceMs(map())) {
      const message =
        'another cluster of this name has a majority, and this one has none: this node restarts, and stops serving clients. It keeps its data, and logs the next steps after the restart';
      logger.warn({ clusterId: winningRival?.clusterId }, message);
      restart();
      return;
    }
    this.sendDueMessages(this.ticks++);
    this.logStraysIfChanged();
    this.timer = clock.after(censusIntervalMs, () => this.tick());
  }

  private sendDueMessages(tick: number): void {
    const { census, precedence, deps } = this;
    const isDue = tick % Math.max(minTicksPerAnnouncement, deps.map().nodes.length) === 0;
    const isContested = precedence.strays.length > 0 || precedence.peers.some(({ isWithdrawn }) => isWithdrawn);
    if (isDue || isContested) census.announce(precedence.ownReport());
    if (this.hasServingStrays) census.queryManagers();
  }

  private logStraysIfChanged(): void {
    const strays = this.strays.map(({ node, clusterId }) => `${node} of ${clusterId}`);
    if (JSON.stringify(strays) === this.lastLoggedStrays) return;
    this.lastLoggedStrays = JSON.stringify(strays);
    if (strays.length > 0)
      this.deps.logger.warn({ strays }, 'nodes of another cluster of this name are running: see `kvctl status`');
  }
}
