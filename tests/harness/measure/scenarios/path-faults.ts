/** The faults of one nats-server, one route or the receiver that `paths.ts` measures. */
import type { ProxiedMesh, ProxiedPath, ServerName } from '../../../support/nats/proxied-mesh.js';

export type PathFaultTarget = {
  readonly mesh: ProxiedMesh;
  readonly node: string;
  readonly nodePid: number;
  /** The server at which the node has most subscriptions. */
  readonly server: ServerName;
  /** The other end of the route. */
  readonly peer: ServerName;
  /** Whether a one-way fault silences what `server` sends, or what is sent to it. */
  readonly isOutbound: boolean;
};

export type PathFault = {
  readonly part: 'server' | 'route' | 'node';
  readonly isOneWay?: true;
  /** Applied to each path of the broken part. */
  breakPath?(path: ProxiedPath, target: PathFaultTarget): unknown;
  breakProcess?(target: PathFaultTarget): unknown;
  healProcess?(target: PathFaultTarget): unknown;
};
type Effect = Omit<PathFault, 'part'>;

/** In each direction. */
const slowDelayMs = 1000;
const lateDelayMs = 150;

const refused: Effect = { breakPath: (path) => path.refuse() };
const silent: Effect = { breakPath: (path) => path.silence() };
const slow: Effect = { breakPath: (path) => path.delay(slowDelayMs) };
const oneWay: Effect = {
  isOneWay: true,
  breakPath: (path, { server, isOutbound }) => path.silence((sender) => (sender === server) === isOutbound),
};

function signal(pid: number, name: NodeJS.Signals): void {
  // The id 0 would signal the whole process group.
  if (pid === 0) throw new Error(`cannot send ${name}: the process is not running`);
  process.kill(pid, name);
}

const frozen = (pidOf: (target: PathFaultTarget) => number): Effect => ({
  breakProcess: (target) => signal(pidOf(target), 'SIGSTOP'),
  healProcess: (target) => signal(pidOf(target), 'SIGCONT'),
});

async function restartServer({ mesh, server }: PathFaultTarget): Promise<void> {
  await mesh.server(server).stop();
  await mesh.server(server).start();
}

export const pathFaults: Readonly<Record<string, PathFault>> = {
  'server-killed': {
    part: 'server',
    ...refused,
    breakProcess: ({ mesh, server }) => mesh.server(server).stop(),
    healProcess: restartServer,
  },
  'server-frozen': { part: 'server', ...frozen(({ mesh, server }) => mesh.server(server).pid) },
  'server-cut': { part: 'server', ...silent },
  'server-one-way': { part: 'server', ...oneWay },
  'server-slow': { part: 'server', ...slow },
  'server-late': { part: 'server', breakPath: (path) => path.delay(lateDelayMs) },
  'server-lame-duck': {
    part: 'server',
    breakProcess: ({ mesh, server }) => mesh.server(server).enterLameDuckMode(),
    healProcess: restartServer,
  },
  'route-dropped': { part: 'route', ...refused },
  'route-silent': { part: 'route', ...silent },
  'route-one-way': { part: 'route', ...oneWay },
  'route-slow': { part: 'route', ...slow },
  'node-frozen': { part: 'node', ...frozen(({ nodePid }) => nodePid) },
  'node-unplugged': { part: 'node', ...silent },
};

const endsOf = ({ part }: PathFault, { node, server, peer }: PathFaultTarget): readonly [string, string] =>
  part === 'node' ? [node, node] : [server, part === 'route' ? peer : server];

export function describeTarget(fault: PathFault, target: PathFaultTarget): string {
  const direction = fault.isOneWay ? `, silent ${target.isOutbound ? 'from' : 'to'} ${target.server}` : '';
  return `${[...new Set(endsOf(fault, target))].join('-')}${direction}`;
}

/** The fault lasts for the duration of `task`. */
export async function withFault<T>(fault: PathFault, target: PathFaultTarget, task: () => Promise<T>): Promise<T> {
  const [end, otherEnd] = endsOf(fault, target);
  await fault.breakProcess?.(target);
  await Promise.all(target.mesh.pathsOf(end, otherEnd).map((path) => fault.breakPath?.(path, target)));
  const result = await task();
  await fault.healProcess?.(target);
  await target.mesh.healPaths();
  return result;
}
