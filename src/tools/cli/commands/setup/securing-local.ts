/** What `kvctl init --secure` takes over from an existing local cluster, so that its programs keep working. */
import { join } from 'node:path';
import { shellQuote } from '../../../../base/text/index.js';
import {
  type BootstrappedCluster,
  checkConfigMatchesCluster,
  commandLineFor,
  isClusterRunning,
  portsOf,
  readAddress,
  readBootstrappedCluster,
  readState,
  stateDirectoryName,
} from '../../../local-cluster/index.js';
import { fileNames } from '../../../security/index.js';
import type { Context } from '../../frame/context.js';
import { parseNodes } from './initial-config.js';

export type SecurableLocalCluster = BootstrappedCluster & {
  readonly port: number | undefined;
  readonly leafPort: number | undefined;
};

/** Returns undefined if there is no local cluster, or if the options describe another cluster or other machines. */
export function findLocalClusterToSecure(
  context: Context,
  args: { readonly host: readonly string[]; readonly nodes: readonly string[] },
): SecurableLocalCluster | undefined {
  const { stateDirectory, configPath } = context;
  if (args.host.length > 0) return undefined;
  const local = readBootstrappedCluster(stateDirectory, configPath);
  if (local === undefined || (context.args.cluster ?? local.config.cluster) !== local.config.cluster) return undefined;
  if (context.args.config !== undefined && local.source !== configPath) return undefined;
  const nodes = parseNodes(args.nodes);
  if (nodes.length > 0 && nodes.toSorted().join() !== local.members.toSorted().join()) return undefined;
  const address = readAddress(stateDirectory);
  const ports = address && portsOf(address);
  return { ...local, port: ports?.client[0], leafPort: ports?.leaf[0] };
}

/** Whether `kvctl up --secure` could use the state directory, with the data that it may have. */
function canReuseStateDirectory({ stateDirectory, configPath }: Context, directory: string): boolean {
  try {
    const local = readBootstrappedCluster(stateDirectory, configPath);
    if (local !== undefined) checkConfigMatchesCluster(local, join(directory, fileNames.nodes), true);
    return true;
  } catch {
    return false;
  }
}

/**
 * The command line that starts the cluster of a new secured directory. If the files describe another cluster than the
 * local one, it starts in that directory, and the local one keeps its data.
 */
export function securedStartCommand(context: Context, directory: string): string {
  const { stateDirectory, processes } = context;
  const state = readState(stateDirectory);
  const downCommands = state !== undefined && isClusterRunning(state, processes) ? ['down'] : [];
  const upCommand = `up --secure ${shellQuote(directory)}`;
  if (canReuseStateDirectory(context, directory)) return commandLineFor(stateDirectory, ...downCommands, upCommand);
  const stopLines = downCommands.map((command) => commandLineFor(stateDirectory, command));
  return [...stopLines, commandLineFor(join(directory, stateDirectoryName), upCommand)].join(' && ');
}
