/** Prints the current costs of the workloads as rows for the tables of `budget.ts`, then each excess over the budget. */
import { budgetOverrunsOf } from './budget.js';
import { countAll } from './run-child.js';
import {
  applicationWorkloads,
  directWorkloads,
  plainWorkloads,
  singleWorkloads,
  transactionWorkloads,
} from './workload.js';

/** The heap depends a little on the build of V8, so its budget lies above one measurement. */
const heapAllowance = 1.01;

const measured = await countAll();

function cellOf(workload: string, metric: string): string {
  const value =
    (measured.workloads[workload]?.[metric] as number) * (metric.startsWith('bytes of heap') ? heapAllowance : 1);
  const rounded = Number(value.toPrecision(4));
  return rounded < 10_000 ? String(rounded) : rounded.toLocaleString('en-US').replaceAll(',', '_');
}

function rowsOf(workloads: readonly string[]): readonly string[] {
  const metrics = Object.keys(measured.workloads[workloads[0] as string] ?? {});
  const rows = metrics.map((metric) => `  '${metric}': [${workloads.map((name) => cellOf(name, metric)).join(', ')}],`);
  return [`// ${workloads.join(', ')}`, ...rows];
}

const tables = [directWorkloads, singleWorkloads, plainWorkloads, transactionWorkloads, applicationWorkloads].flatMap(
  (workloads) => rowsOf(Object.keys(workloads)),
);
const overruns = budgetOverrunsOf(measured).map((text) => `// over budget: ${text}`);
process.stdout.write(`${[...tables, ...overruns].join('\n')}\n`);
