/** The rows of the scale-out measurement, and the arithmetic that turns the measured costs into capacities. */
import { highest } from '../../../src/base/index.js';

export const clientKinds = ['plain', 'application', 'direct'] as const;
/** Gets come first, so that they do not pay for what earlier puts have left to do. */
export const workloads = ['get', 'put', 'mix'] as const;
/** `rate`: the same operations a second at every size. `flight`: the same number of calls in flight for each node. */
export const loadKinds = ['rate', 'flight'] as const;

export type ClientKind = (typeof clientKinds)[number];
export type Row = {
  readonly client: ClientKind;
  readonly workload: (typeof workloads)[number];
  readonly load: (typeof loadKinds)[number];
};

/** One figure for each node, and one for each nats-server. */
export type PerProcess = { readonly nodes: readonly number[]; readonly servers: readonly number[] };

/** What each process of one cluster spends on an operation of the whole cluster. */
export type Cost = {
  readonly build: string;
  readonly nodes: number;
  /** The rate that the cluster reached, by its own clock. */
  readonly perSecond: number;
  readonly micros: PerProcess;
  readonly messages: PerProcess;
};

/** The costs are ordered by build, and then by size. */
export type RowResult = Row & { readonly costs: readonly Cost[] };

export const mapProcesses = (
  figures: PerProcess,
  figureOf: (figure: number, kind: keyof PerProcess, index: number) => number,
): PerProcess => ({
  nodes: figures.nodes.map((figure, index) => figureOf(figure, 'nodes', index)),
  servers: figures.servers.map((figure, index) => figureOf(figure, 'servers', index)),
});

export const meanOf = (figures: readonly number[]): number =>
  figures.reduce((sum, each) => sum + each, 0) / figures.length;

/** The operations a second at which the busiest process, node or server, would use one core. */
export const capacityOf = ({ micros }: Cost): number => 1e6 / highest([...micros.nodes, ...micros.servers]);

/** The capacity relative to that of the same build's smallest cluster. */
export const growthOf = ({ costs }: RowResult, cost: Cost): number =>
  capacityOf(cost) / capacityOf(costs.find(({ build }) => build === cost.build) ?? cost);
