/**
 * Chooses how to drive a workload so that the system, not its client, is the bottleneck. It compares the routes, then
 * adds load processes while they are saturated.
 */
import type { DriverSetting, RunMeasurement } from './load-process-pool.js';

/** The event loop utilization above which another load process is tried. */
export const maxClientUtilization = 0.8;
/** Another load process takes CPU from the servers, so it must raise throughput by at least this factor. */
const minGain = 1.03;

export type Trial = Pick<RunMeasurement, 'setting' | 'perSecond' | 'clientBusy'>;

/** Measures the settings side by side. Figures of different calls are not comparable, because the machine drifts. */
type RunTrials = (settings: readonly DriverSetting[]) => Promise<readonly Trial[]>;

export async function findBestSetting(
  routes: readonly string[],
  inFlight: number,
  maxProcesses: number,
  runTrials: RunTrials,
): Promise<DriverSetting> {
  const processLimit = Math.min(maxProcesses, inFlight);
  const settings = routes.map((route) => ({ route, processes: 1 }));
  if (settings.length === 1 && processLimit === 1) return settings[0] as DriverSetting;
  let best = (await runTrials(settings)).reduce((a, b) => (b.perSecond > a.perSecond ? b : a));
  while (best.clientBusy > maxClientUtilization && best.setting.processes < processLimit) {
    const larger = { ...best.setting, processes: best.setting.processes + 1 };
    const [current, withExtraProcess] = (await runTrials([best.setting, larger])) as [Trial, Trial];
    if (withExtraProcess.perSecond < current.perSecond * minGain) break;
    best = withExtraProcess;
  }
  return best.setting;
}
