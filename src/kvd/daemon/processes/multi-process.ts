/**
 * Runs a kvd with several nodes. This process is only the supervisor: it forks itself once per node, and serves HTTP
 * for all of them.
 */
import { fork } from 'node:child_process';
import { type Logger, messageOf, systemClock } from '../../../base/index.js';
import { metricsContentType, metricsText, type PageHandlers, type TextPage } from '../../../protocol/metrics/index.js';
import { exitCodes } from '../exit-codes.js';
import { notReadyPage, okPage, reasonsNotReady } from '../http-endpoints.js';
import type { NodeProcessSpec } from './node-processes.js';
import { type ChildMessage, type ParentMessage, processSpecVariable } from './parent-link.js';
import { type ChildEvents, NodeProcessSupervisor, type SupervisedChild } from './supervisor.js';

export type MultiProcessDeps = {
  readonly logger: Logger;
  readonly cluster: string;
  readonly stopping: AbortSignal;
  readonly startHttpServer: (pages: PageHandlers) => Promise<void>;
  readonly onHangUp: (action: () => void) => void;
};

/** Resolves with the overall exit code. */
export async function runMultiProcess(
  processSpecs: readonly NodeProcessSpec[],
  { logger, cluster, stopping, startHttpServer, onHangUp }: MultiProcessDeps,
): Promise<number> {
  const startChild = (processSpec: NodeProcessSpec, events: ChildEvents): SupervisedChild =>
    forkChild(processSpec, events, logger);
  const supervisor = new NodeProcessSupervisor({ clock: systemClock, logger, startChild }, processSpecs);
  await startHttpServer(multiProcessPages(supervisor, cluster));
  if (stopping.aborted) supervisor.stop();
  stopping.addEventListener('abort', () => supervisor.stop());
  process.on('exit', () => supervisor.kill());
  onHangUp(() => supervisor.reload());
  return supervisor.run();
}

/** The child gets this process's arguments and shares its output. */
function forkChild(processSpec: NodeProcessSpec, { onMessage, onExit }: ChildEvents, logger: Logger): SupervisedChild {
  const [, program = '', ...args] = process.argv;
  const env = { ...process.env, [processSpecVariable]: JSON.stringify(processSpec) };
  const child = fork(program, args, { env, serialization: 'advanced' });
  child.on('message', (message) => onMessage(message as ChildMessage));
  child.on('error', (error) =>
    logger.error(
      { process: processSpec.nodeId },
      `${messageOf(error)}: could not start or reach this process. If this recurs, check the memory and process limits of the machine`,
    ),
  );
  // `close` also fires for a child that could not be started, and only after the child's last message.
  child.once('close', (code, signal) => onExit(signal ?? code ?? exitCodes.error));
  const statusRequest: ParentMessage = { type: 'status' };
  return {
    pid: child.pid,
    signal: (signal) => void child.kill(signal),
    requestStatus() {
      if (child.connected) child.send(statusRequest, () => {});
    },
  };
}

export const multiProcessPages = (
  supervisor: Pick<NodeProcessSupervisor, 'isStopping' | 'childStatuses'>,
  cluster: string,
) => ({
  '/metrics': async (): Promise<TextPage> => {
    const childStatuses = await supervisor.childStatuses();
    const statuses = childStatuses.flatMap(({ status }) => status ?? []);
    if (statuses.length === 0) return notReadyPage('no node is serving');
    const silentNodes = childStatuses.filter(({ status }) => status === undefined).map(({ nodeId }) => nodeId);
    return {
      status: 200,
      text: await metricsText(statuses, { cluster, silentNodes, gauges: [] }),
      type: metricsContentType,
    };
  },
  '/livez': (): TextPage => okPage,
  '/readyz': async (): Promise<TextPage> => {
    if (supervisor.isStopping) return notReadyPage('the nodes are stopping');
    const reasons = (await supervisor.childStatuses()).flatMap(({ nodeId, status }) =>
      (status === undefined ? ['it is not serving'] : reasonsNotReady(status)).map((reason) => `${nodeId}: ${reason}`),
    );
    return reasons.length === 0 ? okPage : notReadyPage(reasons.join('\n'));
  },
});
