/** Runs Ringraft on this machine: three kvd processes and the nats-servers that they share. */
import { execFileSync } from 'node:child_process';
import { existsSync, readFileSync, writeFileSync } from 'node:fs';
import { availableParallelism } from 'node:os';
import { dirname, join } from 'node:path';
import { packageRoot } from '../../../../src/base/index.js';
import { connect } from '../../../../src/client/connection/index.js';
import {
  allocatorEnv,
  brokerEnv,
  type Connect,
  freePorts,
  kvdPath,
  type LocalState,
  localAdminConfig,
  realSystem,
  serverUrlsOf,
  smallNodeEnv,
  startDetached,
  startLocalCluster,
  stopLocalCluster,
  waitUntilReady,
} from '../../../../src/tools/local-cluster/index.js';
import {
  applicationUser,
  configFileOf,
  createSecureDirectory,
  fileNames,
  parseApplications,
} from '../../../../src/tools/security/index.js';
import { type BenchmarkPeer, basePeerOf, noLeafPeers, type PeerStartOptions, type PeerTarget } from '../peer.js';
import { environmentAsShipped, type ServerProcess } from '../server-processes.js';
import type { ServerProgram } from '../server-programs.js';
import type { BenchmarkWorkload } from '../workload.js';
import { bucketName, clusterName } from './client.js';
import { findDistantServer } from './distant-server.js';
import { checkoutOf, type OtherBuild } from './other-build.js';
import { applicationUnsupportedReason, singleKeyUnsupportedReason } from './single-keys.js';
import { waitForSingleReceiver } from './single-receiver.js';

const root = packageRoot();
const nodes = ['n1', 'n2', 'n3'] as const;

export type RingraftSetup = {
  readonly brokers: number;
  readonly tunesBrokers: boolean;
  readonly natsServer: ServerProgram | undefined;
  /** Another build to run. The client comes from this build, unless `checkoutOf` finds its own. */
  readonly otherBuild: OtherBuild | undefined;
};

/**
 * Starts nodes as `kvctl up` does, with the same memory settings. `kvctl up` also tunes nats-server to leave the
 * cores to the nodes. That is omitted by default, because the other systems' servers are not tuned either.
 */
const portsFor = ({ otherBuild, tunesBrokers }: RingraftSetup) => ({
  ...realSystem,
  processes: {
    ...realSystem.processes,
    start: (command: string, args: readonly string[], logPath: string) =>
      startDetached(
        command,
        otherBuild === undefined ? args : args.map((arg) => (arg === kvdPath() ? otherBuild.kvd : arg)),
        logPath,
        {
          ...allocatorEnv,
          ...smallNodeEnv,
          ...environmentAsShipped(process.env),
          ...(tunesBrokers && brokerEnv(availableParallelism())),
        },
      ),
  },
});

/**
 * Empty unless the directory is the root of a checkout. A build unpacked inside a checkout does not belong to that
 * checkout's commit.
 */
function commitOf(directory: string): string {
  if (!existsSync(join(directory, '.git'))) return '';
  try {
    const hash = execFileSync('git', ['rev-parse', '--short', 'HEAD'], {
      cwd: directory,
      encoding: 'utf8',
      stdio: 'pipe',
    });
    return ` (${hash.trim()})`;
  } catch {
    return '';
  }
}

const applicationName = 'bench';
const plainClientDescription = 'one NATS request for each operation, sent by the same code as for JetStream';

/** The ways in which Ringraft is measured. */
const peerDescriptions = {
  plain: { title: 'Ringraft, plain requests', client: plainClientDescription },
  application: {
    title: 'Ringraft, application',
    client: "its TypeScript client with an application's login, over TLS",
  },
  ringraft: { title: 'Ringraft, direct client', client: 'its direct client' },
  ordered: { title: 'Ringraft, ordered bucket', client: 'that of JetStream' },
  'before-plain': { title: 'Other build, plain requests', client: plainClientDescription },
  'before-application': {
    title: 'Other build, application',
    client: "its TypeScript client with an application's login, over TLS",
  },
  before: { title: 'Other build, direct client', client: 'its direct client' },
  'before-ordered': { title: 'Other build, ordered bucket', client: 'that of JetStream' },
  'no-leaf-plain': { title: 'Without leaf links, plain requests', client: plainClientDescription },
  'no-leaf-ordered': { title: 'Without leaf links, ordered bucket', client: 'that of JetStream' },
} as const;

/** Writes what `kvctl init --secure` writes, with one application that may use the bucket. */
async function writeSecureDirectory(directory: string, config: object): Promise<string> {
  const secureDirectory = join(directory, 'secure');
  const [port = 0, leafPort = 0] = await freePorts(2);
  const applications = parseApplications([`${applicationName}:${bucketName}`]);
  const state = { cluster: clusterName, subjectPrefix: 'kv', hosts: [], port, leafPort, applications };
  await createSecureDirectory(secureDirectory, state, config, { nowMs: Date.now(), force: false });
  return secureDirectory;
}

export class RingraftPeer implements BenchmarkPeer {
  readonly title: string;
  readonly deployment: string;
  readonly client: string;
  private readonly brokers: number;
  private readonly isSecured: boolean;
  private readonly buildRoot: string | undefined;
  private state: LocalState | undefined;
  private readonly caveats = new Set<string>();
  private directory: string | undefined;
  private starting: Promise<unknown> = Promise.resolve();

  constructor(
    readonly name: keyof typeof peerDescriptions,
    protected readonly setup: RingraftSetup,
  ) {
    const { brokers, natsServer, tunesBrokers, otherBuild } = setup;
    ({ title: this.title, client: this.client } = peerDescriptions[name]);
    this.isSecured = basePeerOf(name) === 'application';
    this.buildRoot = otherBuild && checkoutOf(otherBuild);
    if (name === 'before' && this.buildRoot === undefined) this.client = 'the direct client of this build';
    // A secured local cluster has one nats-server.
    this.brokers = this.isSecured ? 1 : brokers;
    const version = natsServer?.version ?? '';
    const brokersText =
      this.brokers === 1 ? `one nats-server ${version}` : `a cluster of ${brokers} nats-servers ${version}`;
    const tuningText = tunesBrokers ? ` with GOMAXPROCS=${brokerEnv(availableParallelism()).GOMAXPROCS}` : '';
    this.deployment = `three kvd processes, started as \`kvctl up\` does, and ${brokersText}${tuningText}; a write is acknowledged when a majority has synced it to disk`;
  }

  unavailableReason(): string | undefined {
    if (this.name === 'before-application' && this.buildRoot === undefined) return 'needs a built checkout';
    return this.setup.natsServer === undefined ? 'nats-server is not installed' : undefined;
  }

  version(): string {
    const { otherBuild } = this.setup;
    if (otherBuild !== undefined) return `${otherBuild.version}${commitOf(join(dirname(otherBuild.kvd), '..', '..'))}`;
    const { version } = JSON.parse(readFileSync(join(root, 'package.json'), 'utf8')) as { version: string };
    return `${version}${commitOf(root)}`;
  }

  unsupportedReason(workload: BenchmarkWorkload): string | undefined {
    if (this.isSecured) return applicationUnsupportedReason(workload);
    if (this.name !== 'ringraft' && this.name !== 'before') return singleKeyUnsupportedReason(workload);
    return undefined;
  }

  caveatFor(): string | undefined {
    return [...this.caveats].join('; ') || undefined;
  }

  /** The part of the cluster's configuration that concerns its bucket. */
  protected get buckets(): object {
    return { buckets: [{ name: bucketName, id: 1 }] };
  }

  async start({ directory, shards }: PeerStartOptions): Promise<PeerTarget> {
    const { otherBuild } = this.setup;
    const { isSecured, buildRoot } = this;
    const hasLeafLinks = !(this.name in noLeafPeers);
    const config = {
      cluster: clusterName,
      shards,
      replication: 3,
      nodes: nodes.map((id, index) => ({ id, zone: `z${index + 1}` })),
      // `kvctl up` writes these for a new cluster.
      ...(!isSecured && { jetstreamDefault: true, jetstreamManagesBuckets: true }),
      ...this.buckets,
    };
    const secureDirectory = isSecured ? await writeSecureDirectory(directory, config) : undefined;
    const configPath = join(secureDirectory ?? directory, secureDirectory ? fileNames.nodes : 'compare.config.json');
    if (secureDirectory === undefined) writeFileSync(configPath, `${JSON.stringify(config)}\n`);
    this.directory = directory;
    const starting = startLocalCluster(
      {
        configPath,
        secureDirectory,
        stateDirectory: directory,
        port: 0,
        fresh: true,
        brokers: this.brokers,
        hasLeafLinks,
      },
      { ...process.env, NATS_SERVER: this.setup.natsServer?.path },
      portsFor(this.setup),
    );
    this.starting = starting.catch(() => {});
    const state = await starting;
    this.state = state;
    const { cluster } = state;
    const connectTo: Connect = (currentState, timeoutMs) =>
      connect({ config: localAdminConfig(currentState), servers: serverUrlsOf(currentState), cluster, timeoutMs });
    const statuses = await waitUntilReady(directory, state, connectTo);
    if (statuses.some(({ engine }) => engine === 'classic-level')) this.caveats.add('runs on LevelDB, not RocksDB');
    if (otherBuild === undefined && hasLeafLinks && !(await waitForSingleReceiver(state, connectTo)))
      this.caveats.add('in at least one repeat, several nodes received requests');
    const configFile = secureDirectory && join(secureDirectory, configFileOf(applicationUser(applicationName)));
    const isDirect = basePeerOf(this.name) === 'ringraft';
    const servers = isDirect && this.brokers > 1 ? [await findDistantServer(state, connectTo)] : serverUrlsOf(state);
    return { peer: this.name, servers, ...(configFile && { configFile }), ...(buildRoot && { buildRoot }) };
  }

  servers(): readonly ServerProcess[] {
    const { brokers = [], nodes: runningNodes = [] } = this.state ?? {};
    return [...brokers, ...runningNodes.map((node) => ({ ...node, name: node.id }))];
  }

  async stop(): Promise<void> {
    await this.starting;
    if (this.directory !== undefined) await stopLocalCluster(this.directory);
    this.directory = undefined;
    this.state = undefined;
  }
}
