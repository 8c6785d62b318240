/** Compares a benchmark run with an earlier one: the change in each metric, and the settings that differ. */
import type { EarlierRun } from './earlier-run.js';
import type { BenchResult, BenchSettings } from './result.js';

/** `percent` is the change relative to the earlier value, or null if that value was 0. */
export type MetricChange = { readonly earlier: number; readonly now: number; readonly percent: number | null };

export const comparedMetrics = ['perSecond', 'mean', 'p50', 'p90', 'p99', 'p999', 'max', 'failed', 'unknown'] as const;
export type ComparedMetric = (typeof comparedMetrics)[number];

/** A setting that differs between two runs. A value is null if that run did not have the setting. */
type SettingDifference = {
  readonly setting: string;
  readonly earlier: string | number | null;
  readonly now: string | number | null;
};

export type RunComparison = {
  readonly earlier: { readonly date: string; readonly version: string; readonly isInterrupted: boolean };
  readonly differences: readonly SettingDifference[];
  readonly figures: Readonly<Record<ComparedMetric, MetricChange>>;
};

type RunMetrics = Pick<EarlierRun, 'perSecond' | 'failed' | 'unknown' | 'latencyMs'>;

const metricOf = (run: RunMetrics, name: ComparedMetric): number =>
  name === 'perSecond' || name === 'failed' || name === 'unknown' ? run[name] : run.latencyMs[name];

export function metricChange(earlier: number, now: number): MetricChange {
  return { earlier, now, percent: earlier === 0 ? null : (100 * (now - earlier)) / earlier };
}

export function compareRuns(earlier: EarlierRun, currentRun: BenchResult): RunComparison {
  const { date, version, isInterrupted } = earlier;
  const figures = comparedMetrics.map(
    (name) => [name, metricChange(metricOf(earlier, name), metricOf(currentRun, name))] as const,
  );
  return {
    earlier: { date, version, isInterrupted },
    differences: settingDifferences(earlier.setting, currentRun.setting),
    figures: Object.fromEntries(figures) as RunComparison['figures'],
  };
}

function settingDifferences(
  earlierSettings: BenchSettings,
  currentSettings: BenchSettings,
): readonly SettingDifference[] {
  const settingNames = [...new Set([...Object.keys(currentSettings), ...Object.keys(earlierSettings)])];
  return settingNames
    .filter((name) => earlierSettings[name] !== currentSettings[name])
    .map((setting) => ({ setting, earlier: earlierSettings[setting] ?? null, now: currentSettings[setting] ?? null }));
}
