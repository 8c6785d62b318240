/** A local cluster with TLS and a login for each application, as `kvctl init --secure` writes it and `kvctl up --secure` runs it. */
import { mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { connect, type NatsConnection, nkeyAuthenticator } from 'nats';
import { loadClientConfig } from '../../../src/protocol/config/index.js';
import { kvctlPath, runProgram } from '../cluster.js';
import { freePort } from '../free-port.js';
import { kvctl, type RunResult } from '../kvctl.js';

/** `kvctl init` puts the leafnode port 3200 above the client port. */
export async function freePortWithLeaf(): Promise<number> {
  const port = await freePort();
  return freePort(port + 3200).then(() => port, freePortWithLeaf);
}

export class SecureCluster {
  readonly root = mkdtempSync(join(tmpdir(), 'ringraft secure '));
  readonly keysDirectory = join(this.root, 'keys and all');
  readonly stateDirectory = join(this.root, 'state');
  private readonly connections: NatsConnection[] = [];

  private constructor(readonly port: number) {}

  /** `initArguments` name the applications, such as `--app shop:orders`. */
  static async start(initArguments: readonly string[], upArguments: readonly string[] = []): Promise<SecureCluster> {
    const cluster = new SecureCluster(await freePortWithLeaf());
    // As a process, since `init` takes the cluster's name from a configuration in the working directory.
    const init = ['init', '--secure', cluster.keysDirectory, '--port', String(cluster.port), ...initArguments];
    const { code, stderr } = await runProgram(kvctlPath, init, { cwd: cluster.root });
    if (code !== 0) throw new Error(`kvctl init: exit code ${code}\n${stderr}`);
    await cluster.output('up', '--secure', cluster.keysDirectory, ...upArguments);
    return cluster;
  }

  /** `admin`, `app-NAME`, or `cluster` for the nodes' own login. */
  configOf(user: string): string {
    return join(this.keysDirectory, `${user}.config.json`);
  }

  kvctl(...args: readonly string[]): Promise<RunResult> {
    return kvctl(['--state-dir', this.stateDirectory, ...args]);
  }

  /** Returns what kvctl prints. Throws if it fails. */
  async output(...args: readonly string[]): Promise<string> {
    const { code, stdout, stderr } = await this.kvctl(...args);
    if (code !== 0) throw new Error(`kvctl ${args.join(' ')}: exit code ${code}\n${stderr}`);
    return stdout.toString();
  }

  /** A plain NATS connection with the user's login. */
  async connectAs(user: string, attemptsLeft = 10): Promise<NatsConnection> {
    const { nats } = loadClientConfig(this.configOf(user));
    try {
      const connection = await connect({
        servers: [...nats.servers],
        tls: { caFile: nats.tls?.caFile ?? '' },
        authenticator: nkeyAuthenticator(Buffer.from(readFileSync(nats.nkeySeedFile ?? '', 'utf8').trim())),
        inboxPrefix: nats.inboxPrefix ?? '',
        reconnect: false,
      });
      this.connections.push(connection);
      return connection;
    } catch (error) {
      // nats-server closes a connection whose login takes too long, as it can on a busy machine.
      if (attemptsLeft === 1 || !/EPIPE|ECONNRESET|timeout/i.test(String(error))) throw error;
      return this.connectAs(user, attemptsLeft - 1);
    }
  }

  /**
   * Returns the output of `kvctl down`. The directory is kept if that fails, because it records which processes still
   * run.
   */
  async stop(): Promise<string> {
    await Promise.all(this.connections.map((connection) => connection.close()));
    const { code, stderr } = await this.kvctl('down');
    if (code !== 0) throw new Error(`kvctl down: exit code ${code}\n${stderr}`);
    rmSync(this.root, { recursive: true });
    return stderr;
  }
}
