import type { ClusterConfig } from '../../protocol/config/index.js';
import type { ChangesRequest } from './connect.js';

const timeoutMs = 5000;

/** Another cluster: by its name in the configuration, or by its servers. */
export function remoteOf({ remotes }: ClusterConfig, from: string): ChangesRequest {
  const nats = remotes[from];
  const servers = nats?.servers ?? from.split(',');
  return { config: nats && { nats }, servers, cluster: undefined, timeoutMs };
}
