/** The output of a crash run: periodic progress lines, and a table or one JSON object at the end. */
import type { CrashLoad } from './load.js';
import type { CrashNodes } from './nodes.js';
import type { ReplicaComparison } from './replicas.js';
import type { ViolationLog } from './violations.js';

export type CrashResult = {
  readonly seed: number;
  /** From the first start to the last acknowledged write. */
  readonly loadMs: number;
  readonly nodes: CrashNodes;
  readonly load: CrashLoad;
  readonly keysVerified: number;
  readonly comparison: ReplicaComparison;
  readonly violations: ViolationLog;
};

const formatSeconds = (ms: number): string => (ms / 1000).toFixed(1);
const formatCount = (count: number): string => count.toLocaleString('en-US');

export function progressLine(
  elapsedMs: number,
  { kills, runningIds, counterSums }: CrashNodes,
  { totals }: CrashLoad,
): string {
  const rate = Math.round(totals.acknowledged / (elapsedMs / 1000));
  return [
    `${formatSeconds(elapsedMs).padStart(7)} s`,
    `${kills} kills`,
    `${runningIds.length} nodes up`,
    `${formatCount(totals.acknowledged)} writes (${formatCount(rate)}/s)`,
    `${totals.unknown} unknown`,
    `${formatCount(totals.reads)} reads`,
    `${counterSums.snapshotsInstalled} snapshots`,
  ].join('   ');
}

function statsOf(result: CrashResult): Readonly<Record<string, number>> {
  const { seed, loadMs, nodes, load, keysVerified, comparison, violations } = result;
  const { totals } = load;
  return {
    seed,
    kills: nodes.kills,
    twoAtOnce: nodes.simultaneousKills.two,
    allAtOnce: nodes.simultaneousKills.all,
    restarts: nodes.starts - 3,
    restartsRefused: nodes.unexpectedExits,
    writesAcknowledged: totals.acknowledged,
    writesUnknown: totals.unknown,
    writesFailed: totals.failed,
    conflictsAfterUnknown: totals.conflicts,
    readsChecked: totals.reads,
    keysVerified,
    rangesCompared: comparison.ranges,
    pairsComparedPerNode: comparison.pairs,
    logTrims: nodes.counterSums.logTrims,
    snapshotsInstalled: nodes.counterSums.snapshotsInstalled,
    longestWithoutWriteMs: Math.round(load.longestGapMs),
    loadMs: Math.round(loadMs),
    violations: violations.count,
  };
}

/** Turns `writesAcknowledged` into `writes acknowledged`. */
const labelOf = (name: string): string =>
  name.replace(/[A-Z]/g, (letter) => ` ${letter.toLowerCase()}`).replace(/ ms$/, ', ms');

export function formatResult(result: CrashResult, asJson: boolean): string {
  const { kept } = result.violations;
  const found = statsOf(result);
  if (asJson) return `${JSON.stringify({ ...found, found: kept })}\n`;
  const rows = Object.entries(found).map(([name, value]) => {
    return `${labelOf(name).padEnd(28)}${(name === 'seed' ? String(value) : formatCount(value)).padStart(12)}`;
  });
  return `\n${rows.join('\n')}\n`;
}
