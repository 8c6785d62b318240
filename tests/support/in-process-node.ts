/** A real node, with RocksDB and a NATS connection, in the test's own process. It takes the arguments of kvd. */
import type { ChildProcess } from 'node:child_process';
import {
  buildLogger,
  configFrom,
  exitCodeOf,
  exitCodes,
  machineMemory,
  membersOf,
  memoryPlan,
  parseDaemonFlags,
} from '../../src/node/daemon/index.js';
import { LogOutput } from '../../src/node/daemon/log-output.js';
import { runNode } from '../../src/node/run-node.js';

export class InProcessNode {
  readonly log: string[] = [];
  private readonly stopping = new AbortController();
  private readonly ended: Promise<number>;
  private exitCode: number | undefined;
  private isExitExpected = false;

  constructor(args: readonly string[], env: NodeJS.ProcessEnv) {
    this.ended = this.run(args, env)
      .catch((error: Error) => {
        this.log.push(`${error.stack}\n`);
        return exitCodeOf(error);
      })
      .then((code) => {
        this.exitCode = code;
        return code;
      });
  }

  private async run(args: readonly string[], env: NodeJS.ProcessEnv): Promise<number> {
    const flags = parseDaemonFlags(args, env);
    if (typeof flags === 'string') throw new Error(`--${flags} needs a process`);
    const config = configFrom(flags, env);
    const [member, ...others] = await membersOf(flags, config);
    if (others.length > 0) throw new Error('--processes needs a process');
    const output = new LogOutput((line) => {
      this.log.push(line.toString());
      return line.length;
    });
    const logger = buildLogger({ level: config.log.level, format: 'json', node: member.nodeId }, output);
    const memory = memoryPlan(config, member.memoryBytes, machineMemory(config, env));
    await runNode({ flags, config, member, memory, logger, stopping: this.stopping.signal });
    return exitCodes.stopped;
  }

  get child(): ChildProcess {
    throw new Error('this node has no process of its own: leave it out of `inProcess`');
  }

  /** The exit code that kvd would have. A test that asks for it expects the exit, which is then no crash. */
  get exited(): Promise<number> {
    this.isExitExpected = true;
    return this.ended;
  }

  get isRunning(): boolean {
    return this.exitCode === undefined;
  }

  get hasCrashed(): boolean {
    return !this.isRunning && !this.isExitExpected && this.exitCode !== exitCodes.stopped;
  }

  async signal(signal: NodeJS.Signals): Promise<number> {
    if (signal !== 'SIGTERM') throw new Error(`${signal} needs a process: leave the node out of \`inProcess\``);
    this.stopping.abort();
    return this.exited;
  }

  async stop(): Promise<void> {
    this.stopping.abort();
    await this.ended;
  }
}
