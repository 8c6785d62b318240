/** The address of a local cluster. It is saved at every start, so that the next start can use the same ports. */
import { existsSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { effectiveConfigPathOf } from './paths.js';
import { type LocalState, serverUrlsOf } from './state.js';

export type SavedAddress = {
  readonly servers: readonly string[];
  readonly leafServers: readonly string[];
  /** The port that the files of a secured cluster named at that start. */
  readonly configuredPort?: number | undefined;
};

/** The ports to use if they are free, in the order of the brokers. */
export type PreferredPorts = { readonly client: readonly number[]; readonly leaf: readonly number[] };

const pathOf = (stateDirectory: string): string => join(stateDirectory, 'address.json');

export const portOfUrl = (url: string): number => Number(new URL(url).port);

/** The ports in network namespaces are left out, because they say nothing about this machine's. */
const loopbackPorts = (urls: readonly string[]): readonly number[] =>
  urls.filter((url) => new URL(url).hostname === '127.0.0.1').map(portOfUrl);

export const portsOf = ({ servers, leafServers }: SavedAddress): PreferredPorts => ({
  client: loopbackPorts(servers),
  leaf: loopbackPorts(leafServers),
});

/** In a state directory without `address.json`, the effective configuration has the address of the last start. */
function addressInEffectiveConfig(stateDirectory: string): SavedAddress {
  const { nats, jetstreamLeafServers = [] } = JSON.parse(readFileSync(effectiveConfigPathOf(stateDirectory), 'utf8'));
  return { servers: nats.servers, leafServers: jetstreamLeafServers };
}

function lastAddress(stateDirectory: string): SavedAddress {
  if (existsSync(pathOf(stateDirectory))) return JSON.parse(readFileSync(pathOf(stateDirectory), 'utf8'));
  return addressInEffectiveConfig(stateDirectory);
}

/** Returns undefined if no address was saved, or if the file is damaged. */
export function readAddress(stateDirectory: string): SavedAddress | undefined {
  try {
    const address = lastAddress(stateDirectory);
    return portsOf(address).client.length === 0 ? undefined : address;
  } catch {
    return undefined;
  }
}

export function saveAddress(stateDirectory: string, state: LocalState, configuredPort: number | undefined): void {
  const leafServers = state.brokers.flatMap(({ leafUrl }) => leafUrl ?? []);
  const address: SavedAddress = { servers: serverUrlsOf(state), leafServers, configuredPort };
  writeFileSync(pathOf(stateDirectory), `${JSON.stringify(address, null, 2)}\n`);
}
