/** Chooses the ports of `kvctl up`, and tells the user if the cluster is not at the expected address. */
import { join } from 'node:path';
import { parseCount } from '../../../../base/text/index.js';
import { loadConfig } from '../../../../protocol/config/index.js';
import {
  commandLineFor,
  type LocalState,
  type PreferredPorts,
  portOfUrl,
  portsOf,
  type SavedAddress,
  serverUrlsOf,
  serverUrlsText,
} from '../../../local-cluster/index.js';
import { fileNames } from '../../../security/index.js';
import type { Context } from '../../frame/context.js';
import { defaultPort } from '../setup/initial-config.js';

const defaultPortVariable = 'RINGRAFT_DEFAULT_PORT';

/**
 * The port that a new cluster tries first, or 0 for any free one. Scripts use `--state-dir` to run several clusters at
 * once. Such clusters must not take turns at one port, where the clients of one would reconnect to another.
 */
export function defaultPortOf({ args, io }: Context): number {
  const portText = io.env[defaultPortVariable];
  if (portText) return parseCount(portText, defaultPortVariable, 0);
  return args.stateDir === undefined ? defaultPort : 0;
}

/** The port in the login files of a secured directory. */
export const configuredPortOf = (secureDirectory: string): number =>
  portOfUrl(loadConfig(join(secureDirectory, fileNames.nodes)).nats.servers[0] as string);

export type PortChoice = {
  /** The value of `--port`. */
  readonly port: number | undefined;
  readonly firstPort: number;
  readonly savedAddress: SavedAddress | undefined;
  /** Undefined if the cluster is not secured. */
  readonly configuredPort: number | undefined;
};

/** In order of precedence: `--port`, a newly configured port, the ports of the last start, the default port. */
export function preferredPorts({ port, firstPort, savedAddress, configuredPort }: PortChoice): PreferredPorts {
  const useSavedPorts = port !== 0 && (configuredPort === undefined || configuredPort === savedAddress?.configuredPort);
  const { client, leaf } =
    savedAddress !== undefined && useSavedPorts ? portsOf(savedAddress) : { client: [], leaf: [] };
  const preferredPort = port ?? client[0] ?? configuredPort ?? firstPort;
  return {
    client:
      preferredPort === 0 ? [] : [preferredPort, ...client.slice(1).filter((savedPort) => savedPort !== preferredPort)],
    leaf,
  };
}

/** Returns the notes for a cluster that has just started. There are none if it is where the user expects it. */
export function addressNotes(portChoice: PortChoice, state: LocalState, stateDirectory: string): readonly string[] {
  const { port, savedAddress, configuredPort } = portChoice;
  const address = serverUrlsText(state);
  const actualPorts = portsOf({ servers: serverUrlsOf(state), leafServers: [] }).client;
  const busyPort = preferredPorts(portChoice).client.find(
    (preferredPort, index) => index < actualPorts.length && preferredPort !== actualPorts[index],
  );
  const previousAddress = savedAddress?.servers.join(',');
  const notes: string[] = [];
  if (busyPort !== undefined) {
    const expectedAddress = port === undefined && previousAddress !== undefined ? previousAddress : `port ${busyPort}`;
    const restartCommand = commandLineFor(stateDirectory, 'down', `up --port ${busyPort}`);
    const recoveryHint = actualPorts.length === 1 ? `, or free the port and run \`${restartCommand}\`` : '';
    notes.push(
      `port ${busyPort} is in use, so the cluster is at ${address} instead of ${expectedAddress}. Use the new address in your programs${recoveryHint}`,
    );
  } else if (port === undefined && previousAddress !== undefined && previousAddress !== address) {
    notes.push(`the cluster's address has changed from ${previousAddress} to ${address}`);
  }
  if (state.topology === undefined && (savedAddress?.servers.length ?? 0) > 1) {
    const restartCommand = commandLineFor(stateDirectory, 'down', 'up --topology clustered');
    notes.push(
      `the nodes now share one nats-server, so \`kvctl fault\` cannot partition them. For one server each, as before, run \`${restartCommand}\``,
    );
  }
  if (configuredPort !== undefined && !actualPorts.includes(configuredPort)) {
    notes.push(
      `the login files in ${state.secureDirectory} name port ${configuredPort}. When you use one with --config, add --server ${address}`,
    );
  }
  return notes;
}
