/** A real nats-server on a free loopback port, for tests. Stopped by process id. */
import { type ChildProcess, spawn } from 'node:child_process';
import { existsSync, mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { connect as connectSocket, createServer } from 'node:net';
import { tmpdir } from 'node:os';
import { delimiter, join } from 'node:path';
import { until } from './until.js';

export type NatsServer = {
  readonly url: string;
  readonly port: number;
  readonly pid: number;
  /** Stops the process; what clients see is a lost connection. */
  stop(): Promise<void>;
  /** Starts it again on the same port. */
  start(): Promise<void>;
  /** Replaces the configuration, also for the running server. */
  reload(config: string): void;
  /** Enters lame duck mode, as an operator does before an upgrade: the server asks its clients to go elsewhere. */
  askToLeave(): void;
};

/** Rejects if a `wanted` port is in use. */
export function freePort(wanted = 0): Promise<number> {
  return new Promise((resolve, reject) => {
    const server = createServer();
    server.on('error', reject);
    server.listen(wanted, '127.0.0.1', () => {
      const address = server.address();
      const port = typeof address === 'object' && address !== null ? address.port : 0;
      server.close(() => resolve(port));
    });
  });
}

export function findNatsBinary(): string {
  const places = [...(process.env.PATH ?? '').split(delimiter), '/usr/sbin', '/usr/local/bin'];
  const found =
    process.env.NATS_SERVER ?? places.map((place) => join(place, 'nats-server')).find((path) => existsSync(path));
  if (found === undefined) throw new Error('nats-server is not installed');
  return found;
}

const isListening = (port: number): Promise<boolean> =>
  new Promise((resolve) => {
    const socket = connectSocket(port, '127.0.0.1');
    socket.on('connect', () => resolve(true)).on('error', () => resolve(false));
    socket.on('connect', () => socket.destroy());
  });

/** `config` is text of a NATS configuration file: max_payload, authorization. */
export async function startNatsServer(firstConfig = ''): Promise<NatsServer> {
  let config = firstConfig;
  const directory = mkdtempSync(join(tmpdir(), 'ringraft-nats-'));
  const configPath = join(directory, 'nats.conf');
  writeFileSync(configPath, config);
  const port = await freePort();
  let child: ChildProcess | undefined;
  const start = async (): Promise<void> => {
    child = spawn(findNatsBinary(), ['-a', '127.0.0.1', '-p', String(port), '-c', configPath], { stdio: 'ignore' });
    await until(`nats-server listens on ${port}`, () => isListening(port));
  };
  const stop = async (): Promise<void> => {
    const running = child;
    child = undefined;
    if (running === undefined || running.exitCode !== null || running.signalCode !== null) return;
    const closed = new Promise((resolve) => running.on('close', resolve));
    running.kill('SIGKILL');
    await closed;
  };
  try {
    await start();
  } catch (error) {
    await stop();
    rmSync(directory, { recursive: true, force: true });
    throw error;
  }
  return {
    url: `nats://127.0.0.1:${port}`,
    port,
    get pid() {
      return child?.pid ?? 0;
    },
    async stop() {
      await stop();
      rmSync(directory, { recursive: true, force: true });
    },
    async start() {
      mkdirSync(directory, { recursive: true });
      writeFileSync(configPath, config);
      await start();
    },
    reload(next) {
      config = next;
      if (child === undefined) return;
      writeFileSync(configPath, config);
      child.kill('SIGHUP');
    },
    askToLeave() {
      child?.kill('SIGUSR2');
    },
  };
}
