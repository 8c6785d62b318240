/** The clients that read and write a few hot keys of the default bucket. Their history must be linearizable. */
import { messageOf } from '../../../src/base/index.js';
import type { OperationRecord } from '../../../src/tools/linearizability/index.js';
import { Violation } from '../checkers/raft-checks.js';
import type { SimRunCounts } from '../run.js';
import type { Network } from '../world/network.js';
import type { SimNode } from '../world/sim-node.js';
import { SimProcess } from '../world/sim-process.js';
import { SimClientWorkload, type WorkloadOptions } from './client-workload.js';
import type { Workload } from './workload.js';

type ClientOptions = Omit<WorkloadOptions, 'cluster' | 'bucket'>;

const inProcessOptions: ClientOptions = {
  keys: 3,
  concurrency: 2,
  thinkMs: 60,
  timeoutMs: 1000,
  leaseShare: 0.3,
  quorumShare: 0.2,
  singleReplicaShare: 0.1,
  largeShare: 0.2,
};

export class HotKeyLoad implements Workload {
  private readonly remoteClients: SimClientWorkload[] = [];
  /** One for each node incarnation. */
  private readonly inProcessClients: SimClientWorkload[] = [];
  private isStopped = false;
  private lastStamp = 0;

  constructor(
    private readonly network: Network,
    private readonly bucket: string,
    private readonly hasInProcessClients = false,
  ) {}

  /** Issues the stamps that order events across all clients. */
  readonly nextStamp = (): number => this.lastStamp++;

  /** Adds a client in a process of its own. Its options are drawn after the clock of that process. */
  addClient(name: string, drawOptions: () => ClientOptions): void {
    const { network, bucket, remoteClients } = this;
    const process = new SimProcess(name, network.world, { rate: 1, wallOffsetMs: 0 });
    const bus = network.connect(name, process);
    const options = { cluster: 'sim', bucket, ...drawOptions() };
    const number = remoteClients.length + 1;
    remoteClients.push(new SimClientWorkload(number, network.world, process, bus, options, this.nextStamp));
  }

  private get clients(): readonly SimClientWorkload[] {
    return [...this.remoteClients, ...this.inProcessClients];
  }

  start(): void {
    for (const client of this.remoteClients) client.start();
  }

  startOn({ process, endpoint, host }: SimNode): void {
    if (!this.hasInProcessClients || this.isStopped) return;
    if (process === undefined || endpoint === undefined || host === undefined) return;
    const options = { cluster: 'sim', bucket: this.bucket, ...inProcessOptions, localChannel: host.localChannel };
    const number = 100 + this.inProcessClients.length;
    const client = new SimClientWorkload(number, this.network.world, process, endpoint, options, this.nextStamp);
    this.inProcessClients.push(client);
    client.start();
  }

  get isConnected(): boolean {
    return this.remoteClients.every(({ isConnected }) => isConnected);
  }

  stop(): void {
    this.isStopped = true;
    for (const client of this.clients) client.stop();
  }

  get isIdle(): boolean {
    return this.clients.every(({ isIdle }) => isIdle);
  }

  /** Makes every remote client read all its keys. The returned function says whether they have finished. */
  startFinalReads(): () => boolean {
    let pendingCount = this.remoteClients.length;
    for (const client of this.remoteClients) {
      client.readAll().then(
        () => pendingCount--,
        (error: unknown) =>
          this.network.world.fail(new Violation('liveness', `a client cannot read: ${messageOf(error)}`)),
      );
    }
    return () => pendingCount === 0;
  }

  get history(): readonly OperationRecord[] {
    return this.clients.flatMap(({ history }) => history);
  }

  get counts(): Pick<SimRunCounts, 'operations' | 'checked'> {
    const operations = { ok: 0, refused: 0, failed: 0, unknown: 0, proven: 0, aged: 0 };
    for (const { counts } of this.clients)
      for (const name of Object.keys(operations) as (keyof typeof operations)[]) operations[name] += counts[name];
    return { operations, checked: this.history.length };
  }
}
