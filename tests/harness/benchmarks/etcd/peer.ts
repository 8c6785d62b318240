/** Runs etcd on this machine: three members on loopback, as shipped. */
import { join } from 'node:path';
import { pause, systemClock } from '../../../../src/base/index.js';
import { freePorts } from '../../../../src/tools/local-cluster/index.js';
import type { BenchmarkPeer, PeerStartOptions, PeerTarget } from '../peer.js';
import { type ServerProcess, ServerProcesses } from '../server-processes.js';
import type { ServerProgram } from '../server-programs.js';
import { type BenchmarkWorkload, kindsOf } from '../workload.js';
import { connectEtcd } from './client.js';

const memberCount = 3;
const host = '127.0.0.1';
const pollMs = 100;
/** etcd would reach its default quota of 2 GB within minutes, because it keeps every version until it is compacted. */
const quotaBytes = 16 * 2 ** 30;

export class EtcdPeer implements BenchmarkPeer {
  readonly name = 'etcd';
  readonly title = 'etcd';
  readonly deployment =
    'three members with default settings but a larger quota; a write is acknowledged when a majority has synced it to disk';
  readonly client = 'its gRPC protocol over a connection to each member, HTTP/2 frames written by hand';
  private processes: ServerProcesses | undefined;

  constructor(private readonly program: ServerProgram | undefined) {}

  unavailableReason(): string | undefined {
    return this.program === undefined ? 'etcd is not installed (--install installs it)' : undefined;
  }

  version(): string {
    return this.program?.version ?? 'unknown';
  }

  unsupportedReason(): undefined {}

  caveatFor(workload: BenchmarkWorkload): string | undefined {
    const isBatch = kindsOf(workload).some((kind) => kind.startsWith('batch'));
    return isBatch ? 'a batch is one atomic transaction' : undefined;
  }

  async start({ directory }: PeerStartOptions): Promise<PeerTarget> {
    const processes = new ServerProcesses(join(directory, 'logs'));
    this.processes = processes;
    const ports = await freePorts(2 * memberCount);
    const urlOf = (index: number): string => `http://${host}:${ports[index]}`;
    const nameOf = (index: number): string => `etcd-${index + 1}`;
    const memberIndexes = Array.from({ length: memberCount }, (_, index) => index);
    const initialCluster = memberIndexes.map((index) => `${nameOf(index)}=${urlOf(memberCount + index)}`).join(',');
    for (const index of memberIndexes) {
      const settings = {
        name: nameOf(index),
        'data-dir': join(directory, nameOf(index)),
        'listen-client-urls': urlOf(index),
        'advertise-client-urls': urlOf(index),
        'listen-peer-urls': urlOf(memberCount + index),
        'initial-advertise-peer-urls': urlOf(memberCount + index),
        'initial-cluster': initialCluster,
        'initial-cluster-state': 'new',
        'quota-backend-bytes': String(quotaBytes),
      };
      const args = Object.entries(settings).map(([name, value]) => `--${name}=${value}`);
      processes.start(nameOf(index), this.program?.path ?? 'etcd', args);
    }
    const servers = memberIndexes.map((index) => `${host}:${ports[index]}`);
    await this.waitUntilServing(processes, servers);
    return { peer: this.name, servers };
  }

  /** Waits until every member accepts a connection and a linearizable read succeeds. */
  private async waitUntilServing(processes: ServerProcesses, servers: readonly string[]): Promise<void> {
    const deadlineMs = performance.now() + 30_000;
    for (;;) {
      processes.assertRunning();
      try {
        const client = await connectEtcd(servers);
        try {
          await client.useRoute('leader');
          await client.get('ready', 'linearizable');
          return;
        } finally {
          await client.close();
        }
      } catch (error) {
        if (performance.now() > deadlineMs) throw error;
      }
      await pause(systemClock, pollMs);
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
