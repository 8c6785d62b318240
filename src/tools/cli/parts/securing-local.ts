/** What `kvctl init --secure` takes over from an existing local cluster, so that its programs keep working. */
import { type BootstrappedCluster, portsOf, readAddress, readBootstrappedCluster } from '../../local-cluster/index.js';
import type { Arguments } from '../frame/command.js';
import type { Context } from '../frame/context.js';

export type LocalToSecure = BootstrappedCluster & {
  readonly port: number | undefined;
  readonly leafPort: number | undefined;
};

/** Returns undefined if there is no local cluster, or if the options describe another cluster or other machines. */
export function localToSecure(context: Context, args: Arguments): LocalToSecure | undefined {
  const { stateDirectory, configPath } = context;
  const address = readAddress(stateDirectory);
  if (address === undefined || args.host !== undefined) return undefined;
  const local = readBootstrappedCluster(stateDirectory, configPath);
  if (local === undefined || (context.args.cluster ?? local.config.cluster) !== local.config.cluster) return undefined;
  if (context.args.config !== undefined && local.source !== configPath) return undefined;
  const { client, leaf } = portsOf(address);
  return { ...local, port: client[0], leafPort: leaf[0] };
}
