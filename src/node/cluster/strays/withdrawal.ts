/**
 * Holds a starting node back while another cluster of the same name serves. The node has no subscription for clients
 * or for Raft yet, so it answers no client and helps no majority. It writes nothing.
 *
 * It waits instead of exiting. A service manager would restart it until it hit an outage of the other cluster.
 */
import { type Clock, pause, pauseUnlessAborted, RingraftError } from '../../../base/index.js';
import type { BusRuntime } from '../../../protocol/transport/index.js';
import type { ClusterMap } from '../../../protocol/wire/index.js';
import { Census, type CensusReport, censusIntervalMs, clusterIdOrNone } from './census.js';
import { ClusterPrecedence, type StrayOptions } from './precedence.js';

/** The request is sent twice at least, because a NATS server learns of remote subscriptions with a delay. */
const nodeQueryIntervalMs = 25;
const maxSilenceMs = 500;
const managerQueryIntervalMs = 250;
const logIntervalMs = 60_000;

export type WithdrawalDeps = Pick<BusRuntime, 'bus' | 'clock' | 'logger'> & {
  readonly stopSignal?: AbortSignal;
  /** Receives the reason when the node withdraws or waits, and undefined when it goes on. */
  readonly onNotServing?: (reason: string | undefined) => void;
};

/** How long a cluster may be without a manager before it counts as having no majority. */
export const electionAllowanceMs = ({ raft }: ClusterMap): number => Math.max(3000, 6 * raft.electionTimeoutMs);

/**
 * Resolves with the result of `loadMap` when the node may start. The first census runs beside that call, so it adds
 * nothing to an ordinary start. Rejects with CLOSED if `stopSignal` is aborted while it waits.
 */
export async function waitWhileStray(
  deps: WithdrawalDeps,
  options: StrayOptions & { readonly cluster: string },
  loadMap: () => Promise<ClusterMap>,
): Promise<ClusterMap> {
  const census = new Census(deps.bus, deps.clock, options.cluster);
  try {
    const [map] = await Promise.all([loadMap(), findNodes(census, deps.clock)]);
    const withdrawal = new StrayWithdrawal(
      deps,
      map,
      census,
      new ClusterPrecedence(census, deps.clock, () => map, options),
    );
    const winner = await withdrawal.findWinningRival();
    if (winner === undefined) return map;
    await withdrawal.waitUntilResumable(winner);
    // The node's cluster may have got its majority from a forced recovery.
    return await loadMap();
  } finally {
    census.close();
  }
}

async function findNodes(census: Census, clock: Clock): Promise<void> {
  for (let round = 0; round * nodeQueryIntervalMs < maxSilenceMs; round++) {
    census.queryNodes();
    await pause(clock, nodeQueryIntervalMs);
    if (round > 0 && census.responseCount > 0) return;
  }
}

/** Throws CONFIG if the data directory belongs to a cluster that the operator has declared replaced. */
export function checkNotReplaced(clusterId: string | undefined, { replaces }: StrayOptions): void {
  if (clusterId === undefined || replaces?.includes(clusterId) !== true) return;
  const problem = `--replace-cluster ${clusterId} names the cluster that this data directory belongs to`;
  throw new RingraftError('CONFIG', `${problem}: move the directory away, or start the node without the flag`);
}

class StrayWithdrawal {
  constructor(
    private readonly deps: WithdrawalDeps,
    private readonly map: ClusterMap,
    private readonly census: Census,
    private readonly precedence: ClusterPrecedence,
  ) {}

  /** Gives the other cluster the time to finish an election, unless that would delay its successor. */
  async findWinningRival(): Promise<CensusReport | undefined> {
    const { census, precedence } = this;
    const isContested = precedence.rivals.length > 0 || precedence.peers.some(({ isWithdrawn }) => isWithdrawn);
    if (!isContested) return undefined;
    for (let waitedMs = 0; waitedMs < electionAllowanceMs(this.map); waitedMs += managerQueryIntervalMs) {
      census.queryNodes();
      census.queryManagers();
      await this.sleep(managerQueryIntervalMs);
      const { winningRival, rivals, hasMajority } = precedence;
      const isYoungest = rivals.length > 0 && rivals.every((rival) => precedence.isYoungerThan(rival));
      if (winningRival !== undefined || hasMajority || isYoungest) return winningRival;
    }
    return undefined;
  }

  async waitUntilResumable(winner: CensusReport): Promise<void> {
    const { census, precedence } = this;
    const { logger, onNotServing } = this.deps;
    const reason = withdrawalMessage(this.map, winner);
    onNotServing?.(reason);
    this.census.listen(() => this.precedence.ownReport(true));
    for (let waitedMs = 0; !precedence.mayServeBeside(winner); waitedMs += censusIntervalMs) {
      if (waitedMs % logIntervalMs === 0) logger.error({}, reason);
      census.announce(precedence.ownReport(true));
      census.queryManagers();
      await this.sleep(censusIntervalMs);
    }
    onNotServing?.(undefined);
    logger.warn({}, 'resuming: the cluster of this node can serve again');
  }

  private async sleep(delayMs: number): Promise<void> {
    const { clock, stopSignal } = this.deps;
    await (stopSignal === undefined ? pause(clock, delayMs) : pauseUnlessAborted(clock, delayMs, stopSignal));
    if (stopSignal?.aborted === true) throw new RingraftError('CLOSED', 'stopped while waiting for another cluster');
  }
}

const withdrawalMessage = (map: ClusterMap, { clusterId }: CensusReport): string =>
  `withdrawn: another cluster named ${map.cluster} (id ${clusterId}) had a majority when the cluster of this node ` +
  `(id ${clusterIdOrNone(map)}) had none. The node serves no clients and keeps its data. To reuse the machine, stop the ` +
  'node, move its data directory away, and start it empty under a free name. To read the data, start it on a separate ' +
  'NATS server (--nats). If this cluster is the right one, stop the other, then restart every withdrawn node.';
