/** The network of a local cluster in which every host has a namespace of its own. */
import { join } from 'node:path';
import type { FaultServerConfig } from '../../../src/tools/faults/index.js';
import type { PlanNetwork } from '../../../src/tools/local-cluster/index.js';
import { addressOf, netnsExecPrefix } from './netns.js';
import type { NetnsPlan } from './netns-plan.js';

export type NetnsServerConfig = FaultServerConfig & { readonly netns: NetnsPlan };

export const netnsServerPath = join(import.meta.dirname, 'main.js');

/** In separate namespaces, all hosts can use the same ports. */
const ports = { clientPort: 4222, routePort: 6222, leafPort: 7422 } as const;

/** The caller sets the namespaces up before the cluster starts, and removes them after it has stopped. */
export const netnsNetwork =
  (netns: NetnsPlan): PlanNetwork =>
  async (nodes, controlSocket) => {
    const hostAddresses = nodes.map((node) => ({ node, address: addressOf(netns, node), ...ports }));
    const hosts = hostAddresses.map((hostAddress, index) => ({
      ...hostAddress,
      routes: hostAddresses.slice(index + 1).map(({ address, routePort }) => `${address}:${routePort}`),
      nodeUrl: `nats://${hostAddress.address}:${hostAddress.clientPort}`,
      nodeLeafUrl: `nats://${hostAddress.address}:${hostAddress.leafPort}`,
      prefix: netnsExecPrefix(netns, hostAddress.node),
    }));
    const config: NetnsServerConfig = { controlSocket, hosts: hostAddresses, netns };
    return { hosts, config, faultServerPath: netnsServerPath };
  };
