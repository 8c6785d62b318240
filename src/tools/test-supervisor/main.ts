/**
 * The supervisor of one test cluster: a process that `ringraft/testing` starts, and calls over an IPC channel.
 *
 * Invariant: when the channel closes, the supervisor kills every process that it started and removes the directory. The kernel closes the
 * channel however the test process ends, and the supervisor has a session of its own, so no signal to the test's process group reaches it.
 */
import { mkdirSync, rmSync } from 'node:fs';
import { isRingraftError, messageOf } from '../../base/index.js';
import { connectNats } from '../../protocol/transport/index.js';
import { ClusterProcesses } from './cluster-processes.js';
import type { ClusterPlan, StartedCluster, SupervisorRequest, SupervisorResponse } from './messages.js';
import { SupervisedCluster } from './supervised-cluster.js';

let ownedResources: { readonly directory: string; readonly children: ClusterProcesses } | undefined;
let cluster: SupervisedCluster | undefined;

async function start(plan: ClusterPlan): Promise<StartedCluster> {
  const { directory } = plan;
  mkdirSync(directory, { mode: 0o700 });
  ownedResources = { directory, children: new ClusterProcesses(directory) };
  cluster = await SupervisedCluster.start(plan, ownedResources.children, (options) => connectNats(options, ['client']));
  const { url, adminConfig, applicationConfigs } = cluster.broker;
  return { url, adminConfig, applicationConfigs };
}

async function respond({ name, args }: SupervisorRequest): Promise<SupervisorResponse> {
  try {
    if (name === 'start') return { result: await start(args[0] as ClusterPlan) };
    return { result: await Reflect.apply((cluster as SupervisedCluster)[name], cluster, args) };
  } catch (error) {
    const details = isRingraftError(error) ? { code: error.code, happened: error.happened } : {};
    return { error: { message: messageOf(error), ...details } };
  }
}

async function shutDown(): Promise<void> {
  await ownedResources?.children.close();
  // Nothing else runs between these two calls, so a start that is still under way cannot write another file.
  if (ownedResources !== undefined) rmSync(ownedResources.directory, { recursive: true, force: true, maxRetries: 5 });
  process.exit(0);
}

let previousRequest = Promise.resolve();
process.on('message', (request: SupervisorRequest) => {
  previousRequest = previousRequest.then(async () => {
    // A response to a test process that has ended is dropped.
    if (process.connected) process.send?.(await respond(request), () => {});
  });
});
for (const event of ['disconnect', 'SIGTERM', 'SIGINT', 'SIGHUP']) process.on(event, () => void shutDown());
