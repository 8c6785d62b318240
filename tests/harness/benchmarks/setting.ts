/**
 * Chooses how to drive a workload so that the system, not its client, is the bottleneck. It runs a short trial on each
 * route, then adds load processes while they are saturated.
 */
import type { Measured, Setting } from './loaders.js';

/** The event loop utilization above which another load process is tried. */
export const busyLimit = 0.8;
/** Another load process takes CPU from the servers, so it must raise throughput by at least this factor. */
const minGain = 1.03;

export type Trial = (setting: Setting) => Promise<Measured>;

export async function bestSetting(
  routes: readonly string[],
  inFlight: number,
  maxProcesses: number,
  trial: Trial,
): Promise<Setting> {
  const [first, ...others] = routes;
  if (first !== undefined && others.length === 0 && maxProcesses === 1) return { route: first, processes: 1 };
  let best: Measured | undefined;
  for (const route of routes) {
    const measured = await trial({ route, processes: 1 });
    if (best === undefined || measured.perSecond > best.perSecond) best = measured;
  }
  if (best === undefined) throw new RangeError('a client has at least one route');
  while (best.clientBusy > busyLimit && best.setting.processes < Math.min(maxProcesses, inFlight)) {
    const more = await trial({ ...best.setting, processes: best.setting.processes + 1 });
    if (more.perSecond < best.perSecond * minGain) break;
    best = more;
  }
  return best.setting;
}
