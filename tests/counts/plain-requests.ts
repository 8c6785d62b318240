/**
 * Sends the workloads of plain requests, with the key in the subject. Subjects are prepared beforehand and no promise is
 * created, so that what is allocated is the nodes'.
 */
import { emptyBytes } from '../../src/base/index.js';
import type { Bus, BusMessage, PublishOptions } from '../../src/protocol/transport/index.js';
import { bucket, type CountedCluster, prefix } from './counted-cluster.js';
import { keys, type Runner, valueBytes, values, type Workload } from './workload.js';

const subjectsOf = (op: string): readonly string[] => keys.map((key) => `${prefix}.${op}.${bucket}.${key}`);

export class PlainRunner implements Runner {
  private readonly bus: Bus;
  private readonly subjects = { put: subjectsOf('put'), get: subjectsOf('get') };
  /** The reply subject of each request of a run. */
  private readonly replies: readonly PublishOptions[];
  private onResponse: (response: BusMessage) => void = () => {};

  constructor(readonly cluster: CountedCluster) {
    this.bus = cluster.network.connect('client');
    const inbox = this.bus.newInbox();
    this.replies = keys.map((_, at) => ({ replyTo: `${inbox}.${at}` }));
    this.bus.subscribe('client', `${inbox}.*`, (response) => this.onResponse(response));
  }

  async run({ op, operations, inFlight }: Workload): Promise<void> {
    if (op === 'scan') throw new RangeError('scans are counted for the direct client only');
    const subjects = this.subjects[op];
    let [begun, done] = [0, 0];
    const begin = (): void => {
      if (begun === operations) return;
      const body = op === 'put' ? (values[begun] as Buffer) : emptyBytes;
      this.bus.publish('client', subjects[begun] as string, body, this.replies[begun++]);
    };
    this.onResponse = ({ headers, payload }) => {
      const isRight = headers?.['Kv-Revision'] !== undefined && payload.length === (op === 'get' ? valueBytes : 0);
      if (!isRight) throw new Error(`a plain ${op} failed: ${JSON.stringify(headers)}`);
      done++;
      begin();
    };
    for (let slot = 0; slot < inFlight; slot++) begin();
    await this.cluster.loop.run(() => done === operations);
  }
}
