/** Chooses the ports of `kvctl up`, and tells the user if the cluster is not at the expected address. */
import { join } from 'node:path';
import { parseCount } from '../../../base/text/index.js';
import { loadConfig } from '../../../protocol/config/index.js';
import {
  commandLineFor,
  type LocalState,
  type PreferredPorts,
  portOfUrl,
  portsOf,
  type SavedAddress,
  serversOf,
  serverText,
} from '../../local-cluster/index.js';
import { fileNames } from '../../security/index.js';
import type { Context } from '../frame/context.js';
import { defaultPort } from './first-config.js';

const defaultPortVariable = 'RINGRAFT_DEFAULT_PORT';

/**
 * The port that a new cluster tries first, or 0 for any free one. Scripts use `--state-dir` to run several clusters at
 * once. Such clusters must not take turns at one port, where the clients of one would reconnect to another.
 */
export function firstPortOf({ args, io }: Context): number {
  const given = io.env[defaultPortVariable];
  if (given) return parseCount(given, defaultPortVariable, 0);
  return args.stateDir === undefined ? defaultPort : 0;
}

/** The port in the login files of a secured directory. */
export const configuredPortOf = (secureDirectory: string): number =>
  portOfUrl(loadConfig(join(secureDirectory, fileNames.nodes)).nats.servers[0] as string);

export type PortChoice = {
  /** The value of `--port`. */
  readonly port: number | undefined;
  readonly firstPort: number;
  readonly saved: SavedAddress | undefined;
  /** Undefined if the cluster is not secured. */
  readonly configuredPort: number | undefined;
};

/** In order of precedence: `--port`, a newly configured port, the ports of the last start, the default port. */
export function preferredPorts({ port, firstPort, saved, configuredPort }: PortChoice): PreferredPorts {
  const isCurrent = port !== 0 && (configuredPort === undefined || configuredPort === saved?.configuredPort);
  const { client, leaf } = saved !== undefined && isCurrent ? portsOf(saved) : { client: [], leaf: [] };
  const first = port || client[0] || configuredPort || (port ?? firstPort);
  return { client: first === 0 ? [] : [first, ...client.slice(1).filter((other) => other !== first)], leaf };
}

/** Returns the notes for a cluster that has just started. There are none if it is where the user expects it. */
export function addressNotes(choice: PortChoice, state: LocalState, stateDirectory: string): readonly string[] {
  const { port, saved, configuredPort } = choice;
  const address = serverText(state);
  const actual = portsOf({ servers: serversOf(state), leafServers: [] }).client;
  const taken = preferredPorts(choice).client.find((wanted, at) => at < actual.length && wanted !== actual[at]);
  const before = saved?.servers.join(',');
  const notes: string[] = [];
  if (taken !== undefined) {
    const instead = port === undefined && before !== undefined ? before : `port ${taken}`;
    const restart = commandLineFor(stateDirectory, 'down', `up --port ${taken}`);
    const back = actual.length === 1 ? `, or free the port and run \`${restart}\`` : '';
    notes.push(
      `port ${taken} is in use, so the cluster is at ${address} instead of ${instead}. Use the new address in your programs${back}`,
    );
  } else if (port === undefined && before !== undefined && before !== address) {
    notes.push(`the cluster's address has changed from ${before} to ${address}`);
  }
  if (configuredPort !== undefined && !actual.includes(configuredPort)) {
    notes.push(
      `the login files in ${state.secureDirectory} name port ${configuredPort}. When you use one with --config, add --server ${address}`,
    );
  }
  return notes;
}
