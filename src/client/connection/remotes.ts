import type { ClusterConfig } from '../../protocol/config/index.js';
import type { ChangesRequest } from './connect.js';

const timeoutMs = 5000;

/**
 * The connection settings of another cluster. `from` is a name under `remotes` in the configuration, or a list of
 * servers.
 */
export function remoteOf({ remotes }: ClusterConfig, from: string): ChangesRequest {
  const nats = remotes[from];
  const servers = nats?.servers ?? from.split(',');
  return { config: nats && { nats }, servers, cluster: undefined, timeoutMs };
}
