/** A real nats-server for tests, on loopback ports that it chooses itself. */
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { findNatsServer } from '../../../src/tools/local-cluster/nats-server.js';
import { TestProcess } from '../test-process.js';
import { until } from '../until.js';

export type NatsServer = {
  readonly url: string;
  readonly port: number;
  /** `HOST:PORT` for leaf nodes. Reading it throws if the configuration has no such listener. */
  readonly leafAddress: string;
  readonly pid: number;
  /** Stops the process; what clients see is a lost connection. */
  stop(): Promise<void>;
  /** Starts it again on the same ports. */
  start(): Promise<void>;
  /** Replaces the configuration, also for the running server. */
  reload(config: string): void;
  /** Enters lame duck mode, as an operator does before an upgrade: the server asks its clients to go elsewhere. */
  enterLameDuckMode(): void;
};

/** In a `leafnodes` block, lets the server choose the port. */
export const leafListen = 'listen: "127.0.0.1:-1"';

export const findNatsBinary = (): string => findNatsServer(process.env);

/** Resolves with the log of a server that is ready, or rejects with that of one that has exited. */
async function untilReady(server: TestProcess): Promise<string> {
  const log = (): string => server.log.join('');
  await until('nats-server is ready', () => !server.isRunning || log().includes('Server is ready'));
  if (!server.isRunning) throw new Error(`nats-server did not start:\n${log()}`);
  return log();
}

/** `config` is text of a NATS configuration file: max_payload, authorization. */
export async function startNatsServer(initialConfig = ''): Promise<NatsServer> {
  const directory = mkdtempSync(join(tmpdir(), 'ringraft-nats-'));
  const configPath = join(directory, 'nats.conf');
  let config = initialConfig;
  let port = -1;
  let leafAddress: string | undefined;
  /** What `leafListen` stands for in the running server. A reload must not change it. */
  let listen = leafListen;
  let server: TestProcess | undefined;
  const writeConfig = (): void => writeFileSync(configPath, config.replace(leafListen, listen));
  const stop = async (): Promise<void> => {
    const runningServer = server;
    server = undefined;
    await runningServer?.stop();
    rmSync(directory, { recursive: true, force: true });
  };
  const start = async (): Promise<true> => {
    if (leafAddress !== undefined) listen = `listen: "${leafAddress}"`;
    mkdirSync(directory, { recursive: true });
    writeConfig();
    // Idle threads of the Go runtime would spin on every core.
    const env = { GOMAXPROCS: '1', ...process.env };
    server = new TestProcess(findNatsBinary(), ['-a', '127.0.0.1', '-p', String(port), '-c', configPath], env);
    try {
      const log = await untilReady(server);
      port = Number(/Listening for client connections on \S+:(\d+)/.exec(log)?.[1]);
      leafAddress = /Listening for leafnode connections on (\S+)/.exec(log)?.[1];
      return true;
    } catch (error) {
      await stop();
      throw error;
    }
  };
  await start();
  return {
    url: `nats://127.0.0.1:${port}`,
    port,
    get leafAddress() {
      if (leafAddress === undefined) throw new Error('this nats-server does not listen for leaf nodes');
      return leafAddress;
    },
    get pid() {
      return server?.child.pid ?? 0;
    },
    stop,
    async start() {
      // The kernel may have given the port to an outgoing connection in the meantime.
      await until(`nats-server listens on ${port} again`, start);
    },
    reload(newConfig) {
      config = newConfig;
      if (server === undefined) return;
      writeConfig();
      server.child.kill('SIGHUP');
    },
    enterLameDuckMode() {
      server?.child.kill('SIGUSR2');
    },
  };
}
