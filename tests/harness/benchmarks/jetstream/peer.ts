/**
 * Runs NATS JetStream on this machine: a cluster of three nats-servers, and a file-backed KV bucket with three
 * replicas.
 */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { pause, systemClock } from '../../../../src/base/index.js';
import { freePorts } from '../../../../src/tools/local-cluster/index.js';
import type { BenchmarkPeer, PeerName, PeerStartOptions, PeerTarget } from '../peer.js';
import { type ServerProcess, ServerProcesses } from '../server-processes.js';
import { isAtLeastVersion, type ServerProgram } from '../server-programs.js';
import { type BenchmarkWorkload, kindsOf } from '../workload.js';
import { BrokerRequester } from './broker-requester.js';
import { bucketLeader, createBucket } from './bucket.js';
import { type ConnectBus, describeJetStreamClient, jetStreamUnsupportedReason, serverName } from './client.js';

const host = '127.0.0.1';
const serverCount = 3;
const readyTimeoutMs = 40_000;
/** Servers may not respond at all before they have elected a leader. */
const responseTimeoutMs = 2000;
const pollMs = 200;
/** The first version in which `sync_interval: always` also syncs each replica's log. */
const minSyncVersion = '2.10.23';

export class JetStreamPeer implements BenchmarkPeer {
  readonly name: PeerName;
  readonly title: string;
  readonly deployment: string;
  readonly client: string;
  private processes: ServerProcesses | undefined;

  constructor(
    private readonly connectBus: ConnectBus,
    private readonly syncsAlways: boolean,
    private readonly program: ServerProgram | undefined,
    private readonly usesNatsJs: boolean,
  ) {
    this.client = describeJetStreamClient(usesNatsJs);
    this.name = syncsAlways ? 'jetstream-sync' : 'jetstream';
    this.title = syncsAlways ? 'JetStream KV, sync always' : 'JetStream KV as shipped';
    this.deployment = syncsAlways
      ? 'three nats-servers, as shipped but for `sync_interval: always`; a write is acknowledged when a majority has synced it to disk'
      : 'three nats-servers as shipped; a write is acknowledged when a majority has it in its page cache, synced every 2 minutes';
  }

  unavailableReason(): string | undefined {
    if (this.program === undefined) return 'nats-server is not installed';
    if (!this.syncsAlways || isAtLeastVersion(this.program.version, minSyncVersion)) return undefined;
    return `nats-server ${this.version()} cannot sync each write on a majority (from ${minSyncVersion} on)`;
  }

  version(): string {
    return this.program?.version ?? 'unknown';
  }

  unsupportedReason(workload: BenchmarkWorkload): string | undefined {
    return jetStreamUnsupportedReason(workload);
  }

  caveatFor(workload: BenchmarkWorkload): string | undefined {
    const hasReads = kindsOf(workload).some((kind) => kind.startsWith('read') || kind === 'batch-get');
    if (!hasReads || workload.level === 'stale') return undefined;
    return this.syncsAlways
      ? 'the leader of the stream serves reads without confirming its leadership with a majority'
      : 'reads are direct gets, which may be stale';
  }

  async start({ directory }: PeerStartOptions): Promise<PeerTarget> {
    const processes = new ServerProcesses(join(directory, 'logs'));
    this.processes = processes;
    const ports = await freePorts(2 * serverCount);
    const serverIndexes = Array.from({ length: serverCount }, (_, index) => index);
    const routes = serverIndexes.map((index) => `"nats://${host}:${ports[serverCount + index]}"`).join(', ');
    const syncSetting = this.syncsAlways ? '  sync_interval: always\n' : '';
    for (const index of serverIndexes) {
      const path = join(directory, `${serverName(index)}.conf`);
      const configText = `server_name: "${serverName(index)}"
listen: "${host}:${ports[index]}"
jetstream {
  store_dir: "${join(directory, serverName(index))}"
${syncSetting}}
cluster {
  name: "compare"
  listen: "${host}:${ports[serverCount + index]}"
  routes: [${routes}]
}
`;
      writeFileSync(path, configText);
      processes.start(serverName(index), this.program?.path ?? 'nats-server', ['-c', path]);
    }
    const urls = serverIndexes.map((index) => `nats://${host}:${ports[index]}`);
    await this.waitUntilServing(processes, urls[0] as string);
    return { peer: this.name, servers: urls, usesNatsJs: this.usesNatsJs };
  }

  /** Waits until the bucket exists, with a leader and two replicas that have caught up. */
  private async waitUntilServing(processes: ServerProcesses, url: string): Promise<void> {
    const requester = new BrokerRequester(await this.connectBus(url), responseTimeoutMs);
    const deadlineMs = performance.now() + readyTimeoutMs;
    let isCreated = false;
    try {
      for (;;) {
        processes.assertRunning();
        try {
          if (!isCreated) await createBucket(requester);
          isCreated = true;
          await bucketLeader(requester);
          return;
        } catch (error) {
          if (performance.now() > deadlineMs) throw error;
        }
        await pause(systemClock, pollMs);
      }
    } finally {
      await requester.close();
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
