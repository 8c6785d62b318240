/**
 * Chooses the cluster that a node without data enters, since several may have its name.
 *
 * Invariants:
 * 1. A cluster that the operator has declared replaced is never chosen, and does not prevent a bootstrap.
 * 2. Of several clusters, only the sole one with a majority is chosen.
 */
import { type Clock, type Logger, type NodeId, pause, RingraftError, waitLogLevel } from '../../../base/index.js';
import type { Bus, BusMessage, BusSubscription } from '../../../protocol/transport/index.js';
import {
  adminSubject,
  type ClusterMap,
  establishedMapIn,
  isFenced,
  joiningParts,
} from '../../../protocol/wire/index.js';
import { noManager } from '../joining.js';
import { Census, idOrNone } from './census.js';
import { Recent } from './recent.js';
import { electionAllowanceMs } from './withdrawal.js';

const askEveryMs = 100;
/** The number of rounds in which further clusters may show up, before a node acts on their absence. */
const patientRounds = 10;
const keepMs = 3000;
const logEveryRounds = 100;

export type ClusterChoiceParts = {
  readonly bus: Bus;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly replaces?: readonly string[] | undefined;
  readonly stopping?: AbortSignal;
};

export class ClusterChoice {
  private readonly census: Census;
  private readonly maps: Recent<ClusterMap>;
  private readonly inbox: string;
  private readonly subscription: BusSubscription;
  private hadCandidates = false;
  private rounds = 0;
  private roundsWithCandidates = 0;

  constructor(
    private readonly parts: ClusterChoiceParts,
    private readonly cluster: string,
  ) {
    const { bus, clock } = parts;
    this.census = new Census(bus, clock, cluster);
    this.maps = new Recent(clock, keepMs);
    this.inbox = bus.newInbox();
    const hear = ({ payload }: BusMessage): void => this.offer(establishedMapIn(payload));
    this.subscription = bus.subscribe('client', this.inbox, joiningParts(hear));
  }

  close(): void {
    this.census.close();
    this.subscription.unsubscribe();
  }

  offer(map: ClusterMap | undefined): void {
    if (map !== undefined) this.maps.set(idOrNone(map), map);
  }

  /** Begins a round. Nodes are also asked by name, because NATS may give every request for any node to a stray. */
  ask(names: readonly NodeId[]): void {
    const { bus, logger } = this.parts;
    this.census.askNodes();
    this.census.askManagers();
    if (this.rounds++ % (patientRounds / 2) === 1) {
      for (const node of new Set([...names, ...this.census.reports.map((report) => report.node)]))
        bus.publish('client', adminSubject(this.cluster, node), Buffer.from('{"op":"map"}'), { replyTo: this.inbox });
    }
    const { candidates } = this;
    this.hadCandidates ||= candidates.length > 0;
    this.roundsWithCandidates = candidates.length === 0 ? 0 : this.roundsWithCandidates + 1;
    if (this.roundsWithCandidates % logEveryRounds === patientRounds) logger.warn({}, this.advice(candidates));
    if (this.hadCandidates && candidates.length === 0 && this.rounds % logEveryRounds === 0)
      logger.warn({}, `cluster ${this.cluster} no longer responds: start its nodes, or restart this node to forget it`);
  }

  /** The map of the only cluster with a majority, once any other running cluster has had the time for an election. */
  get serving(): ClusterMap | undefined {
    const [map, ...others] = this.census.majorities.filter((one) => this.counts(idOrNone(one)));
    if (map === undefined || others.length > 0) return undefined;
    const isContested = this.census.reports.some(
      ({ clusterId, isWithdrawn }) => !isWithdrawn && clusterId !== idOrNone(map) && this.counts(clusterId),
    );
    return isContested && this.rounds * askEveryMs < electionAllowanceMs(map) ? undefined : map;
  }

  /** The map of the only cluster with a majority, or else of the only cluster. */
  get chosen(): ClusterMap | undefined {
    const [id, ...others] = this.candidates;
    const isAlone = others.length === 0 && this.roundsWithCandidates >= patientRounds;
    return this.serving ?? (isAlone ? this.maps.values.find((map) => idOrNone(map) === id) : undefined);
  }

  /** Whether the node has never heard of a cluster. A replaced cluster may respond sooner than its successor. */
  get isVacant(): boolean {
    const { replaces = [] } = this.parts;
    if (this.hadCandidates || this.candidates.length > 0) return false;
    return replaces.length === 0 || this.rounds >= patientRounds;
  }

  /** The number of clusters that have a manager, replaced or not. */
  get managers(): number {
    return this.census.majorities.length;
  }

  /** The ids of the established clusters. A running node without a map may only be bootstrapping. */
  private get candidates(): readonly string[] {
    const { majorities, reports } = this.census;
    const withdrawn = reports.filter(({ isWithdrawn }) => isWithdrawn).map(({ clusterId }) => clusterId);
    const ids = new Set([...majorities.map(idOrNone), ...this.maps.values.map(idOrNone), ...withdrawn]);
    return [...ids].filter((id) => this.counts(id)).sort();
  }

  private counts(clusterId: string): boolean {
    return this.parts.replaces?.includes(clusterId) !== true;
  }

  private advice(ids: readonly string[]): string {
    const { cluster } = this;
    if (ids.length > 1)
      return `cannot choose between the clusters named ${cluster} (ids ${ids.join(', ')}): stop the nodes of the wrong one, or name it with --replace-cluster`;
    if (this.serving !== undefined) return `a replaced cluster named ${cluster} still has a majority: stop its nodes`;
    return `cluster ${cluster} (id ${ids[0]}) has no majority. Start its other nodes, or see \`kvctl cluster recover\`. To bootstrap a new cluster instead, start every founding node with an empty data directory and --replace-cluster ${ids[0]}`;
  }
}

/**
 * Waits until a join request can reach exactly one manager. Resolves with the cluster id to address it to, or with
 * undefined if the cluster is not fenced. Rejects with CLOSED if `stopping` is aborted.
 */
export async function chooseClusterToJoin(parts: ClusterChoiceParts, cluster: string): Promise<string | undefined> {
  const choice = new ClusterChoice(parts, cluster);
  try {
    for (let round = 1; ; round++) {
      choice.ask([]);
      await pause(parts.clock, askEveryMs);
      if (parts.stopping?.aborted === true)
        throw new RingraftError('CLOSED', 'stopped before the node had joined the cluster');
      const { serving, managers } = choice;
      if (serving !== undefined && isFenced(serving)) return idOrNone(serving);
      if (serving !== undefined && managers === 1) return undefined;
      if (serving === undefined && managers < 2 && round % logEveryRounds === 2 * patientRounds)
        parts.logger[waitLogLevel(round * askEveryMs)](
          { cluster, obstacle: noManager },
          'not admitted to the cluster yet: retrying',
        );
    }
  } finally {
    choice.close();
  }
}
