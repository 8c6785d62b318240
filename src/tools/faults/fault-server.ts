/**
 * The fault server: a process that shapes the links of one local cluster for as long as that runs. The supervisor
 * starts it before the brokers, with the path of its configuration. It stops on SIGTERM.
 */
import { isRingraftError, messageOf, systemClock, systemRandom } from '../../base/index.js';
import { connectNats } from '../../protocol/transport/index.js';
import { serveFaultControl } from './control-server.js';
import type { LinkBackEnd } from './link-back-end.js';
import { LinkFaults } from './link-faults.js';
import { ReachProber } from './reach-prober.js';
import type { FaultServerConfig } from './server-config.js';
import { brokerOf } from './types.js';

const exitCodes = { stopped: 0, error: 1, usage: 2 } as const;
const connectTimeoutMs = 1000;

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

async function serve(config: FaultServerConfig, backEnd: LinkBackEnd): Promise<void> {
  const prober = buildProber(config);
  const server = await serveFaultControl(new LinkFaults(backEnd, prober), config.controlSocket);
  prober.start();
  log(`shaping ${backEnd.links.length} links, control socket ${config.controlSocket}`);
  const stop = async (signal: string): Promise<void> => {
    log(`stopping on ${signal}`);
    await server.close();
    await Promise.all([backEnd.close(), prober.close()]);
    process.exit(exitCodes.stopped);
  };
  for (const signal of ['SIGTERM', 'SIGINT'] as const) process.once(signal, () => void stop(signal));
}

/** The main function of a fault server with this back end. */
export function runFaultServer<Config extends FaultServerConfig>(
  readConfig: (path: string) => Config,
  openBackEnd: (config: Config) => Promise<LinkBackEnd>,
): void {
  const [configPath] = process.argv.slice(2);
  if (configPath === undefined) {
    process.stderr.write('usage: faults/main.js CONFIG.json\n');
    process.exit(exitCodes.usage);
  }
  Promise.try(readConfig, configPath)
    .then(async (config) => serve(config, await openBackEnd(config)))
    .catch((error: unknown) => {
      log(isRingraftError(error) ? `${error.code}: ${error.message}` : messageOf(error));
      process.exit(isRingraftError(error, 'CONFIG') ? exitCodes.usage : exitCodes.error);
    });
}
