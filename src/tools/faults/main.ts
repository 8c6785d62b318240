#!/usr/bin/env node
/**
 * The fault server: a process that shapes the links of one local cluster for as long as that runs. The supervisor
 * starts it before the brokers, with the path of its configuration. It stops on SIGTERM.
 */
import { isRingraftError, messageOf, systemClock, systemRandom } from '../../base/index.js';
import { connectNats } from '../../protocol/transport/index.js';
import { serveFaultControl } from './control-server.js';
import type { LinkBackEnd } from './link-back-end.js';
import { LinkFaults } from './link-faults.js';
import { runCommand } from './netns/command-runner.js';
import { openNetnsBackEnd } from './netns/netns-back-end.js';
import { openProxyBackEnd } from './proxy/proxy-back-end.js';
import { ReachProber } from './reach-prober.js';
import { type FaultServerConfig, readFaultServerConfig } from './server-config.js';
import { brokerOf } from './types.js';

const exitCodes = { stopped: 0, error: 1, usage: 2 } as const;
const connectTimeoutMs = 1000;

function openBackEnd(config: FaultServerConfig): Promise<LinkBackEnd> {
  if (config.backEnd === 'netns') return openNetnsBackEnd(config.netns, config.hosts, runCommand);
  const nodes = config.nodes.map(({ node, ...ports }) => ({ from: node, to: brokerOf(node), ...ports }));
  return openProxyBackEnd([...config.pairs, ...nodes], systemClock, systemRandom);
}

function buildProber({ hosts, login }: FaultServerConfig): ReachProber {
  const urlByBroker = new Map(
    hosts.map(({ node, address, clientPort }) => [brokerOf(node), `nats://${address}:${clientPort}`]),
  );
  const connect = (endpoint: string) =>
    connectNats(
      { ...login, servers: [urlByBroker.get(endpoint) as string], name: `reach of ${endpoint}`, connectTimeoutMs },
      ['client'],
    );
  return new ReachProber([...urlByBroker.keys()], connect, systemClock, systemRandom, login?.inboxPrefix);
}

const log = (text: string): void => {
  process.stdout.write(`${new Date().toISOString()} ${text}\n`);
};

async function start(configPath: string): Promise<void> {
  const config = readFaultServerConfig(configPath);
  const backEnd = await openBackEnd(config);
  const prober = buildProber(config);
  const server = await serveFaultControl(new LinkFaults(backEnd, prober), config.controlSocket);
  prober.start();
  log(`shaping ${backEnd.links.length} links (${config.backEnd}), control socket ${config.controlSocket}`);
  const stop = async (signal: string): Promise<void> => {
    log(`stopping on ${signal}`);
    await server.close();
    await Promise.all([backEnd.close(), prober.close()]);
    process.exit(exitCodes.stopped);
  };
  for (const signal of ['SIGTERM', 'SIGINT'] as const) process.once(signal, () => void stop(signal));
}

const [configPath] = process.argv.slice(2);
if (configPath === undefined) {
  process.stderr.write('usage: faults/main.js CONFIG.json\n');
  process.exit(exitCodes.usage);
}
start(configPath).catch((error: unknown) => {
  log(isRingraftError(error) ? `${error.code}: ${error.message}` : messageOf(error));
  process.exit(isRingraftError(error, 'CONFIG') ? exitCodes.usage : exitCodes.error);
});
