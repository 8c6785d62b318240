/**
 * Goal: report what an operation costs in messages, syncs, bytes, copies, timers and memory. `counts.test.ts` guards
 * the same figures. Nothing is timed, so this needs no dedicated machine.
 */
import { colorsFor } from '../../../src/tools/terminal/colors.js';
import { json } from '../../../src/tools/terminal/json.js';
import { table } from '../../../src/tools/terminal/table.js';
import { budgetOverrunsOf } from '../../counts/budget.js';
import { type ChildResult, type CostMetrics, countAll, countLargeValueCopies } from '../../counts/run-child.js';
import { unlessStopped } from '../../support/program-runner.js';
import { runCommand } from '../benchmarks/shared/command.js';
import { parseOptions } from '../benchmarks/shared/options.js';
import { roundTo } from '../benchmarks/shared/statistics.js';

const summary = 'messages, syncs, bytes, copies, timers and memory of an operation; nothing is timed';

const formatNumber = (value: number | undefined): string =>
  value === undefined ? '-' : String(roundTo(value, value < 1 ? 4 : value < 100 ? 2 : 0));

function formatSection(title: string, columns: Readonly<Record<string, CostMetrics>>): string {
  const colors = colorsFor(process.stdout, process.env);
  const names = Object.keys(columns);
  const statNames = [...new Set(names.flatMap((name) => Object.keys(columns[name] ?? {})))];
  const headers = [title, ...names].map((name, index) => ({ name, right: index > 0 }));
  const rows = statNames.map((statName) => [statName, ...names.map((name) => formatNumber(columns[name]?.[statName]))]);
  return `\n${table(headers, rows, colors)}`;
}

function formatReport(
  { workloads, codecs }: ChildResult,
  large: Record<string, CostMetrics>,
  excess: readonly string[],
): string {
  const checks =
    excess.length === 0 ? 'all within budget\n' : `OVER BUDGET\n${excess.map((line) => `- ${line}\n`).join('')}`;
  return `${formatSection('an operation', workloads)}${formatSection('a value of 64 KiB', large)}${formatSection('a message', codecs)}\n${checks}`;
}

async function run(stopSignal: AbortSignal): Promise<number> {
  const options = parseOptions('measure -- counts', summary, {});
  const counts = await unlessStopped(stopSignal, countAll);
  const large = await unlessStopped(stopSignal, countLargeValueCopies);
  const excess = budgetOverrunsOf(counts);
  process.stdout.write(
    options.json ? json({ program: 'counts', ...counts, large, excess }) : formatReport(counts, large, excess),
  );
  return excess.length === 0 ? 0 : 1;
}

runCommand(run);
