/**
 * Runs NATS JetStream on this machine: a cluster of three nats-servers, and a file-backed KV bucket with three
 * replicas.
 */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { pause, systemClock } from '../../../../src/base/index.js';
import { freePorts } from '../../../../src/tools/local-cluster/index.js';
import type { Peer, PeerName, StartRequest, Target } from '../peer.js';
import { type ServerProcess, ServerProcesses } from '../server-processes.js';
import { isSince, type ServerProgram } from '../server-programs.js';
import { kindsOf, type Workload } from '../workload.js';
import { BrokerRequests } from './broker-request.js';
import { bucketLeader, createBucket } from './bucket.js';
import { type ConnectBus, jetStreamClientWords, lackOfJetStream, serverName } from './client.js';

const host = '127.0.0.1';
const servers = 3;
const readyTimeoutMs = 40_000;
/** Servers may not respond at all before they have elected a leader. */
const answerTimeoutMs = 2000;
const pollMs = 200;
/** The first version in which `sync_interval: always` also syncs each replica's log. */
const syncSince = '2.10.23';

export class JetStreamPeer implements Peer {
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
    this.client = jetStreamClientWords(usesNatsJs);
    this.name = syncsAlways ? 'jetstream-sync' : 'jetstream';
    this.title = syncsAlways ? 'JetStream KV, sync always' : 'JetStream KV as shipped';
    this.deployment = syncsAlways
      ? 'three nats-servers, as shipped but for `sync_interval: always`; a write is acknowledged when a majority has synced it to disk'
      : 'three nats-servers as shipped; a write is acknowledged when a majority has it in its page cache, synced every 2 minutes';
  }

  missing(): string | undefined {
    if (this.program === undefined) return 'nats-server is not installed';
    if (!this.syncsAlways || isSince(this.program.version, syncSince)) return undefined;
    return `nats-server ${this.version()} cannot sync each write on a majority (from ${syncSince} on)`;
  }

  version(): string {
    return this.program?.version ?? 'unknown';
  }

  lacks(workload: Workload): string | undefined {
    return lackOfJetStream(workload);
  }

  remark(workload: Workload): string | undefined {
    const reads = kindsOf(workload).some((kind) => kind.startsWith('read') || kind === 'batch-get');
    if (!reads || workload.level === 'stale') return undefined;
    return this.syncsAlways
      ? 'the leader of the stream serves reads without confirming its leadership with a majority'
      : 'reads are direct gets, which may be stale';
  }

  async start({ directory }: StartRequest): Promise<Target> {
    const processes = new ServerProcesses(join(directory, 'logs'));
    this.processes = processes;
    const ports = await freePorts(2 * servers);
    const all = Array.from({ length: servers }, (_, at) => at);
    const routes = all.map((at) => `"nats://${host}:${ports[servers + at]}"`).join(', ');
    const sync = this.syncsAlways ? '  sync_interval: always\n' : '';
    for (const at of all) {
      const path = join(directory, `${serverName(at)}.conf`);
      const text = `server_name: "${serverName(at)}"
listen: "${host}:${ports[at]}"
jetstream {
  store_dir: "${join(directory, serverName(at))}"
${sync}}
cluster {
  name: "compare"
  listen: "${host}:${ports[servers + at]}"
  routes: [${routes}]
}
`;
      writeFileSync(path, text);
      processes.start(serverName(at), this.program?.path ?? 'nats-server', ['-c', path]);
    }
    const urls = all.map((at) => `nats://${host}:${ports[at]}`);
    await this.untilServing(processes, urls[0] as string);
    return { peer: this.name, servers: urls, usesNatsJs: this.usesNatsJs };
  }

  /** Waits until the bucket exists, with a leader and two replicas that have caught up. */
  private async untilServing(processes: ServerProcesses, url: string): Promise<void> {
    const requests = new BrokerRequests(await this.connectBus(url), answerTimeoutMs);
    const deadlineMs = performance.now() + readyTimeoutMs;
    let isCreated = false;
    try {
      for (;;) {
        processes.check();
        try {
          if (!isCreated) await createBucket(requests);
          isCreated = true;
          await bucketLeader(requests);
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
