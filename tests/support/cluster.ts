/**
 * A real cluster for tests: one nats-server, and nodes with temporary directories. A node is a kvd process, or runs in
 * the test's process, which costs a fraction. The cluster stops everything that it has started.
 */
import { spawn } from 'node:child_process';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { connectClient, type DirectClient } from '../../src/client/direct/index.js';
import { initHash } from '../../src/protocol/ring/index.js';
import { connectNats } from '../../src/protocol/transport/index.js';
import type { ClusterMapAnswer } from '../../src/protocol/wire/index.js';
import { smallNodeEnv } from '../../src/tools/local-cluster/processes.js';
import { compilerFlags } from '../harness/runner/node-flags.js';
import { type KvctlOptions, kvctl, type RunResult } from './kvctl.js';
import { type NatsServer, startNatsServer } from './nats/nats-server.js';
import { InProcessNode } from './real-cluster/in-process-node.js';
import { checkSettled } from './real-cluster/settled.js';
import { TestProcess } from './test-process.js';
import { until } from './until.js';

const distDirectory = join(dirname(fileURLToPath(import.meta.url)), '..', '..');
export const kvdPath = join(distDirectory, 'bin', 'kvd.js');
export const kvctlPath = join(distDirectory, 'bin', 'kvctl.js');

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

export type NodeProcess = TestProcess | InProcessNode;

type Settings = Readonly<Record<string, unknown>>;

/** The nodes of a test are short-lived too. A measurement is started without these flags. */
const inheritedFlags = compilerFlags.filter((flag) => process.execArgv.includes(flag));

/** Long enough for a busy machine. It only ends a call that hangs. */
const defaultTimeoutMs = 60_000;

export type TestClusterOptions = {
  /** Default: `test`. */
  readonly name?: string;
  /** The server of another cluster, which also stops it. */
  readonly sharedNats?: NatsServer;
  readonly nodes?: number;
  readonly shards?: number;
  /** Added to the cluster's configuration. */
  readonly settings?: Settings | ((nats: NatsServer) => Settings);
  /** Further arguments of single nodes, by id, at each of their starts. */
  readonly nodeArgs?: Readonly<Record<string, readonly string[]>>;
  /** All nodes, or those with these ids, run in this process. They can be stopped, killed and restarted. */
  readonly inProcess?: true | readonly string[];
  /** Environment variables for the kvd processes, in addition to those of this process. */
  readonly environment?: Readonly<Record<string, string>>;
  /** Flags of Node.js for the kvd processes, for those that `NODE_OPTIONS` does not allow. */
  readonly nodeFlags?: readonly string[];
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
  readonly name: string;
  readonly nodeIds: readonly string[];
  private readonly processes = new Map<string, NodeProcess>();
  /** The zones of the nodes that joined without a configuration file. */
  private readonly joinedZones = new Map<string, string>();
  private readonly clients: DirectClient[] = [];
  /** The kvd with which nodes are started from now on. Undefined means this build's. */
  kvd: string | undefined;

  private constructor(
    readonly nats: NatsServer,
    private readonly options: TestClusterOptions,
  ) {
    this.name = options.name ?? 'test';
    this.kvd = options.kvd;
    this.nodeIds = Array.from({ length: options.nodes ?? 3 }, (_, at) => `n${at + 1}`);
    writeFileSync(
      this.configPath,
      JSON.stringify({
        cluster: this.name,
        nats: { servers: [nats.url] },
        shards: options.shards ?? 8,
        replication: Math.min(3, this.nodeIds.length),
        nodes: this.nodeIds.map((id, at) => ({ id, zone: `z${at + 1}` })),
        buckets: [
          { name: 'default', id: 1 },
          { name: 'other', id: 2 },
        ],
        dataDirectory: 'data',
        ...(typeof options.settings === 'function' ? options.settings(nats) : options.settings),
      }),
    );
  }

  /** Resolves once the cluster has settled, or once `isReady` holds. Of another build's nodes it asks only for leaders. */
  static async start(
    options: TestClusterOptions = {},
    isReady = (options.kvd ?? process.env.RINGRAFT_KVD) === undefined ? undefined : allShardsLed,
  ): Promise<TestCluster> {
    const cluster = await TestCluster.create(options);
    for (const id of cluster.nodeIds) cluster.startNode(id);
    try {
      await (isReady === undefined ? cluster.untilSettled() : cluster.untilLed(isReady));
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
    return new TestCluster(options.sharedNats ?? (await startNatsServer(options.natsConfig)), options);
  }

  /** From now on the node with this id starts, and restarts, by joining. */
  markAsJoining(id: string, zone: string): void {
    this.joinedZones.set(id, zone);
  }

  dataDirectoryOf(id: string): string {
    return join(this.directory, 'data', id);
  }

  private originArgsOf(id: string): readonly string[] {
    const zone = this.joinedZones.get(id);
    if (zone === undefined) return ['--config', this.configPath];
    const { nats } = this;
    return ['--join', '--cluster', this.name, '--nats', nats.url, '--zone', zone, '--data', this.dataDirectoryOf(id)];
  }

  /** `output` is a file descriptor that receives the node's log instead of `logOf`. */
  startNode(id: string, extraArgs: readonly string[] = [], output?: number): NodeProcess {
    const ownArgs = this.options.nodeArgs?.[id] ?? [];
    return this.startProcess(id, ['--node', id, ...this.originArgsOf(id), ...ownArgs, ...extraArgs], output);
  }

  /** Starts a node that has no configuration file and is listed in none. */
  joinNode(id: string, extraArgs: readonly string[] = []): NodeProcess {
    const dataDirectory = join(this.directory, 'data', id);
    const joinArgs = ['--join', '--cluster', this.name, '--node', id];
    return this.startProcess(id, [...joinArgs, '--nats', this.nats.url, '--data', dataDirectory, ...extraArgs]);
  }

  private startProcess(id: string, args: readonly string[], output: number | 'pipe' = 'pipe'): NodeProcess {
    const env = { ...smallNodeEnv, ...process.env, ...this.options.environment };
    this.checkNoCrash();
    const { inProcess = [] } = this.options;
    const kvd = this.kvd ?? env.RINGRAFT_KVD;
    const node =
      kvd === undefined && (inProcess === true || inProcess.includes(id))
        ? new InProcessNode(args, env, this.processes.get(id)?.exited)
        : new TestProcess(
            process.execPath,
            [...inheritedFlags, ...(this.options.nodeFlags ?? []), kvd ?? kvdPath, ...args, '--log-format', 'json'],
            env,
            output,
          );
    this.processes.set(id, node);
    return node;
  }

  /** The id of the node's latest process, or undefined once that has exited. */
  pidOf(id: string): number | undefined {
    const node = this.processes.get(id);
    if (node?.isRunning) return node.child.pid;
    // The test has now seen the exit.
    void node?.exited;
    return undefined;
  }

  /** The node as it was last started. */
  nodeOf(id: string): NodeProcess {
    const node = this.processes.get(id);
    if (node === undefined) throw new Error(`no such node: ${id}`);
    return node;
  }

  logOf(id: string): string {
    return this.processes.get(id)?.log.join('') ?? '';
  }

  /** Sends the signal, waits for the process to exit, and returns its exit code. */
  async signal(id: string, signal: NodeJS.Signals): Promise<number | null> {
    this.checkNoCrash();
    return this.nodeOf(id).signal(signal);
  }

  private async connect(name: string, timeoutMs: number): Promise<DirectClient> {
    const bus = await connectNats({ servers: [this.nats.url], name }, ['client']);
    return connectClient(bus, { cluster: this.name, timeoutMs, ownsBus: true });
  }

  async client(timeoutMs = this.options.timeoutMs ?? defaultTimeoutMs): Promise<DirectClient> {
    const client = await this.connect('test', timeoutMs);
    this.clients.push(client);
    return client;
  }

  private crashReport(): Error | undefined {
    const [id] = [...this.processes].find(([, node]) => node.hasCrashed) ?? [];
    return id === undefined ? undefined : new Error(`${id} exited unexpectedly:\n${this.logOf(id).slice(-3000)}`);
  }

  private checkNoCrash(): void {
    const crash = this.crashReport();
    if (crash !== undefined) throw crash;
  }

  /** Fails at once if a node has crashed, and with the nodes' logs if the wait never ends. */
  private async until<T>(
    description: string,
    condition: () => T | Promise<T>,
  ): Promise<NonNullable<Exclude<T, false>>> {
    const result = await until(description, async () => this.crashReport() ?? (await condition())).catch(
      (error: Error) => {
        const logs = [...this.processes.keys()].map((id) => this.logOf(id)).join('');
        return new Error(`${error.message}\n${logs}`, { cause: error.cause });
      },
    );
    if (result instanceof Error) throw result;
    return result as NonNullable<Exclude<T, false>>;
  }

  /** Each probe has a new client, which knows nothing from before a restart. */
  private async probe<T>(check: (client: DirectClient) => Promise<T>): Promise<T> {
    const client = await this.connect('probe', 2000);
    return check(client).finally(() => client.close());
  }

  /** Waits until every running node serves and the cluster has settled (`settled.ts`). */
  async untilSettled(): Promise<void> {
    await this.until('the cluster has settled', () => {
      const ids = [...this.processes].filter(([, node]) => node.isRunning).map(([id]) => id);
      const isServing = ids.length > 0 && ids.every((id) => this.logOf(id).includes('"serving"'));
      return isServing && this.probe((client) => checkSettled(client, ids));
    });
  }

  /** Waits until a client sees a leader for every shard, or whatever else `isReady` asks for. */
  untilLed(isReady: (mapResponse: ClusterMapAnswer) => boolean = allShardsLed): Promise<ClusterMapAnswer> {
    return this.until('the cluster is up', async () => {
      const mapResponse = await this.probe((client) => client.map());
      return isReady(mapResponse) && mapResponse;
    });
  }

  untilLogged(id: string, text: string): Promise<true> {
    return until(`${id} logs "${text}"`, () => this.logOf(id).includes(text));
  }

  /** The arguments that point kvctl at this cluster. */
  get targetArgs(): readonly string[] {
    return ['--config', this.configPath, '--server', this.nats.url];
  }

  /** Runs kvctl in this process. */
  kvctl(args: readonly string[], options: KvctlOptions = {}): Promise<RunResult> {
    const env = { KVCTL_TIMEOUT: `${this.options.timeoutMs ?? defaultTimeoutMs}ms`, ...options.env };
    return kvctl([...this.targetArgs, ...args], { ...options, env });
  }

  /** Runs kvctl as a process of its own. */
  kvctlProcess(args: readonly string[], options: { readonly input?: string | Buffer } = {}): Promise<RunResult> {
    return runProgram(kvctlPath, [...this.targetArgs, ...args], { ...options, env: { NO_COLOR: '1' } });
  }

  /** Returns what kvctl prints. Throws if it fails. */
  async output(...args: string[]): Promise<string> {
    const { code, stdout, stderr } = await this.kvctl(args);
    if (code !== 0) throw new Error(`kvctl ${args.join(' ')}: exit code ${code}\n${stdout}${stderr}`);
    return stdout.toString();
  }

  /** Throws, after it has cleaned up, if a node has exited without the test's knowledge. */
  async stop(keepDirectory = false): Promise<void> {
    for (const client of this.clients) await client.close();
    await Promise.all([...this.processes.values()].map((node) => node.stop()));
    if (this.options.sharedNats === undefined) await this.nats.stop();
    if (!keepDirectory) rmSync(this.directory, { recursive: true, force: true });
    this.checkNoCrash();
  }
}

export const allShardsLed = ({ leaders }: ClusterMapAnswer): boolean => leaders.every((leader) => leader !== null);

type Test = { teardown(end: () => Promise<void>): unknown };

/** Starts a cluster that stops with the test. */
export async function readyCluster(t: Test, options: TestClusterOptions = {}): Promise<TestCluster> {
  const cluster = await TestCluster.start(options);
  t.teardown(() => cluster.stop());
  return cluster;
}
