/**
 * Plans a NATS cluster of directly connected servers, as in production, where no server may be a single point of
 * failure. Nodes and clients know all servers and connect to any. For fault injection, each node has its own server
 * instead: see topology.ts.
 */
import { mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { maxPayloadConfig, pingConfig } from '../../base/index.js';
import { defaultDomainSetting } from '../../protocol/wire/index.js';
import { freePorts } from './ports.js';
import type { LocalBroker } from './state.js';

const host = '127.0.0.1';

export type BrokerPlan = Omit<LocalBroker, 'pid' | 'startTime'>;

export async function planBrokerCluster(
  stateDirectory: string,
  count: number,
  natsServer: string,
): Promise<readonly BrokerPlan[]> {
  const directory = join(stateDirectory, 'brokers');
  mkdirSync(directory, { recursive: true });
  const ports = await freePorts(3 * count);
  const [clientPorts, routePorts] = [ports.slice(0, count), ports.slice(count, 2 * count)];
  const routes = routePorts.map((port) => `"nats://${host}:${port}"`).join(', ');
  return clientPorts.map((port, index) => {
    const name = `nats-server-${index + 1}`;
    const path = join(directory, `${name}.conf`);
    const text = `server_name: "${name}"
listen: "${host}:${port}"
${maxPayloadConfig}${pingConfig}cluster {
  name: "ringraft"
  listen: "${host}:${routePorts[index]}"
  routes: [${routes}]
}
`;
    const leaf = leafPortConfig(ports[2 * count + index] as number);
    writeFileSync(path, text + leaf.text);
    return { name, url: `nats://${host}:${port}`, command: [natsServer, '-c', path], leafUrl: leaf.url };
  });
}

/** The configuration of a leafnode port on this machine, and its URL. */
export const leafPortConfig = (port: number, address = host): { readonly text: string; readonly url: string } => ({
  text: `leafnodes { listen: "${address}:${port}" }\n${defaultDomainSetting()}`,
  url: `nats://${address}:${port}`,
});
