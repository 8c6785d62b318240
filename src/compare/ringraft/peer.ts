/** Ringraft on this machine: three kvd processes and the nats-servers they share. */
import { execFileSync } from 'node:child_process';
import { existsSync, readFileSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { packageRoot } from '../../base/index.js';
import { connect } from '../../connection/index.js';
import {
  allocatorSettings,
  kvdPath,
  type LocalState,
  serversOf,
  startDetached,
  startLocalCluster,
  stopLocalCluster,
  systemPorts,
  untilReady,
} from '../../localhost/index.js';
import type { Peer, PeerName, StartRequest, Target } from '../peer.js';
import { environmentAsShipped, type ServerProcess } from '../server-processes.js';
import type { ServerProgram } from '../server-programs.js';
import { bucketName, clusterName } from './deployment.js';

const root = packageRoot();
const nodes = ['n1', 'n2', 'n3'] as const;

/**
 * As `kvctl up` starts nodes, with the settings for their memory. Its setting for nats-server, which leaves the cores to the nodes,
 * is left out: the others' servers have none either.
 */
const portsFor = (kvd: string) => ({
  ...systemPorts,
  processes: {
    ...systemPorts.processes,
    start: (command: string, args: readonly string[], logPath: string) =>
      startDetached(
        command,
        args.map((arg) => (arg === kvdPath() ? kvd : arg)),
        logPath,
        { ...allocatorSettings, ...environmentAsShipped(process.env) },
      ),
  },
});

function commitOf(directory: string): string {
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

export class RingraftPeer implements Peer {
  readonly name: PeerName;
  readonly title: string;
  readonly deployment: string;
  readonly client = 'its own TypeScript client';
  private state: LocalState | undefined;
  private directory: string | undefined;
  private starting: Promise<unknown> = Promise.resolve();

  constructor(
    private readonly brokers: number,
    private readonly natsServer: ServerProgram | undefined,
    /** Of another build. The client is this build's all the same. */
    private readonly otherKvd?: string,
  ) {
    this.name = otherKvd === undefined ? 'ringraft' : 'before';
    this.title = otherKvd === undefined ? 'Ringraft' : 'Other build';
    const version = natsServer?.version ?? '';
    const shared = brokers === 1 ? `one nats-server ${version}` : `a cluster of ${brokers} nats-servers ${version}`;
    this.deployment = `three kvd processes, started as \`kvctl up\` does, and ${shared}; a write is answered when a majority has synced it to disk`;
  }

  missing(): string | undefined {
    if (this.otherKvd !== undefined && !existsSync(this.otherKvd)) return `there is no ${this.otherKvd}`;
    return this.natsServer === undefined ? 'nats-server is not installed' : undefined;
  }

  version(): string {
    if (this.otherKvd !== undefined) return `another build${commitOf(dirname(this.otherKvd))}`;
    const { version } = JSON.parse(readFileSync(join(root, 'package.json'), 'utf8')) as { version: string };
    return `${version}${commitOf(root)}`;
  }

  lacks(): undefined {}

  remark(): undefined {}

  async start({ directory, shards }: StartRequest): Promise<Target> {
    const configPath = join(directory, 'compare.config.json');
    const config = {
      cluster: clusterName,
      shards,
      replication: 3,
      nodes: nodes.map((id, at) => ({ id, zone: `z${at + 1}` })),
      buckets: [{ name: bucketName, id: 1 }],
    };
    writeFileSync(configPath, `${JSON.stringify(config)}\n`);
    this.directory = directory;
    const starting = startLocalCluster(
      { configPath, stateDirectory: directory, port: 0, fresh: true, brokers: this.brokers },
      { ...process.env, NATS_SERVER: this.natsServer?.path },
      portsFor(this.otherKvd ?? kvdPath()),
    );
    this.starting = starting.catch(() => {});
    const state = await starting;
    this.state = state;
    const { cluster } = state;
    await untilReady(directory, state, (now, timeoutMs) =>
      connect({ config: undefined, servers: serversOf(now), cluster, timeoutMs }),
    );
    return { peer: this.name, servers: serversOf(state) };
  }

  servers(): readonly ServerProcess[] {
    const { brokers = [], nodes: running = [] } = this.state ?? {};
    return [...brokers, ...running.map((node) => ({ ...node, name: node.id }))];
  }

  async stop(): Promise<void> {
    await this.starting;
    if (this.directory !== undefined) await stopLocalCluster(this.directory);
    this.directory = undefined;
    this.state = undefined;
  }
}
