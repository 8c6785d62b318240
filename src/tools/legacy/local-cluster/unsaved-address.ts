/** Release 0.3 saves no address, but the effective configuration has that of its last start. */
import { readFileSync } from 'node:fs';
import { effectiveConfigPathOf } from '../../local-cluster/paths.js';

export function addressInEffectiveConfig(stateDirectory: string): { servers: string[]; leafServers: string[] } {
  const { nats, jetstreamLeafServers = [] } = JSON.parse(readFileSync(effectiveConfigPathOf(stateDirectory), 'utf8'));
  return { servers: nats.servers, leafServers: jetstreamLeafServers };
}
