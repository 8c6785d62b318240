/** Runs three bare programs (`member.ts`) and their nats-servers on this machine. */
import { fileURLToPath } from 'node:url';
import { emptyBytes } from '../../../../src/base/index.js';
import type { BenchmarkPeer, PeerStartOptions, PeerTarget } from '../peer.js';
import { ProcessPeer } from '../server-processes.js';
import type { ServerProgram } from '../server-programs.js';
import { BrokerRequester, type ConnectBus } from '../shared/broker-requester.js';
import { type BenchmarkWorkload, kindsOf } from '../workload.js';
import { memberCount, memberSubject } from './messages.js';

/** A response is lost while the servers have not yet exchanged their subscriptions. */
const responseTimeoutMs = 1000;
const memberIndexes = Array.from({ length: memberCount }, (_, index) => index);
const memberPath = fileURLToPath(new URL('./member.js', import.meta.url));

export class BarePeer extends ProcessPeer implements BenchmarkPeer {
  readonly name = 'bare';
  readonly title = 'Bare programs';
  readonly deployment: string;
  readonly client = 'one NATS request for each operation or batch';

  constructor(
    private readonly connectBus: ConnectBus,
    private readonly brokers: number,
    private readonly program: ServerProgram | undefined,
  ) {
    super();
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
    const processes = this.newProcesses(directory);
    const urls = await processes.startNatsServers(this.program?.path ?? 'nats-server', this.brokers);
    for (const index of memberIndexes) {
      const url = urls[index % urls.length] as string;
      processes.start(`bare-${index}`, process.execPath, [memberPath, url, directory, String(index)]);
    }
    for (const url of urls) {
      await using requester = new BrokerRequester(await this.connectBus(url), responseTimeoutMs);
      await processes.waitUntilServing(() =>
        Promise.all(memberIndexes.map((index) => requester.request(memberSubject(index, 'ping'), emptyBytes))),
      );
    }
    return { peer: this.name, servers: urls };
  }
}
