/** Starts, monitors and stops a cluster's processes by pid. */

import { mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { pause, RingraftError, systemClock } from '../../../src/base/index.js';
import {
  type LocalProcess,
  logTail,
  realSystem,
  startDetached,
  waitUntilStopped,
} from '../../../src/tools/local-cluster/index.js';
import { cpuSeconds, residentBytes, threadCpuSeconds } from '../../support/real-cluster/process-stats.js';
import { clusterBlocks, freePorts, serverName } from './shared/mesh-configs.js';

/** The data is discarded, so there is no need to wait for a slow shutdown. */
const stopTimeoutMs = 2000;
const readyTimeoutMs = 40_000;
const readyPollMs = 100;

export type ServerProcess = LocalProcess & { readonly name: string };

/** A server that has exited counts as 0. The session reports its exit. */
function unlessExited(read: () => number): number {
  try {
    return read();
  } catch {
    return 0;
  }
}

/** The user and system time of all threads since the processes started. */
export const totalCpuSeconds = (servers: readonly ServerProcess[]): number =>
  servers.reduce((sum, { pid }) => sum + unlessExited(() => cpuSeconds(pid)), 0);

const quietPollMs = 25;
/** Idle servers use less than this, and a compaction or a garbage collection more. */
const maxQuietCores = 0.4;

/** Waits until the servers have finished the work that a load left behind, or until the timeout. */
export async function waitUntilQuiet(servers: readonly ServerProcess[], timeoutMs: number): Promise<void> {
  const sample = () => ({
    // The process's own counter advances in steps of 10 ms, which is too coarse here.
    cpuMs: 1000 * servers.reduce((sum, { pid }) => sum + unlessExited(() => threadCpuSeconds(pid)), 0),
    atMs: systemClock.nowMs(),
  });
  let last = sample();
  const deadlineMs = last.atMs + timeoutMs;
  while (last.atMs < deadlineMs) {
    await pause(systemClock, quietPollMs);
    const next = sample();
    if (next.cpuMs - last.cpuMs < maxQuietCores * (next.atMs - last.atMs)) return;
    last = next;
  }
}

/** Resident memory in megabytes (10^6). */
export const residentMegabytes = ({ pid }: ServerProcess): number => unlessExited(() => residentBytes(pid)) / 1e6;

export const isRunning = (server: ServerProcess): boolean => realSystem.processes.isRunning(server);

/**
 * Matches the environment variables of the Go runtime and etcd. A stray `GOMAXPROCS=1` would limit a server to one
 * core. `ETCD_UNSUPPORTED_ARCH` is kept, because etcd 3.4 needs it to start on unsupported architectures.
 */
const isServerSetting = (name: string): boolean =>
  /^(GO[A-Z]+|ETCD_.*)$/.test(name) && name !== 'ETCD_UNSUPPORTED_ARCH';

export const environmentAsShipped = (env: NodeJS.ProcessEnv): NodeJS.ProcessEnv =>
  Object.fromEntries(Object.entries(env).filter(([name]) => !isServerSetting(name)));

/**
 * Servers that are just a program and its arguments. They run as shipped, without the settings that `kvctl up` applies.
 */
export class ServerProcesses {
  private readonly servers: ServerProcess[] = [];
  private isClosed = false;

  constructor(private readonly directory: string) {
    mkdirSync(directory, { recursive: true });
  }

  get all(): readonly ServerProcess[] {
    return this.servers;
  }

  start(name: string, program: string, args: readonly string[]): void {
    this.assertOpen();
    const child = startDetached(program, args, this.logPathOf(name), environmentAsShipped(process.env));
    this.servers.push({ name, ...child });
  }

  /** Starts nats-servers that form a mesh, and returns their URLs. `configOf` adds to the configuration of each. */
  async startNatsServers(program: string, count: number, configOf = (_name: string) => ''): Promise<readonly string[]> {
    const blocks = count === 1 ? [''] : await clusterBlocks(count);
    return (await freePorts(count)).map((port, index) => {
      const name = serverName(index);
      const path = join(this.directory, `${name}.conf`);
      writeFileSync(path, `server_name: "${name}"\nlisten: "127.0.0.1:${port}"\n${blocks[index]}${configOf(name)}\n`);
      this.start(name, program, ['-c', path]);
      return `nats://127.0.0.1:${port}`;
    });
  }

  /** Repeats `probe` until it resolves. Fails at once if the servers are stopped, or if one exits. */
  async waitUntilServing(probe: () => Promise<unknown>): Promise<void> {
    const deadlineMs = systemClock.nowMs() + readyTimeoutMs;
    for (;;) {
      this.assertRunning();
      try {
        return void (await probe());
      } catch (error) {
        if (systemClock.nowMs() > deadlineMs) throw error;
      }
      await pause(systemClock, readyPollMs);
    }
  }

  private assertRunning(): void {
    this.assertOpen();
    const deadServer = this.servers.find((server) => !isRunning(server));
    if (deadServer === undefined) return;
    throw new RingraftError(
      'UNREACHABLE',
      `${deadServer.name} has ended by itself:\n${logTail(this.logPathOf(deadServer.name))}`,
    );
  }

  /** Stops all servers. None can be started afterwards. */
  async stop(): Promise<void> {
    this.isClosed = true;
    for (const signal of ['SIGTERM', 'SIGKILL'] as const) {
      for (const server of this.servers) realSystem.processes.signal(server, signal);
      if (await waitUntilStopped(realSystem, this.servers, stopTimeoutMs)) break;
    }
    this.servers.length = 0;
  }

  private assertOpen(): void {
    if (this.isClosed) throw new RingraftError('CLOSED', 'the servers have been stopped');
  }

  private logPathOf(name: string): string {
    return join(this.directory, `${name}.log`);
  }
}

/** The part of a `BenchmarkPeer` that owns the `ServerProcesses` of its current cluster. */
export abstract class ProcessPeer {
  private processes: ServerProcesses | undefined;

  protected newProcesses(directory: string): ServerProcesses {
    this.processes = new ServerProcesses(directory);
    return this.processes;
  }

  servers(): readonly ServerProcess[] {
    return this.processes?.all ?? [];
  }

  async stop(): Promise<void> {
    await this.processes?.stop();
  }
}
