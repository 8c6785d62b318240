/**
 * The recorded costs of the fixed workloads, and the margin by which they may grow. Lower a figure here when a change
 * improves it, so that the gain is kept. A figure is not raised to make a feature fit.
 * `node dist/tests/counts/print-rows.js` prints the current costs as rows for these tables.
 *
 * Every figure is the same in every process, but for a few bytes of random ids. A workload's optimized heap is the minimum
 * of ten runs. It depends on what V8 has optimized by then, so a heap is recorded 1 % higher (for a message: 0.5 %).
 */
import type { ChildResult, CostMetrics } from './run-child.js';
import {
  applicationWorkloads,
  directWorkloads,
  plainWorkloads,
  singleWorkloads,
  transactionWorkloads,
  type Workload,
} from './workload.js';

type Row<Length extends readonly unknown[]> = { readonly [At in keyof Length]: number };

/** The direct client's costs per operation: put and get with 256 in flight, and scans of 50 keys with 16. */
const directBudgets: Readonly<Record<string, Row<[put: 0, get: 0, scan: 0]>>> = {
  'messages, client to node': [0.01172, 0.01172, 1],
  'messages, node to node': [0.04688, 0.02344, 0.75],
  'messages, node to client': [0.01172, 0.01172, 1],
  'Raft messages in them': [0.25, 0, 0],
  'bytes, client to node': [286.2, 24.18, 68],
  'bytes, node to node': [578.5, 1.004, 46.13],
  'bytes, node to client': [12.02, 275, 13_970],
  'syncs of the log': [0.02344, 0, 0],
  'pieces written to the log': [0.02344, 0, 0],
  'bytes written to the log': [868.3, 0, 0],
  'batches to the engine': [0.008789, 0, 0],
  'keys written to the engine': [2.328, 0, 0],
  'bytes written to the engine': [705.6, 0, 0],
  'keys asked of the engine': [0, 0, 0],
  'keys walked in the engine': [0, 0, 51],
  'turns of the nodes': [0.05859, 0.02344, 0.375],
  'timers, client': [0.0007324, 0.0002441, 1],
  'timers, nodes': [0.0105, 0, 0],
  'virtual microseconds from first to last': [5.078, 1.562, 31.25],
  'copies of bytes': [9.405, 5, 310.8],
  'bytes copied per byte of value': [11.43, 2.141, 218.5],
  'buffers made': [0.2749, 1.048, 109.9],
  'bytes of buffers made': [1004, 556.3, 28_600],
  'bytes to and from strings': [3.06, 0.09375, 24],
  'bytes of heap': [8500, 3237, 199_700],
};

/** The direct client's costs of a single put and get. */
const singleBudgets: Readonly<Record<string, Row<[putAlone: 0, getAlone: 0]>>> = {
  'messages, client to node': [1, 1],
  'messages, node to node': [4.063, 2.094],
  'messages, node to client': [1, 1],
  'Raft messages in them': [4.063, 0.5],
  'bytes, client to node': [311, 48],
  'bytes, node to node': [778.3, 35.78],
  'bytes, node to client': [13, 275],
  'syncs of the log': [3, 0],
  'pieces written to the log': [3, 0],
  'bytes written to the log': [1137, 0],
  'batches to the engine': [0.02344, 0],
  'keys written to the engine': [1.445, 0],
  'bytes written to the engine': [275, 0],
  'keys asked of the engine': [0, 0],
  'keys walked in the engine': [0, 0],
  'turns of the nodes': [7.039, 2.047],
  'timers, client': [0.09375, 0.04688],
  'timers, nodes': [0.3047, 0.1406],
  'virtual microseconds from first to last': [900, 400],
  'copies of bytes': [16.49, 6.063],
  'bytes copied per byte of value': [11.45, 2.175],
  'buffers made': [9.391, 5.102],
  'bytes of buffers made': [1825, 614.9],
  'bytes to and from strings': [61, 8.188],
  'bytes of heap': [38_250, 13_110],
};

/** The costs per plain request, which the nodes receive in turn: put and get with 256 in flight, and with one. */
const plainBudgets: Readonly<Record<string, Row<[put: 0, get: 0, putAlone: 0, getAlone: 0]>>> = {
  'messages, client to node': [1, 1, 1, 1],
  'messages, node to node': [0.1406, 0.04688, 5.406, 2.094],
  'messages, node to client': [1, 1, 1, 1],
  'Raft messages in them': [0.4961, 0, 4.031, 0.5],
  'bytes, client to node': [256, 0, 256, 0],
  'bytes, node to node': [794.4, 2.855, 1001, 35.78],
  'bytes, node to client': [0, 256, 0, 256],
  'syncs of the log': [0.03516, 0, 3, 0],
  'pieces written to the log': [0.03516, 0, 3, 0],
  'bytes written to the log': [884.7, 0, 1137, 0],
  'batches to the engine': [0.0009766, 0, 0, 0],
  'keys written to the engine': [0.2676, 0, 0, 0],
  'bytes written to the engine': [81.39, 0, 0, 0],
  'keys asked of the engine': [0, 0, 0, 0],
  'keys walked in the engine': [0, 0, 0, 0],
  'turns of the nodes': [0.09375, 0.02344, 7.023, 2.047],
  'timers, client': [0, 0, 0, 0],
  'timers, nodes': [0.01855, 0.005859, 0.625, 0.2578],
  'virtual microseconds from first to last': [7.422, 1.563, 1038, 400],
  'copies of bytes': [8.658, 3.059, 14.39, 3.086],
  'bytes copied per byte of value': [9.753, 1.096, 10.83, 1.098],
  'buffers made': [1.373, 2.047, 7.914, 4.109],
  'bytes of buffers made': [1138, 270.9, 1562, 304],
  'bytes to and from strings': [19.81, 12, 69.56, 12.19],
  'bytes of heap': [8923, 4557, 39_830, 12_020],
};

/** The direct client's costs per transaction, in one shard and over two: with 256 in flight, and with one. */
const transactionBudgets: Readonly<Record<string, Row<[txn: 0, apart: 0, txnAlone: 0, apartAlone: 0]>>> = {
  'messages, client to node': [0.01172, 0.02344, 1, 2.648],
  'messages, node to node': [0.04688, 0.09375, 4, 10.22],
  'messages, node to client': [0.01172, 0.02344, 1, 2.648],
  'Raft messages in them': [0.25, 0.5, 4, 11.84],
  'bytes, client to node': [624.3, 786.9, 649, 873.8],
  'bytes, node to node': [1253, 1579, 1450, 2146],
  'bytes, node to client': [30.8, 74.72, 33, 84.23],
  'syncs of the log': [0.02344, 0.04688, 3, 7.297],
  'pieces written to the log': [0.02344, 0.04688, 3, 7.297],
  'bytes written to the log': [1880, 2370, 2148, 3154],
  'batches to the engine': [0.02344, 0.03223, 0.04688, 0.07422],
  'keys written to the engine': [6.188, 10.12, 6.75, 13.83],
  'bytes written to the engine': [1864, 2180, 1966, 2536],
  'keys asked of the engine': [0, 0, 0, 0],
  'keys walked in the engine': [0, 0, 0, 0],
  'turns of the nodes': [0.05859, 0.1172, 7, 17.27],
  'timers, client': [0.001953, 0.01953, 0.09375, 0.1875],
  'timers, nodes': [0.005859, 0.005859, 0.3281, 0.6562],
  'virtual microseconds from first to last': [5.078, 10.16, 900, 1841],
  'copies of bytes': [33.39, 68.99, 44.85, 104.6],
  'bytes copied per byte of value': [23.18, 30.87, 36.6, 51.49],
  'buffers made': [10.27, 21.97, 19.04, 45.68],
  'bytes of buffers made': [3232, 5293, 5062, 8507],
  'bytes to and from strings': [2.188, 21.38, 60, 177.1],
  'bytes of heap, unoptimized': [37_300, 71_920, 104_900, 254_000],
};

/** The costs of an application's client: a put with 256 in flight, and then the same transactions. */
const applicationBudgets: Readonly<Record<string, Row<[put: 0, txn: 0, apart: 0, txnAlone: 0, apartAlone: 0]>>> = {
  'messages, client to node': [0.02734, 0.03516, 0.03906, 1, 1],
  'messages, node to node': [0.1406, 0.1406, 0.3438, 5.375, 15.8],
  'messages, node to client': [0.02734, 0.03516, 0.03906, 1, 1],
  'Raft messages in them': [0.5, 0.5, 1.313, 4.031, 12.11],
  'bytes, client to node': [289.7, 622, 646, 621, 643],
  'bytes, node to node': [843.8, 1747, 2345, 1970, 3041],
  'bytes, node to client': [5.455, 46.99, 44.01, 44, 41],
  'syncs of the log': [0.03516, 0.03516, 0.09375, 3, 8.898],
  'pieces written to the log': [0.03516, 0.03516, 0.09375, 3, 8.898],
  'bytes written to the log': [935, 1937, 2572, 2205, 3413],
  'batches to the engine': [0.01758, 0.0293, 0.03418, 0.04688, 0.07031],
  'keys written to the engine': [3.188, 6.961, 11.95, 6.781, 13.77],
  'bytes written to the engine': [983.8, 1920, 2492, 2009, 2775],
  'keys asked of the engine': [0, 0, 0, 0, 0],
  'keys walked in the engine': [0, 0, 0, 0, 0],
  'turns of the nodes': [0.09375, 0.09375, 0.25, 7.023, 19.59],
  'timers, client': [0.001953, 0.001953, 0.001953, 0.1094, 0.2266],
  'timers, nodes': [0.02539, 0.0332, 0.07617, 0.6563, 1.313],
  'virtual microseconds from first to last': [7.422, 7.422, 17.89, 1034, 2226],
  'copies of bytes': [13.84, 45.48, 87.52, 54.57, 131.4],
  'bytes copied per byte of value': [13.99, 34.09, 46.88, 41.72, 62.39],
  'buffers made': [2.447, 11.57, 24.55, 20.49, 54.63],
  'bytes of buffers made': [1839, 4425, 7505, 5691, 10_140],
  'bytes to and from strings': [53.43, 44.38, 166.1, 106.4, 352],
  'bytes of heap, unoptimized': [15_780, 90_200, 108_700, 132_200, 307_900],
};

/** By message: the bytes copied per byte of the message, and the bytes allocated per item in it. */
const codecs: Readonly<Record<string, Row<[encodeCopies: 0, decodeCopies: 0, encodeHeap: 0, decodeHeap: 0]>>> = {
  'operations, 85 puts': [0.9299, 0, 5.651, 387.1],
  'results, 85 gets': [0.9376, 0, 5.319, 289.6],
  'commands, 16 puts': [0.9324, 0, 31.72, 390.8],
  'envelope, 16 appends': [1, 0, 611.7, 517.7],
  'envelope, 16 answers': [0, 0, 65.4, 163.4],
};
const codecColumns = [
  'encode, bytes copied per byte',
  'decode, bytes copied per byte',
  'encode, bytes of heap an item',
  'decode, bytes of heap an item',
] as const;

const countMargin = 0.03;
/** The absolute excess of any count that does not fail the test. */
const countSlack = 2;
/** Allocation depends on the compiler in this version of Node. */
const baselineNodeMajor = 26;
const heapMargin = 0.02;
const otherNodeHeapMargin = 0.3;

const isHeapMetric = (metric: string): boolean => metric.includes('of heap');

function maxAllowedOf(metric: string, baseline: number, operations: number, nodeMajor: number): number {
  if (isHeapMetric(metric))
    return baseline * (1 + (nodeMajor === baselineNodeMajor ? heapMargin : otherNodeHeapMargin));
  return baseline * (1 + countMargin) + countSlack / operations;
}

/** A measurement without a budget, or a budget without a measurement, is a failure too. */
function overrunsIn(
  label: string,
  measured: CostMetrics,
  baseline: CostMetrics,
  maxFor: (metric: string, value: number) => number,
): readonly string[] {
  const metrics = new Set([...Object.keys(measured), ...Object.keys(baseline)]);
  return [...metrics].flatMap((metric) => {
    const [value, budget] = [measured[metric], baseline[metric]];
    if (value === undefined || budget === undefined) {
      return [`${label}: ${metric}: ${value ?? 'not measured'}, ${budget ?? 'no budget'}`];
    }
    const maxAllowed = maxFor(metric, budget);
    if (value <= maxAllowed) return [];
    return [`${label}: ${metric}: ${value.toFixed(4)}; it was ${budget}, at most ${maxAllowed.toFixed(4)} is allowed`];
  });
}

const costsInColumn = (rows: Readonly<Record<string, readonly number[]>>, at: number): CostMetrics =>
  Object.fromEntries(Object.entries(rows).map(([metric, row]) => [metric, row[at] as number]));

/** The columns of each table are in the order of its workloads. */
const budgetsOf = (
  workloads: Readonly<Record<string, Pick<Workload, 'operations'>>>,
  rows: Readonly<Record<string, readonly number[]>>,
) =>
  Object.entries(workloads).map(([name, { operations }], at) => ({
    name,
    operations,
    baseline: costsInColumn(rows, at),
  }));

const budgets = [
  ...budgetsOf(directWorkloads, directBudgets),
  ...budgetsOf(singleWorkloads, singleBudgets),
  ...budgetsOf(plainWorkloads, plainBudgets),
  ...budgetsOf(transactionWorkloads, transactionBudgets),
  ...budgetsOf(applicationWorkloads, applicationBudgets),
];

const codecBaselineOf = (row: readonly number[]): CostMetrics =>
  Object.fromEntries(codecColumns.map((metric, at) => [metric, row[at] as number]));

/** Describes each figure that exceeds its budget. Empty if none does. */
export function budgetOverrunsOf(measured: ChildResult, nodeVersion = process.versions.node): readonly string[] {
  const nodeMajor = Number.parseInt(nodeVersion, 10);
  const workloadOverruns = budgets.flatMap(({ name, operations, baseline }) =>
    overrunsIn(name, measured.workloads[name] ?? {}, baseline, (metric, value) =>
      maxAllowedOf(metric, value, operations, nodeMajor),
    ),
  );
  const names = new Set([...Object.keys(measured.codecs), ...Object.keys(codecs)]);
  const codecOverruns = [...names].flatMap((name) =>
    overrunsIn(name, measured.codecs[name] ?? {}, codecBaselineOf(codecs[name] ?? []), (metric, baseline) =>
      maxAllowedOf(metric, baseline, Number.POSITIVE_INFINITY, nodeMajor),
    ),
  );
  return [...workloadOverruns, ...codecOverruns];
}

/** A result that matches the budgets exactly, for testing the guard itself. */
export function baselineResult(): ChildResult {
  return {
    workloads: Object.fromEntries(budgets.map(({ name, baseline }) => [name, baseline])),
    codecs: Object.fromEntries(Object.entries(codecs).map(([name, row]) => [name, codecBaselineOf(row)])),
  };
}
