/** Plans the one nats-server that the nodes of a local cluster share by default. All its ports are on the loopback interface. */
import { writeFileSync } from 'node:fs';
import { join, relative } from 'node:path';
import { payloadSetting, RingraftError, readTextFile } from '../../base/index.js';
import type { ClusterConfig } from '../../protocol/config/index.js';
import { fileNames, leafBlockAt } from '../security/index.js';
import { type BrokerPlan, leafPortAt } from './broker-cluster.js';
import { accepts, canListen, freePorts } from './ports.js';

const host = '127.0.0.1';

type Options = {
  readonly stateDirectory: string;
  /** 0 chooses a free port or, in a secured cluster, the configured one. */
  readonly port: number;
  readonly secureDirectory?: string | undefined;
};

type Layout = { readonly port: number; readonly configText: string; readonly leafUrl: string | undefined };

const portOf = ([server = '']: readonly string[]): number => Number(new URL(server).port);

async function openLayout({ port }: Options): Promise<Layout> {
  const [freePort = 0, leafPort = 0] = await freePorts(2);
  const leaf = leafPortAt(leafPort);
  return { port: port || freePort, configText: payloadSetting + leaf.text, leafUrl: leaf.url };
}

/**
 * Includes the directory's configuration, and overrides the address of its leafnode port, for which nats-server has no
 * flag. A directory without that port gets none: its applications could use it to evade their permissions.
 */
async function securedLayout(options: Options, secureDirectory: string, given: ClusterConfig): Promise<Layout> {
  const path = join(secureDirectory, fileNames.server);
  const configuredPort = portOf(given.nats.servers);
  const port = options.port || configuredPort;
  const configuredLeafPort = given.jetstreamLeafServers && portOf(given.jetstreamLeafServers);
  const keepsLeafPort = configuredLeafPort && port === configuredPort && (await canListen(host, configuredLeafPort));
  const [leafPort] = keepsLeafPort ? [configuredLeafPort] : await freePorts(1);
  const block = leafBlockAt(readTextFile(path), `${host}:${leafPort}`);
  const usedPort = block === undefined ? configuredLeafPort : leafPort;
  return {
    port,
    // nats-server takes every included path as relative to the including file.
    configText: `include "${relative(options.stateDirectory, path)}"\n${block ?? ''}`,
    leafUrl: usedPort === undefined ? undefined : `tls://${host}:${usedPort}`,
  };
}

/** Throws CONFLICT if the client port is in use. */
export async function planSingleBroker(
  options: Options,
  natsServer: string,
  given: ClusterConfig,
): Promise<BrokerPlan> {
  const { secureDirectory, stateDirectory } = options;
  const { port, configText, leafUrl } =
    secureDirectory === undefined ? await openLayout(options) : await securedLayout(options, secureDirectory, given);
  if (await accepts(host, port)) throw new RingraftError('CONFLICT', `something listens on port ${port} already`);
  const configPath = join(stateDirectory, 'broker.conf');
  writeFileSync(configPath, configText);
  return {
    name: 'nats-server',
    url: `${secureDirectory === undefined ? 'nats' : 'tls'}://${host}:${port}`,
    leafUrl,
    command: [natsServer, '-a', host, '-p', String(port), '-c', configPath],
  };
}
