/** Runs three bare programs (`member.ts`) and one nats-server on this machine. */
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { emptyBytes, pause, systemClock } from '../../../base/index.js';
import { freePorts } from '../../../tools/local-cluster/index.js';
import { BrokerRequests } from '../jetstream/broker-request.js';
import type { ConnectBus } from '../jetstream/client.js';
import type { Peer, StartRequest, Target } from '../peer.js';
import { type ServerProcess, ServerProcesses } from '../server-processes.js';
import type { ServerProgram } from '../server-programs.js';
import { kindsOf, type Workload } from '../workload.js';
import { memberCount, subjectOf } from './messages.js';

const host = '127.0.0.1';
const readyTimeoutMs = 30_000;
const pollMs = 100;
const memberPath = fileURLToPath(new URL('./member.js', import.meta.url));

export class BarePeer implements Peer {
  readonly name = 'bare';
  readonly title = 'Bare programs';
  readonly deployment =
    'three Node processes and one nats-server; they pass messages on and sync them, and only the keys of batches go into RocksDB';
  readonly client = 'a NATS message for each put or batch';
  private processes: ServerProcesses | undefined;

  constructor(
    private readonly connectBus: ConnectBus,
    private readonly program: ServerProgram | undefined,
  ) {}

  missing(): string | undefined {
    return this.program === undefined ? 'nats-server is not installed' : undefined;
  }

  version(): string {
    return `nats-server ${this.program?.version}`;
  }

  lacks(workload: Workload): string | undefined {
    return kindsOf(workload).every((kind) => kind === 'update' || kind === 'batch-put') ? undefined : 'only take puts';
  }

  remark(): undefined {}

  async start({ directory }: StartRequest): Promise<Target> {
    const processes = new ServerProcesses(join(directory, 'logs'));
    this.processes = processes;
    const [port] = await freePorts(1);
    const url = `nats://${host}:${port}`;
    processes.start('nats', this.program?.path ?? 'nats-server', ['-a', host, '-p', String(port)]);
    const members = Array.from({ length: memberCount }, (_, at) => at);
    for (const at of members) processes.start(`bare-${at}`, process.execPath, [memberPath, url, directory, String(at)]);
    const requests = new BrokerRequests(await this.connectBus(url));
    const deadlineMs = performance.now() + readyTimeoutMs;
    try {
      for (;;) {
        processes.check();
        try {
          await Promise.all(members.map((at) => requests.request(subjectOf('ready', at, 'value'), emptyBytes)));
          return { peer: this.name, servers: [url] };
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
