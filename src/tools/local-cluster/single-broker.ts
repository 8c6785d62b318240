/** Plans the one nats-server that the nodes of a local cluster share by default. All its ports are on the loopback interface. */
import { writeFileSync } from 'node:fs';
import { join, relative } from 'node:path';
import { maxPayloadConfig, RingraftError, readTextFile } from '../../base/index.js';
import { shellQuote } from '../../base/text/index.js';
import type { ClusterConfig } from '../../protocol/config/index.js';
import { fileNames, leafBlockAt } from '../security/index.js';
import type { PreferredPorts } from './address.js';
import { commandLineFor } from './advice.js';
import { type BrokerPlan, leafPortConfig } from './broker-cluster.js';
import { choosePorts, freePorts, isPortFree } from './ports.js';

const host = '127.0.0.1';

type SingleBrokerOptions = {
  readonly stateDirectory: string;
  /** 0 chooses the preferred port or a free one. A secured cluster falls back to the configured port instead. */
  readonly port: number;
  /** An empty list of client ports asks for any free one. */
  readonly preferredPorts?: PreferredPorts | undefined;
  readonly secureDirectory?: string | undefined;
};

type BrokerLayout = { readonly port: number; readonly configText: string; readonly leafUrl: string | undefined };

const portOf = ([server = '']: readonly string[]): number => Number(new URL(server).port);

async function unsecuredLayout({ port, preferredPorts }: SingleBrokerOptions): Promise<BrokerLayout> {
  const [freePort = 0, leafPort = 0] = await choosePorts([port || preferredPorts?.client[0], preferredPorts?.leaf[0]]);
  const leaf = leafPortConfig(leafPort);
  return { port: port || freePort, configText: maxPayloadConfig + leaf.text, leafUrl: leaf.url };
}

/**
 * Includes the directory's configuration, and overrides the address of its leafnode port, for which nats-server has no
 * flag. A directory without that port gets none: its applications could use it to evade their permissions.
 */
async function securedLayout(
  options: SingleBrokerOptions,
  secureDirectory: string,
  config: ClusterConfig,
): Promise<BrokerLayout> {
  const path = join(secureDirectory, fileNames.server);
  const configuredPort = portOf(config.nats.servers);
  const preferred = options.preferredPorts?.client;
  const [lastPort] = preferred?.length === 0 ? await freePorts(1) : (preferred ?? []);
  const port = options.port || (lastPort !== undefined && (await isPortFree(lastPort)) ? lastPort : configuredPort);
  const configuredLeafPort = config.jetstreamLeafServers && portOf(config.jetstreamLeafServers);
  const preferredLeafPort = port === configuredPort ? configuredLeafPort : options.preferredPorts?.leaf[0];
  const [, leafPort] = await choosePorts([port, preferredLeafPort]);
  const block = leafBlockAt(readTextFile(path), `${host}:${leafPort}`);
  const usedPort = block === undefined ? configuredLeafPort : leafPort;
  return {
    port,
    // nats-server takes every included path as relative to the including file.
    configText: `include "${relative(options.stateDirectory, path)}"\n${block ?? ''}`,
    leafUrl: usedPort === undefined ? undefined : `tls://${host}:${usedPort}`,
  };
}

/** Throws CONFLICT if the client port was requested or configured, and is in use. */
export async function planSingleBroker(
  options: SingleBrokerOptions,
  natsServer: string,
  config: ClusterConfig,
): Promise<BrokerPlan> {
  const { secureDirectory, stateDirectory } = options;
  const { port, configText, leafUrl } =
    secureDirectory === undefined
      ? await unsecuredLayout(options)
      : await securedLayout(options, secureDirectory, config);
  const isPortMandatory = options.port !== 0 || secureDirectory !== undefined;
  if (isPortMandatory && !(await isPortFree(port))) {
    const secureFlag = secureDirectory === undefined ? '' : ` --secure ${shellQuote(secureDirectory)}`;
    const upCommand = commandLineFor(stateDirectory, `up${secureFlag} --port PORT`);
    const advice = `Stop the program that uses it, or choose another port with \`${upCommand}\``;
    throw new RingraftError('CONFLICT', `cannot listen on port ${port}, which is in use or reserved. ${advice}`);
  }
  const configPath = join(stateDirectory, 'broker.conf');
  writeFileSync(configPath, configText);
  return {
    name: 'nats-server',
    url: `${secureDirectory === undefined ? 'nats' : 'tls'}://${host}:${port}`,
    leafUrl,
    command: [natsServer, '-a', host, '-p', String(port), '-c', configPath],
  };
}
