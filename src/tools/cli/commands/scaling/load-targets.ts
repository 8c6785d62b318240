/** Shared code of `cluster advice` and `autoscale`: the target load per node, and polling of the current load. */
import { RingraftError } from '../../../../base/index.js';
import { parseCount } from '../../../../base/text/index.js';
import { fetchMap, fetchView } from '../../../../client/admin/index.js';
import type { RingraftClient } from '../../../../client/core/index.js';
import { type ClusterMap, minReportedOpsPerSecond } from '../../../../protocol/wire/index.js';
import type { AutoscaleObservation, LoadTargets } from '../../../autoscale/index.js';
import { type Arguments, optionalStringArg } from '../../frame/command.js';
import type { Argv } from '../../frame/yargs.js';

const defaultCpuPercent = 60;
const minCpuPercent = 20;

export const withTargetOptions = (parser: Argv): Argv =>
  parser
    .option('target-cpu', {
      type: 'string',
      requiresArg: true,
      describe: `Target maximum CPU usage per node, in percent of one core [default: ${defaultCpuPercent}, unless --target-ops is given]`,
    })
    .option('target-ops', {
      type: 'string',
      requiresArg: true,
      describe: 'Target maximum operations per second per node',
    });

function parseCpuTarget(text: string): number {
  const percent = parseCount(text.replace(/ ?%$/, ''), '--target-cpu', minCpuPercent);
  if (percent > 100)
    throw new RingraftError(
      'BAD_REQUEST',
      `--target-cpu must be at most 100, not ${text}: it is a percentage of one core`,
    );
  return percent / 100;
}

export function parseLoadTargets(args: Arguments): LoadTargets {
  const [cpu, ops] = [optionalStringArg(args, 'targetCpu'), optionalStringArg(args, 'targetOps')];
  if (cpu === undefined && ops === undefined) return { processorShare: defaultCpuPercent / 100 };
  return {
    ...(cpu === undefined ? {} : { processorShare: parseCpuTarget(cpu) }),
    ...(ops === undefined ? {} : { operationsPerSecond: parseCount(ops, '--target-ops', minReportedOpsPerSecond) }),
  };
}

/** Returns a function that polls the cluster. It fetches the map only when the epoch has changed. */
export function clusterLoadPoller(client: RingraftClient, timeoutMs: number): () => Promise<AutoscaleObservation> {
  let map: ClusterMap | undefined;
  return async () => {
    const view = await fetchView(client, timeoutMs);
    if (map === undefined || map.epoch < view.epoch) map = await fetchMap(client, timeoutMs);
    return { view, shards: map.shards.length, replication: map.replication };
  };
}
