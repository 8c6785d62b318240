/** The rows of the scale-out measurement, and the figures that follow from their slices. */
export const clientKinds = ['plain', 'application', 'direct'] as const;
/** Gets come first, so that they do not pay for what earlier puts have left to do. */
export const workloads = ['get', 'put', 'mix'] as const;

export type ClientKind = (typeof clientKinds)[number];
export type Row = { readonly client: ClientKind; readonly workload: (typeof workloads)[number] };

/** What a cluster has done and used in some time. CPU times and messages are sums over its processes. */
export type Usage = {
  /** By the cluster's own clock. */
  readonly seconds: number;
  readonly operations: number;
  readonly nodeSeconds: number;
  /** The part of `nodeSeconds` that V8's compiler and collector threads have used. */
  readonly v8Seconds: number;
  readonly serverSeconds: number;
  readonly nodeMessages: number;
};

/** The measured slices of one row in one cluster. */
export type Cell = { readonly build: string; readonly nodes: number; readonly slices: readonly Usage[] };

/** The cells are ordered by build, and then by size. */
export type RowResult = Row & { readonly cells: readonly Cell[] };

export const usageBetween = (start: Usage, end: Usage): Usage =>
  Object.fromEntries(Object.entries(end).map(([name, value]) => [name, value - start[name as keyof Usage]])) as Usage;

export const totalOf = (slices: readonly Usage[], name: keyof Usage): number =>
  slices.reduce((sum, slice) => sum + slice[name], 0);

export const rateOf = (slices: readonly Usage[]): number => totalOf(slices, 'operations') / totalOf(slices, 'seconds');

export const perOperation = ({ slices }: Cell, name: keyof Usage): number =>
  totalOf(slices, name) / totalOf(slices, 'operations');

/** The rate relative to that of the same build's smallest cluster. */
export const growthOf = ({ cells }: RowResult, cell: Cell): number =>
  rateOf(cell.slices) / rateOf((cells.find(({ build }) => build === cell.build) ?? cell).slices);
