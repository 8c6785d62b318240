/**
 * Chooses how to drive a workload so that the system, not its client, is the bottleneck. It runs a short trial on each
 * route, then adds load processes while they are saturated.
 */
import type { DriverSetting, RunMeasurement } from './load-process-pool.js';

/** The event loop utilization above which another load process is tried. */
export const maxClientUtilization = 0.8;
/** Another load process takes CPU from the servers, so it must raise throughput by at least this factor. */
const minGain = 1.03;

export type RunTrial = (setting: DriverSetting) => Promise<RunMeasurement>;

export async function findBestSetting(
  routes: readonly string[],
  inFlight: number,
  maxProcesses: number,
  runTrial: RunTrial,
): Promise<DriverSetting> {
  const [firstRoute, ...otherRoutes] = routes;
  if (firstRoute !== undefined && otherRoutes.length === 0 && maxProcesses === 1)
    return { route: firstRoute, processes: 1 };
  let best: RunMeasurement | undefined;
  for (const route of routes) {
    const measurement = await runTrial({ route, processes: 1 });
    if (best === undefined || measurement.perSecond > best.perSecond) best = measurement;
  }
  if (best === undefined) throw new RangeError('a client has at least one route');
  while (best.clientBusy > maxClientUtilization && best.setting.processes < Math.min(maxProcesses, inFlight)) {
    const withExtraProcess = await runTrial({ ...best.setting, processes: best.setting.processes + 1 });
    if (withExtraProcess.perSecond < best.perSecond * minGain) break;
    best = withExtraProcess;
  }
  return best.setting;
}
