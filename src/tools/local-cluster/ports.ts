/** TCP ports: finds free ones on the loopback interface, and tests whether one accepts connections. */
import { connect as connectSocket, createServer, type Server } from 'node:net';

/** Returns `count` distinct free ports on the loopback interface. */
export async function freePorts(count: number): Promise<readonly number[]> {
  const listenOnFreePort = (server: Server): Promise<number> =>
    new Promise((resolve, reject) => {
      server.on('error', reject);
      server.listen(0, '127.0.0.1', () => {
        const address = server.address();
        resolve(typeof address === 'object' && address !== null ? address.port : 0);
      });
    });
  const servers = Array.from({ length: count }, () => createServer());
  const ports = await Promise.all(servers.map(listenOnFreePort));
  await Promise.all(servers.map((server) => new Promise((resolve) => server.close(resolve))));
  return ports;
}

/** A port that accepts no connections may still be taken, by an outgoing connection. */
const canListen = (host: string, port: number): Promise<boolean> =>
  new Promise((resolve) => {
    const server = createServer().on('error', () => resolve(false));
    server.listen(port, host, () => server.close(() => resolve(true)));
  });

export const acceptsConnections = (host: string, port: number): Promise<boolean> =>
  new Promise((resolve) => {
    const socket = connectSocket(port, host);
    const settle = (isOpen: boolean): void => {
      socket.destroy();
      resolve(isOpen);
    };
    socket.on('connect', () => settle(true)).on('error', () => settle(false));
  });

/** Both tests are needed: macOS lets a program listen on the loopback address of a port that another has on all addresses. */
export const isPortFree = async (port: number): Promise<boolean> =>
  (await canListen('127.0.0.1', port)) && !(await acceptsConnections('127.0.0.1', port));

/** Returns a distinct port for each entry: the preferred one if it is free, and otherwise any free one. */
export async function choosePorts(preferred: readonly (number | undefined)[]): Promise<readonly number[]> {
  const usablePorts: (number | undefined)[] = [];
  for (const port of preferred)
    usablePorts.push(port && !usablePorts.includes(port) && (await isPortFree(port)) ? port : undefined);
  const requestedPorts = preferred.filter((port) => port !== undefined);
  const sparePorts = (await freePorts(preferred.length + requestedPorts.length)).filter(
    (port) => !requestedPorts.includes(port),
  );
  return usablePorts.map((port) => port ?? (sparePorts.pop() as number));
}
