import type { ClusterConfig } from '../../protocol/config/index.js';
import type { ChangesConnectRequest } from './connect.js';

const timeoutMs = 5000;

/**
 * The connection settings of another cluster. `remote` is a name under `remotes` in the configuration, or a list of
 * servers.
 */
export function remoteConnectRequest({ remotes }: ClusterConfig, remote: string): ChangesConnectRequest {
  const nats = remotes[remote];
  const servers = nats?.servers ?? remote.split(',');
  return { config: nats && { nats }, servers, cluster: undefined, timeoutMs };
}
