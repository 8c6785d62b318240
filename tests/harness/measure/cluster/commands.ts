/** Runs a build's kvctl against a cluster at rest, and tells what the command cost. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { setTimeout as sleep } from 'node:timers/promises';
import type { DirectClient } from '../../../../src/client/direct/index.js';
import {
  cpuSeconds,
  exitedChildrenCpuSeconds,
  peakResidentBytes,
} from '../../../support/real-cluster/process-stats.js';
import type { Build } from '../../../upgrade/releases.js';
import { operationTimeoutMs } from '../runner/program.js';
import { type MeasuredCluster, NotYet } from './measured-cluster.js';

/** What one command cost. The processor times are in seconds. */
export type CommandCost = {
  readonly ms: number;
  readonly kvctl: number;
  readonly nodes: number;
  readonly nats: number;
  readonly kvctlPeakBytes: number;
};

/** A node that uses less of a core than this has finished its compactions. */
const maxIdleShare = 0.08;

const nodeCpuSecondsOf = (measuredCluster: MeasuredCluster): number =>
  measuredCluster.nodeIds.reduce((sum, id) => sum + cpuSeconds(measuredCluster.pidOf(id)), 0);

/** Waits until the work that the last command left behind is done, so that the next one does not pay for it. */
export function waitUntilIdle(measuredCluster: MeasuredCluster): Promise<void> {
  const poll = async (): Promise<void> => {
    const before = nodeCpuSecondsOf(measuredCluster);
    await sleep(1000);
    if (nodeCpuSecondsOf(measuredCluster) - before > maxIdleShare * measuredCluster.nodeIds.length)
      throw new NotYet('they are busy');
  };
  return measuredCluster.waitUntil('the nodes are idle', poll, 0);
}

export async function measureCommand(
  measuredCluster: MeasuredCluster,
  { kvctl }: Build,
  args: readonly string[],
): Promise<CommandCost> {
  const { cluster, abortSignal: signal } = measuredCluster;
  const sampleUsage = () => ({
    ms: performance.now(),
    kvctl: exitedChildrenCpuSeconds(),
    nodes: nodeCpuSecondsOf(measuredCluster),
    nats: cpuSeconds(cluster.nats.pid),
  });
  const before = sampleUsage();
  const allArgs = [kvctl, ...cluster.targetArgs, '--timeout', `${operationTimeoutMs}ms`, ...args];
  const child = spawn(process.execPath, allArgs, { stdio: ['ignore', 'ignore', 'pipe'], signal });
  const stderrChunks: Buffer[] = [];
  child.stderr.on('data', (bytes: Buffer) => stderrChunks.push(bytes));
  let kvctlPeakBytes = 0;
  const memoryTimer = setInterval(() => {
    kvctlPeakBytes = peakResidentBytes(child.pid as number) || kvctlPeakBytes;
  }, 50);
  child.once('exit', () => clearInterval(memoryTimer));
  const [code] = await once(child, 'close');
  if (code !== 0) throw new Error(`kvctl ${args.join(' ')} ended with ${code}: ${Buffer.concat(stderrChunks)}`);
  const after = sampleUsage();
  const usageDelta = (name: keyof typeof after): number => after[name] - before[name];
  return {
    ms: usageDelta('ms'),
    kvctl: usageDelta('kvctl'),
    nodes: usageDelta('nodes'),
    nats: usageDelta('nats'),
    kvctlPeakBytes,
  };
}

/** Starts every node, and waits until the cluster has settled at the build's feature level. */
export async function startSettled(measuredCluster: MeasuredCluster, build: Build): Promise<DirectClient> {
  const client = await measuredCluster.startAll(operationTimeoutMs);
  await measuredCluster.waitUntilSettled(client);
  await measuredCluster.cluster.untilLed(({ map }) => map.level === build.level);
  return client;
}
