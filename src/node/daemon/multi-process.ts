/**
 * Runs a kvd with several nodes. This process is only the supervisor: it forks itself once per node, and serves HTTP
 * for all of them.
 */
import { fork } from 'node:child_process';
import { type Logger, messageOf, systemClock } from '../../base/index.js';
import { metricsContentType, metricsText, type Page, type Pages } from '../../protocol/metrics/index.js';
import { exitCodes } from './exit-codes.js';
import type { Member } from './members.js';
import { reasonsNotReady, unready, well } from './node-pages.js';
import { type ChildMessage, memberVariable, type ParentMessage } from './parent-link.js';
import { type Child, type ChildEvents, Supervisor } from './supervisor.js';

export type MultiProcessParts = {
  readonly logger: Logger;
  readonly cluster: string;
  readonly stopping: AbortSignal;
  readonly openPages: (pages: Pages) => Promise<void>;
  readonly onHangUp: (action: () => void) => void;
};

/** Resolves with the overall exit code. */
export async function runMultiProcess(
  members: readonly Member[],
  { logger, cluster, stopping, openPages, onHangUp }: MultiProcessParts,
): Promise<number> {
  const startChild = (member: Member, events: ChildEvents): Child => forkChild(member, events, logger);
  const supervisor = new Supervisor({ clock: systemClock, logger, startChild }, members);
  await openPages(multiProcessPages(supervisor, cluster));
  if (stopping.aborted) supervisor.stop();
  stopping.addEventListener('abort', () => supervisor.stop());
  process.on('exit', () => supervisor.kill());
  onHangUp(() => supervisor.reload());
  return supervisor.run();
}

/** The child gets this process's arguments and shares its output. */
function forkChild(member: Member, { onWord, onEnd }: ChildEvents, logger: Logger): Child {
  const [, program = '', ...args] = process.argv;
  const env = { ...process.env, [memberVariable]: JSON.stringify(member) };
  const child = fork(program, args, { env, serialization: 'advanced' });
  child.on('message', (word) => onWord(word as ChildMessage));
  child.on('error', (error) =>
    logger.error(
      { process: member.nodeId },
      `${messageOf(error)}: could not start or reach this process. If this recurs, check the memory and process limits of the machine`,
    ),
  );
  // `close` also fires for a child that could not be started, and only after the child's last message.
  child.once('close', (code, signal) => onEnd(signal ?? code ?? exitCodes.error));
  const question: ParentMessage = { type: 'status' };
  return {
    pid: child.pid,
    signal: (signal) => void child.kill(signal),
    askForStatus() {
      if (child.connected) child.send(question, () => {});
    },
  };
}

export const multiProcessPages = (supervisor: Pick<Supervisor, 'isStopping' | 'sightings'>, cluster: string) => ({
  '/metrics': async (): Promise<Page> => {
    const sightings = await supervisor.sightings();
    const statuses = sightings.flatMap(({ status }) => status ?? []);
    if (statuses.length === 0) return unready('no node is serving');
    const silentNodes = sightings.filter(({ status }) => status === undefined).map(({ nodeId }) => nodeId);
    return {
      status: 200,
      text: await metricsText(statuses, { cluster, silentNodes, gauges: [] }),
      type: metricsContentType,
    };
  },
  '/livez': (): Page => well,
  '/readyz': async (): Promise<Page> => {
    if (supervisor.isStopping) return unready('the nodes are stopping');
    const reasons = (await supervisor.sightings()).flatMap(({ nodeId, status }) =>
      (status === undefined ? ['it is not serving'] : reasonsNotReady(status)).map((reason) => `${nodeId}: ${reason}`),
    );
    return reasons.length === 0 ? well : unready(reasons.join('\n'));
  },
});
