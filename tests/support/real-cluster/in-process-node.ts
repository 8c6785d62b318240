/**
 * A real node, with RocksDB and a NATS connection, in the test's own process. It takes the arguments of kvd.
 *
 * SIGKILL is emulated. The node loses its connections and its files are copied, both in one turn of the event loop. It
 * then stops unheard, and the copy replaces whatever it has written since.
 */
import type { ChildProcess } from 'node:child_process';
import {
  buildLogger,
  exitCodeOf,
  exitCodes,
  loadNodeConfig,
  machineMemory,
  memoryPlan,
  parseDaemonFlags,
  planNodeProcesses,
} from '../../../src/kvd/daemon/index.js';
import { LogOutput } from '../../../src/kvd/daemon/log-output.js';
import { runNode } from '../../../src/kvd/run-node.js';
import { takeCrashImage } from './crash-image.js';

export class InProcessNode {
  readonly log: string[] = [];
  private readonly stopping = new AbortController();
  private readonly completion: Promise<number>;
  private readonly connections: { close(): Promise<void> }[] = [];
  private directory: string | undefined;
  private restoreImage: (() => void) | undefined;
  private isKilled = false;
  private hasFailed = false;
  private exitCode: number | undefined;
  private isExitExpected = false;

  /** The node starts once its `predecessor` has released the data directory. */
  constructor(args: readonly string[], env: NodeJS.ProcessEnv, predecessor?: Promise<unknown>) {
    this.completion = Promise.resolve(predecessor)
      .then(() => this.run(args, env))
      .catch((error: Error) => {
        this.log.push(`${error.stack}\n`);
        this.hasFailed = true;
        return exitCodeOf(error);
      })
      .then((code) => {
        this.restoreImage?.();
        this.exitCode = code;
        return code;
      });
  }

  private async run(args: readonly string[], env: NodeJS.ProcessEnv): Promise<number> {
    const flags = parseDaemonFlags(args, env);
    if (typeof flags === 'string') throw new Error(`--${flags} needs a process`);
    const config = loadNodeConfig(flags, env);
    const [nodeSpec, ...otherMembers] = await planNodeProcesses(flags, config);
    if (otherMembers.length > 0) throw new Error('--processes needs a process');
    const output = new LogOutput((line) => {
      if (!this.isKilled) this.log.push(line.toString());
      return line.length;
    });
    const logger = buildLogger({ level: config.log.level, format: 'json', node: nodeSpec.nodeId }, output);
    const memoryBudget = memoryPlan(config, nodeSpec.memoryBytes, machineMemory(config, env));
    const onConnection = (connection: (typeof this.connections)[number]): void => {
      this.connections.push(connection);
      if (this.isKilled) void connection.close();
    };
    // kvd would exit here, and send nothing more.
    const onFatal = (): void => {
      this.hasFailed = true;
      void this.disconnect();
    };
    this.directory = nodeSpec.directory;
    if (!this.isKilled)
      await runNode({
        flags,
        config,
        nodeSpec,
        memoryBudget,
        logger,
        onConnection,
        onFatal,
        stopping: this.stopping.signal,
      });
    return exitCodes.stopped;
  }

  private disconnect(): Promise<unknown> {
    return Promise.all(this.connections.map((connection) => connection.close()));
  }

  get child(): ChildProcess {
    throw new Error('this node has no process of its own: leave it out of `inProcess`');
  }

  /** The exit code that kvd would have. A test that asks for it expects the exit, which is then no crash. */
  get exited(): Promise<number> {
    this.isExitExpected = true;
    return this.completion;
  }

  get isRunning(): boolean {
    return this.exitCode === undefined && !this.isKilled;
  }

  get hasCrashed(): boolean {
    return this.hasFailed && !this.isExitExpected;
  }

  /** After SIGKILL the data directory is not yet that of the crash. A test that opens it awaits `exited` first. */
  async signal(signal: NodeJS.Signals): Promise<number | null> {
    if (signal !== 'SIGTERM' && signal !== 'SIGKILL')
      throw new Error(`${signal} needs a process: leave the node out of \`inProcess\``);
    const { exited } = this;
    if (signal === 'SIGKILL' && this.isRunning) {
      this.isKilled = true;
      if (this.directory !== undefined) this.restoreImage = takeCrashImage(this.directory);
      await this.disconnect();
    }
    this.stopping.abort();
    return this.isKilled ? null : exited;
  }

  async stop(): Promise<void> {
    this.stopping.abort();
    await this.completion;
  }
}
