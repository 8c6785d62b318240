/** The configurations of a full mesh of nats-servers on loopback. */
import { freePort } from '../../../support/free-port.js';

/** The nats-servers are named nats-1, nats-2... in the order of their URLs. */
export const serverName = (index: number): string => `nats-${index + 1}`;

export const freePorts = (count: number): Promise<number[]> =>
  Promise.all(Array.from({ length: count }, () => freePort()));

/** The `cluster` block of each server. It includes `settings`. */
export async function clusterBlocks(count: number, settings = ''): Promise<readonly string[]> {
  const ports = await freePorts(count);
  const routes = JSON.stringify(ports.map((port) => `nats://127.0.0.1:${port}`));
  return ports.map((port) => `cluster {\nname: mesh\nlisten: "127.0.0.1:${port}"\nroutes: ${routes}\n${settings}\n}\n`);
}
