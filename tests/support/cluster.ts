/**
 * A real cluster for system tests: one nats-server, N kvd processes, temporary directories, free loopback ports.
 * Everything it starts it stops, by process id.
 */
import { type ChildProcess, spawn } from 'node:child_process';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { newestFeatureLevel } from '../../src/base/index.js';
import { connectClient, type RingraftClient } from '../../src/client/direct/index.js';
import { initHash } from '../../src/protocol/ring/index.js';
import { connectNats } from '../../src/protocol/transport/index.js';
import type { ClusterMapAnswer } from '../../src/protocol/wire/index.js';
import { smallNodeSettings } from '../../src/tools/local-cluster/processes.js';
import { type KvctlOptions, kvctl, type RunResult } from './kvctl.js';
import { type NatsServer, startNatsServer } from './nats-server.js';
import { until } from './until.js';

const distribution = join(dirname(fileURLToPath(import.meta.url)), '..', '..');
export const kvdPath = join(distribution, 'bin', 'kvd.js');
export const kvctlPath = join(distribution, 'bin', 'kvctl.js');

export type { RunResult };

/** Runs one of the project's programs to completion. */
export function runProgram(
  path: string,
  args: readonly string[],
  options: { readonly input?: string | Buffer; readonly env?: Record<string, string>; readonly cwd?: string } = {},
): Promise<RunResult> {
  return new Promise((resolve) => {
    const child = spawn(process.execPath, [path, ...args], {
      stdio: ['pipe', 'pipe', 'pipe'],
      env: { ...process.env, ...options.env },
      ...(options.cwd === undefined ? {} : { cwd: options.cwd }),
    });
    const stdout: Buffer[] = [];
    let stderr = '';
    child.stdout.on('data', (bytes: Buffer) => stdout.push(bytes));
    child.stderr.on('data', (bytes: Buffer) => {
      stderr += bytes.toString();
    });
    child.stdin.on('error', () => {});
    child.stdin.end(options.input ?? '');
    child.on('close', (code) => resolve({ code, stdout: Buffer.concat(stdout), stderr }));
  });
}

export type NodeProcess = {
  readonly child: ChildProcess;
  readonly log: string[];
  readonly exited: Promise<number | null>;
};

export type TestClusterOptions = {
  readonly nodes?: number;
  readonly shards?: number;
  readonly settings?: Readonly<Record<string, unknown>>;
  /** Environment variables for the nodes, in addition to those of this process. */
  readonly environment?: Readonly<Record<string, string>>;
  /** The kvd of another build. */
  readonly kvd?: string;
  /** Text of nats-server's configuration. */
  readonly natsConfig?: string;
  /** The default timeout of the cluster's clients and of `kvctl()`. */
  readonly timeoutMs?: number;
};

export class TestCluster {
  readonly directory = mkdtempSync(join(tmpdir(), 'ringraft test '));
  readonly configPath = join(this.directory, 'cluster.config.json');
  readonly nodeIds: readonly string[];
  private readonly processes = new Map<string, NodeProcess>();
  /** The zones of the nodes that joined without a configuration file. */
  private readonly joined = new Map<string, string>();
  private readonly clients: RingraftClient[] = [];
  /** The kvd with which nodes are started from now on. Undefined means this build's. */
  kvd: string | undefined;

  private constructor(
    readonly nats: NatsServer,
    private readonly options: TestClusterOptions,
  ) {
    this.kvd = options.kvd;
    this.nodeIds = Array.from({ length: options.nodes ?? 3 }, (_, at) => `n${at + 1}`);
    writeFileSync(
      this.configPath,
      JSON.stringify({
        cluster: 'test',
        nats: { servers: [nats.url] },
        shards: options.shards ?? 8,
        replication: Math.min(3, this.nodeIds.length),
        nodes: this.nodeIds.map((id, at) => ({ id, zone: `z${at + 1}` })),
        buckets: [
          { name: 'default', id: 1 },
          { name: 'other', id: 2 },
        ],
        dataDirectory: 'data',
        ...options.settings,
      }),
    );
  }

  /** A cluster of this build is ready once it has the newest feature level. Another build has a different level. */
  static async start(
    options: TestClusterOptions = {},
    isReady = (options.kvd ?? process.env.RINGRAFT_KVD) === undefined ? allNew : allLed,
  ): Promise<TestCluster> {
    const cluster = await TestCluster.create(options);
    for (const id of cluster.nodeIds) cluster.startNode(id);
    try {
      await cluster.untilLed(isReady);
    } catch (error) {
      // The caller has no cluster yet that it could stop.
      await cluster.stop();
      throw error;
    }
    return cluster;
  }

  /** Starts the server and writes the configuration, but starts no node. */
  static async create(options: TestClusterOptions = {}): Promise<TestCluster> {
    await initHash();
    return new TestCluster(await startNatsServer(options.natsConfig), options);
  }

  /** From now on the node with this id starts, and restarts, by joining. */
  joins(id: string, zone: string): void {
    this.joined.set(id, zone);
  }

  dataDirectoryOf(id: string): string {
    return join(this.directory, 'data', id);
  }

  private originOf(id: string): readonly string[] {
    const zone = this.joined.get(id);
    if (zone === undefined) return ['--config', this.configPath];
    const { nats } = this;
    return ['--join', '--cluster', 'test', '--nats', nats.url, '--zone', zone, '--data', this.dataDirectoryOf(id)];
  }

  /** `output` is a file descriptor that receives the node's log instead of `logOf`. */
  startNode(id: string, extra: readonly string[] = [], output?: number): NodeProcess {
    return this.startProcess(id, ['--node', id, ...this.originOf(id), ...extra], output);
  }

  /** Starts a node that has no configuration file and is listed in none. */
  joinNode(id: string, extra: readonly string[] = []): NodeProcess {
    const data = join(this.directory, 'data', id);
    const what = ['--join', '--cluster', 'test', '--node', id];
    return this.startProcess(id, [...what, '--nats', this.nats.url, '--data', data, ...extra]);
  }

  private startProcess(id: string, args: readonly string[], output: number | 'pipe' = 'pipe'): NodeProcess {
    const env = { ...smallNodeSettings, ...process.env, ...this.options.environment };
    const all = [this.kvd ?? env.RINGRAFT_KVD ?? kvdPath, ...args, '--log-format', 'json'];
    const child = spawn(process.execPath, all, { stdio: ['ignore', output, output], env });
    const log: string[] = [];
    child.stdout?.on('data', (bytes: Buffer) => log.push(bytes.toString()));
    child.stderr?.on('data', (bytes: Buffer) => log.push(bytes.toString()));
    const exited = new Promise<number | null>((resolve) => child.on('close', (code) => resolve(code)));
    const node = { child, log, exited };
    this.processes.set(id, node);
    return node;
  }

  /** The id of the node's latest process, or undefined once that has exited. */
  pidOf(id: string): number | undefined {
    const child = this.processes.get(id)?.child;
    return child === undefined || child.exitCode !== null || child.signalCode !== null ? undefined : child.pid;
  }

  logOf(id: string): string {
    return this.processes.get(id)?.log.join('') ?? '';
  }

  /** Sends the signal, waits for the process to exit, and returns its exit code. */
  async signal(id: string, signal: NodeJS.Signals): Promise<number | null> {
    const node = this.processes.get(id);
    if (node === undefined) throw new Error(`no such node: ${id}`);
    node.child.kill(signal);
    const code = await node.exited;
    const { signalCode } = node.child;
    if (signalCode !== null && signalCode !== signal)
      throw new Error(`${id} crashed with ${signalCode}:\n${this.logOf(id).slice(-3000)}`);
    return code;
  }

  async client(timeoutMs = this.options.timeoutMs ?? 10_000): Promise<RingraftClient> {
    const bus = await connectNats({ servers: [this.nats.url], name: 'test' }, ['client']);
    const client = await connectClient(bus, { cluster: 'test', timeoutMs, ownsBus: true });
    this.clients.push(client);
    return client;
  }

  /** Waits until a client sees a leader for every shard, or whatever else `isEnough` asks for. Fails with the nodes' logs. */
  async untilLed(isEnough: (answer: ClusterMapAnswer) => boolean = allLed): Promise<ClusterMapAnswer> {
    const look = async (): Promise<ClusterMapAnswer | undefined> => {
      const bus = await connectNats({ servers: [this.nats.url], name: 'probe' }, ['client']);
      const client = await connectClient(bus, { cluster: 'test', timeoutMs: 2000, ownsBus: true });
      const answer = await client.map().finally(() => client.close());
      return isEnough(answer) ? answer : undefined;
    };
    return until('the cluster is up', look).catch((error: Error) => {
      throw new Error(`${error.message}\n${this.nodeIds.map((id) => this.logOf(id)).join('')}`, { cause: error.cause });
    });
  }

  untilLogged(id: string, words: string): Promise<true> {
    return until(`${id} logs "${words}"`, () => this.logOf(id).includes(words));
  }

  /** The arguments that point kvctl at this cluster. */
  get target(): readonly string[] {
    return ['--config', this.configPath, '--server', this.nats.url];
  }

  /** Runs kvctl in this process. */
  kvctl(args: readonly string[], options: KvctlOptions = {}): Promise<RunResult> {
    const { timeoutMs } = this.options;
    const env = { ...(timeoutMs !== undefined && { KVCTL_TIMEOUT: `${timeoutMs}ms` }), ...options.env };
    return kvctl([...this.target, ...args], { ...options, env });
  }

  /** Runs kvctl as a process of its own. */
  kvctlProcess(args: readonly string[], options: { readonly input?: string | Buffer } = {}): Promise<RunResult> {
    return runProgram(kvctlPath, [...this.target, ...args], { ...options, env: { NO_COLOR: '1' } });
  }

  /** Returns what kvctl prints. Throws if it fails. */
  async output(...args: string[]): Promise<string> {
    const { code, stdout, stderr } = await this.kvctl(args);
    if (code !== 0) throw new Error(`kvctl ${args.join(' ')}: exit code ${code}\n${stderr}`);
    return stdout.toString();
  }

  async stop(keepDirectory = false): Promise<void> {
    for (const client of this.clients) await client.close();
    for (const { child } of this.processes.values()) if (child.exitCode === null) child.kill('SIGKILL');
    await Promise.all([...this.processes.values()].map(({ exited }) => exited));
    await this.nats.stop();
    if (!keepDirectory) rmSync(this.directory, { recursive: true, force: true });
  }
}

/** A new cluster reaches its feature level shortly after it accepts writes. */
export const allNew = (answer: ClusterMapAnswer): boolean => allLed(answer) && answer.map.level === newestFeatureLevel;

export const allLed = ({ leaders }: ClusterMapAnswer): boolean => leaders.every((leader) => leader !== null);
