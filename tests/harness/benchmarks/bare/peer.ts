/** Runs three bare programs (`member.ts`) and their nats-servers on this machine. */
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { emptyBytes, pause, systemClock } from '../../../../src/base/index.js';
import { freePorts } from '../../../../src/tools/local-cluster/index.js';
import { BrokerRequests } from '../jetstream/broker-request.js';
import type { ConnectBus } from '../jetstream/client.js';
import type { Peer, StartRequest, Target } from '../peer.js';
import { type ServerProcess, ServerProcesses } from '../server-processes.js';
import type { ServerProgram } from '../server-programs.js';
import { kindsOf, type Workload } from '../workload.js';
import { memberCount, memberSubject } from './messages.js';

const host = '127.0.0.1';
const readyTimeoutMs = 30_000;
const pollMs = 100;
/** A response is lost while the servers have not yet exchanged their subscriptions. */
const answerTimeoutMs = 1000;
const members = Array.from({ length: memberCount }, (_, at) => at);
const memberPath = fileURLToPath(new URL('./member.js', import.meta.url));

export class BarePeer implements Peer {
  readonly name = 'bare';
  readonly title = 'Bare programs';
  readonly deployment: string;
  readonly client = 'one NATS request for each operation or batch';
  private processes: ServerProcesses | undefined;

  constructor(
    private readonly connectBus: ConnectBus,
    private readonly brokers: number,
    private readonly program: ServerProgram | undefined,
  ) {
    const servers = brokers === 1 ? 'one nats-server' : `a cluster of ${brokers} nats-servers`;
    this.deployment = `no store: three Node processes and ${servers}; a put is passed on and synced by two, and a get is answered at once`;
  }

  missing(): string | undefined {
    return this.program === undefined ? 'nats-server is not installed' : undefined;
  }

  version(): string {
    return `nats-server ${this.program?.version}`;
  }

  lacks(workload: Workload): string | undefined {
    const isServed = kindsOf(workload).every((kind) => kind === 'update' || kind === 'batch-put' || kind === 'read');
    return isServed ? undefined : 'only take puts and single gets';
  }

  remark(): undefined {}

  async start({ directory }: StartRequest): Promise<Target> {
    const processes = new ServerProcesses(join(directory, 'logs'));
    this.processes = processes;
    const urls = await this.startServers(processes);
    for (const at of members) {
      const url = urls[at % urls.length] as string;
      processes.start(`bare-${at}`, process.execPath, [memberPath, url, directory, String(at)]);
    }
    for (const url of urls) await this.untilAllRespond(processes, url);
    return { peer: this.name, servers: urls };
  }

  /** Returns the URLs for clients. */
  private async startServers(processes: ServerProcesses): Promise<readonly string[]> {
    const ports = await freePorts(2 * this.brokers);
    const routes = ports.slice(this.brokers).map((port) => `nats://${host}:${port}`);
    return ports.slice(0, this.brokers).map((port, at) => {
      const cluster = ['--cluster_name', 'bare', '--cluster', routes[at] as string, '--routes', routes.join(',')];
      const args = ['-a', host, '-p', String(port), ...(this.brokers === 1 ? [] : cluster)];
      processes.start(`nats-${at + 1}`, this.program?.path ?? 'nats-server', args);
      return `nats://${host}:${port}`;
    });
  }

  private async untilAllRespond(processes: ServerProcesses, url: string): Promise<void> {
    const requests = new BrokerRequests(await this.connectBus(url), answerTimeoutMs);
    const deadlineMs = performance.now() + readyTimeoutMs;
    try {
      for (;;) {
        processes.check();
        try {
          await Promise.all(members.map((at) => requests.request(memberSubject(at, 'ready'), emptyBytes)));
          return;
        } catch (error) {
          if (performance.now() > deadlineMs) throw error;
        }
        await pause(systemClock, pollMs);
      }
    } finally {
      await requests.close();
    }
  }

  servers(): readonly ServerProcess[] {
    return this.processes?.all ?? [];
  }

  async stop(): Promise<void> {
    await this.processes?.stop();
    this.processes = undefined;
  }
}
