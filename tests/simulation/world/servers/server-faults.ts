/** Breaks one shared server, or one route. */
import { assertNever } from '../../../../src/base/index.js';
import type { ServerFaultKind } from '../faults/faults.js';
import type { SharedNetwork } from './shared-network.js';
import type { SimServer } from './sim-server.js';

export type ServerFault = {
  readonly kind: ServerFaultKind;
  readonly server: SimServer;
  /** The other end of a route. A one-way fault stops what `server` sends there. */
  readonly peer: SimServer;
  /** When the servers drop a silent route, or a server in lame duck mode exits. */
  readonly dropAfterMs: number;
  /** The delay of a slow server or route. */
  readonly delayMs: number;
};

export type BrokenPath = {
  /** When NATS drops the path. It never drops a slow one, for which this is the start of the fault. */
  readonly droppedAtMs: number;
  heal(): void;
};

/** The time after the end of a fault in which the routes return. The next fault must wait for that. */
export const routeReconnectMs = 200;

/** A pinned node behind a slow path keeps its shards and its requests, so greater delays add up to a client's timeout. */
export const maxDelayMsOf = ({ isPinned }: SharedNetwork): number => (isPinned ? 200 : 900);

/** Returns what happens after `dropAfterMs`, if anything. */
function inject({ servers }: SharedNetwork, { kind, server, peer, delayMs }: ServerFault): (() => void) | undefined {
  const peers = kind.startsWith('route') ? [peer] : servers.filter((other) => other !== server);
  const paths = peers.flatMap((other) => [server.pathTo(other), other.pathTo(server)]);
  const dropRoutes = (): void => {
    for (const other of peers) server.dropRoute(other);
  };
  switch (kind) {
    case 'server-killed':
      server.kill();
      return undefined;
    case 'server-frozen':
      server.input.isStalled = true;
      return dropRoutes;
    case 'server-slow':
      server.input.delayMs = delayMs;
      return undefined;
    case 'server-lame-duck':
      server.enterLameDuckMode();
      return () => server.kill();
    case 'server-cut-off':
    case 'route-silent':
      for (const path of paths) path.isStalled = true;
      return dropRoutes;
    case 'route-one-way':
      server.pathTo(peer).isStalled = true;
      return dropRoutes;
    case 'route-dropped':
      dropRoutes();
      return undefined;
    case 'route-slow':
      for (const path of paths) path.delayMs = delayMs;
      return undefined;
    default:
      return assertNever(kind, 'kind of fault');
  }
}

export function breakPath(network: SharedNetwork, fault: ServerFault): BrokenPath {
  const { world, servers } = network;
  const { server, dropAfterMs } = fault;
  const drop = inject(network, fault);
  const timer = drop && world.schedule(dropAfterMs, drop);
  return {
    droppedAtMs: world.nowMs + (drop === undefined ? 0 : dropAfterMs),
    heal() {
      timer?.cancel();
      for (const path of [server.input, ...servers.flatMap((other) => [server.pathTo(other), other.pathTo(server)])])
        Object.assign(path, { isStalled: false, delayMs: 0 });
      if (server.state !== 'up') server.restart();
      world.schedule(routeReconnectMs, () => network.connectRoutes());
    },
  };
}
