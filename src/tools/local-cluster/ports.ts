/** TCP ports: finds free ones on the loopback interface, and tests whether one accepts connections. */
import { connect as connectSocket, createServer, type Server } from 'node:net';

/** Returns `count` distinct free ports on the loopback interface. */
export async function freePorts(count: number): Promise<readonly number[]> {
  const listening = (server: Server): Promise<number> =>
    new Promise((resolve, reject) => {
      server.on('error', reject);
      server.listen(0, '127.0.0.1', () => {
        const address = server.address();
        resolve(typeof address === 'object' && address !== null ? address.port : 0);
      });
    });
  const servers = Array.from({ length: count }, () => createServer());
  const ports = await Promise.all(servers.map(listening));
  await Promise.all(servers.map((server) => new Promise((resolve) => server.close(resolve))));
  return ports;
}

/** A port that accepts no connections may still be taken, by an outgoing connection. */
export const canListen = (host: string, port: number): Promise<boolean> =>
  new Promise((resolve) => {
    const server = createServer().on('error', () => resolve(false));
    server.listen(port, host, () => server.close(() => resolve(true)));
  });

export const accepts = (host: string, port: number): Promise<boolean> =>
  new Promise((resolve) => {
    const socket = connectSocket(port, host);
    const settle = (open: boolean): void => {
      socket.destroy();
      resolve(open);
    };
    socket.on('connect', () => settle(true)).on('error', () => settle(false));
  });

/** Both tests are needed: macOS lets a program listen on the loopback address of a port that another has on all addresses. */
export const isFree = async (port: number): Promise<boolean> =>
  (await canListen('127.0.0.1', port)) && !(await accepts('127.0.0.1', port));

/** Returns a distinct port for each entry: the preferred one if it is free, and otherwise any free one. */
export async function choosePorts(preferred: readonly (number | undefined)[]): Promise<readonly number[]> {
  const kept: (number | undefined)[] = [];
  for (const port of preferred) kept.push(port && !kept.includes(port) && (await isFree(port)) ? port : undefined);
  const wanted = preferred.filter((port) => port !== undefined);
  const spare = (await freePorts(preferred.length + wanted.length)).filter((port) => !wanted.includes(port));
  return kept.map((port) => port ?? (spare.pop() as number));
}
