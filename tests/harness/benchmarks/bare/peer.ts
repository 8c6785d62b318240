/** Runs three bare programs (`member.ts`) and their nats-servers on this machine. */
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { emptyBytes, pause, systemClock } from '../../../../src/base/index.js';
import { freePorts } from '../../../../src/tools/local-cluster/index.js';
import { BrokerRequester } from '../jetstream/broker-requester.js';
import type { ConnectBus } from '../jetstream/client.js';
import type { BenchmarkPeer, PeerStartOptions, PeerTarget } from '../peer.js';
import { type ServerProcess, ServerProcesses } from '../server-processes.js';
import type { ServerProgram } from '../server-programs.js';
import { type BenchmarkWorkload, kindsOf } from '../workload.js';
import { memberCount, memberSubject } from './messages.js';

const host = '127.0.0.1';
const readyTimeoutMs = 30_000;
const pollMs = 100;
/** A response is lost while the servers have not yet exchanged their subscriptions. */
const responseTimeoutMs = 1000;
const memberIndexes = Array.from({ length: memberCount }, (_, index) => index);
const memberPath = fileURLToPath(new URL('./member.js', import.meta.url));

export class BarePeer implements BenchmarkPeer {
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
    this.deployment = `no store: three Node processes and ${servers}; a put is passed on and synced by two, and a get waits for a round trip to one other`;
  }

  unavailableReason(): string | undefined {
    return this.program === undefined ? 'nats-server is not installed' : undefined;
  }

  version(): string {
    return `nats-server ${this.program?.version}`;
  }

  unsupportedReason(workload: BenchmarkWorkload): string | undefined {
    const isSupported = kindsOf(workload).every((kind) => kind === 'update' || kind === 'batch-put' || kind === 'read');
    return isSupported ? undefined : 'only take puts and single gets';
  }

  caveatFor(): undefined {}

  async start({ directory }: PeerStartOptions): Promise<PeerTarget> {
    const processes = new ServerProcesses(join(directory, 'logs'));
    this.processes = processes;
    const urls = await this.startServers(processes);
    for (const index of memberIndexes) {
      const url = urls[index % urls.length] as string;
      processes.start(`bare-${index}`, process.execPath, [memberPath, url, directory, String(index)]);
    }
    for (const url of urls) await this.waitUntilAllRespond(processes, url);
    return { peer: this.name, servers: urls };
  }

  /** Returns the URLs for clients. */
  private async startServers(processes: ServerProcesses): Promise<readonly string[]> {
    const ports = await freePorts(2 * this.brokers);
    const routes = ports.slice(this.brokers).map((port) => `nats://${host}:${port}`);
    return ports.slice(0, this.brokers).map((port, index) => {
      const clusterArgs = [
        '--cluster_name',
        'bare',
        '--cluster',
        routes[index] as string,
        '--routes',
        routes.join(','),
      ];
      const args = ['-a', host, '-p', String(port), ...(this.brokers === 1 ? [] : clusterArgs)];
      processes.start(`nats-${index + 1}`, this.program?.path ?? 'nats-server', args);
      return `nats://${host}:${port}`;
    });
  }

  private async waitUntilAllRespond(processes: ServerProcesses, url: string): Promise<void> {
    const requests = new BrokerRequester(await this.connectBus(url), responseTimeoutMs);
    const deadlineMs = performance.now() + readyTimeoutMs;
    try {
      for (;;) {
        processes.assertRunning();
        try {
          await Promise.all(memberIndexes.map((index) => requests.request(memberSubject(index, 'ping'), emptyBytes)));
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
