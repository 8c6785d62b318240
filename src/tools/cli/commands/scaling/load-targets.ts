/** Shared code of `cluster advice` and `autoscale`: the target load per node, and polling of the current load. */
import { RingraftError } from '../../../../base/index.js';
import { parseCount } from '../../../../base/text/index.js';
import type { ClusterClient } from '../../../../protocol/calls/index.js';
import { type ClusterMap, minReportedOpsPerSecond } from '../../../../protocol/wire/index.js';
import { fetchMap, fetchView } from '../../../../router/admin-tasks/index.js';
import type { AutoscaleObservation, LoadTargets } from '../../../autoscale/index.js';
import { type Arguments, option } from '../../frame/arguments.js';
import { countFrom } from '../../options/parsers.js';

const defaultCpuPercent = 60;
const minCpuPercent = 20;

export const targetOptions = {
  targetCpu: option(
    `Target maximum CPU usage per node, in percent of one core [default: ${defaultCpuPercent}, unless --target-ops is given]`,
    { parse: parseCpuTarget },
  ),
  targetOps: option('Target maximum operations per second per node', { parse: countFrom(minReportedOpsPerSecond) }),
};

function parseCpuTarget(text: string): number {
  const percent = parseCount(text.replace(/ ?%$/, ''), '--target-cpu', minCpuPercent);
  if (percent > 100)
    throw new RingraftError(
      'BAD_REQUEST',
      `--target-cpu must be at most 100, not ${text}: it is a percentage of one core`,
    );
  return percent / 100;
}

export function parseLoadTargets(args: Arguments<typeof targetOptions>): LoadTargets {
  const { targetCpu: cpu, targetOps: ops } = args;
  if (cpu === undefined && ops === undefined) return { processorShare: defaultCpuPercent / 100 };
  return {
    ...(cpu === undefined ? {} : { processorShare: cpu }),
    ...(ops === undefined ? {} : { operationsPerSecond: ops }),
  };
}

/** Returns a function that polls the cluster. It fetches the map only when the epoch has changed. */
export function clusterLoadPoller(client: ClusterClient, timeoutMs: number): () => Promise<AutoscaleObservation> {
  let map: ClusterMap | undefined;
  return async () => {
    const view = await fetchView(client, timeoutMs);
    if (map === undefined || map.epoch < view.epoch) map = await fetchMap(client, timeoutMs);
    return { view, shards: map.shards.length, replication: map.replication };
  };
}
