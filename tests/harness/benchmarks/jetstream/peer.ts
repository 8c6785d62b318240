/**
 * Runs NATS JetStream on this machine: a cluster of three nats-servers, and a file-backed KV bucket with three
 * replicas.
 */
import { join } from 'node:path';
import type { BenchmarkPeer, PeerName, PeerStartOptions, PeerTarget } from '../peer.js';
import { ProcessPeer } from '../server-processes.js';
import { isAtLeastVersion, type ServerProgram } from '../server-programs.js';
import { BrokerRequester, type ConnectBus } from '../shared/broker-requester.js';
import { type BenchmarkWorkload, kindsOf } from '../workload.js';
import { bucketLeader, createBucket } from './bucket.js';
import { describeJetStreamClient, jetStreamUnsupportedReason } from './client.js';

const serverCount = 3;
/** Servers may not respond at all before they have elected a leader. */
const responseTimeoutMs = 2000;
/** The first version in which `sync_interval: always` also syncs each replica's log. */
const minSyncVersion = '2.10.23';

export class JetStreamPeer extends ProcessPeer implements BenchmarkPeer {
  readonly name: PeerName;
  readonly title: string;
  readonly deployment: string;
  readonly client: string;

  constructor(
    private readonly connectBus: ConnectBus,
    private readonly syncsAlways: boolean,
    private readonly program: ServerProgram | undefined,
    private readonly usesNatsJs: boolean,
  ) {
    super();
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

  /** The cluster serves once the bucket exists, with a leader and two replicas that have caught up. */
  async start({ directory }: PeerStartOptions): Promise<PeerTarget> {
    const processes = this.newProcesses(directory);
    const syncSetting = this.syncsAlways ? ', sync_interval: always' : '';
    const configOf = (name: string): string => `jetstream { store_dir: "${join(directory, name)}"${syncSetting} }`;
    const urls = await processes.startNatsServers(this.program?.path ?? 'nats-server', serverCount, configOf);
    await using requester = new BrokerRequester(await this.connectBus(urls[0] as string), responseTimeoutMs);
    await processes.waitUntilServing(() => createBucket(requester));
    await processes.waitUntilServing(() => bucketLeader(requester));
    return { peer: this.name, servers: urls, usesNatsJs: this.usesNatsJs };
  }
}
