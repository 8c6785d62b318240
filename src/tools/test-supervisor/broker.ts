/**
 * Starts the nats-server of a test cluster, and writes the configuration files of its users. The server chooses its own ports, so clusters
 * that start at the same moment cannot compete for one.
 */
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { maxPayloadConfig, pingConfig, RingraftError } from '../../base/index.js';
import { findNatsServer } from '../local-cluster/index.js';
import {
  type Application,
  applicationUser,
  configFileOf,
  createSecureDirectory,
  fileNames,
  parseGrant,
  parseName,
  type UserName,
} from '../security/index.js';
import type { ClusterProcesses } from './cluster-processes.js';
import type { ClusterPlan, StartedCluster } from './messages.js';
import { waitFor } from './wait-for.js';

export const brokerName = 'nats-server';
export const clusterName = 'main';
export const loopback = '127.0.0.1';
/** Makes nats-server choose a free port. */
const anyPort = -1;

export type Broker = StartedCluster & {
  readonly port: number;
  readonly leafPort: number;
  readonly nodeConfig: string;
  /** The URL of a port that leads to the server. */
  urlAt(port: number): string;
};

function applicationsOf(grantsByName: NonNullable<ClusterPlan['applications']>): readonly Application[] {
  return Object.entries(grantsByName).map(([name, grants]) => {
    if (grants.length === 0)
      throw new RingraftError('BAD_REQUEST', `the application ${name} must be granted at least one bucket`);
    return { name: parseName(name, 'an application'), grants: grants.map(parseGrant) };
  });
}

const clusterConfigOf = ({ directory, nodes, shards }: ClusterPlan): object => ({
  cluster: clusterName,
  nodes: nodes.map((id, index) => ({ id, zone: `z${index + 1}` })),
  replication: nodes.length < 3 ? 1 : 3,
  shards,
  dataDirectory: join(directory, 'data'),
  // A node that a test has killed is not replaced, however long the test takes.
  management: { downAfterMs: 86_400_000 },
  // A developer's disk may have less free space than a production node would reserve.
  disk: { reserveBytes: 0 },
});

export async function startBroker(plan: ClusterPlan, children: ClusterProcesses): Promise<Broker> {
  const directory = join(plan.directory, 'config');
  const pathOf = (user: UserName): string => join(directory, configFileOf(user));
  const serverConfig = join(directory, fileNames.server);
  const natsServer = findNatsServer(process.env);
  const config = clusterConfigOf(plan);
  const applications = plan.applications && applicationsOf(plan.applications);
  const names = (applications ?? []).map(({ name }) => name);
  if (applications === undefined) {
    mkdirSync(directory);
    writeFileSync(serverConfig, `${maxPayloadConfig}${pingConfig}leafnodes { listen: "${loopback}:${anyPort}" }\n`);
    for (const user of ['node', 'admin'] as const) writeFileSync(pathOf(user), JSON.stringify(config));
  } else {
    const state = { cluster: clusterName, subjectPrefix: 'kv', hosts: [], port: 0, leafPort: anyPort, applications };
    await createSecureDirectory(directory, state, config, { nowMs: Date.now(), force: false });
  }

  children.start(brokerName, natsServer, ['-a', loopback, '-p', String(anyPort), '-c', serverConfig]);
  const portFor = async (kind: 'client' | 'leafnode'): Promise<number> => {
    const listeningPattern = new RegExp(`Listening for ${kind} connections on \\S+:(\\d+)\\s`);
    const findPortInLog = async () => listeningPattern.exec(readFileSync(children.logPathOf(brokerName), 'utf8'))?.[1];
    return Number(await waitFor(`${brokerName} to listen`, findPortInLog, () => children.checkRunning(brokerName)));
  };
  const [port, leafPort] = [await portFor('client'), await portFor('leafnode')];

  const urlAt = (listenPort: number): string =>
    `${applications === undefined ? 'nats' : 'tls'}://${loopback}:${listenPort}`;
  for (const user of ['node', 'admin', ...names.map(applicationUser)] as const) {
    const userConfig = JSON.parse(readFileSync(pathOf(user), 'utf8')) as { readonly nats?: object };
    writeFileSync(
      pathOf(user),
      JSON.stringify({ ...userConfig, nats: { ...userConfig.nats, servers: [urlAt(port)] } }),
    );
  }
  return {
    port,
    leafPort,
    urlAt,
    url: urlAt(port),
    nodeConfig: pathOf('node'),
    adminConfig: pathOf('admin'),
    applicationConfigs: Object.fromEntries(names.map((name) => [name, pathOf(applicationUser(name))])),
  };
}
