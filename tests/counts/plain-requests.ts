/**
 * Sends the workloads of plain requests, with the key in the subject. Subjects are prepared beforehand and no promise is
 * created, so that what is allocated is the nodes'.
 */
import { emptyBytes } from '../../src/base/index.js';
import type { Bus, BusMessage, PublishOptions } from '../../src/protocol/transport/index.js';
import { bucket, type CountedCluster, prefix } from './counted-cluster.js';
import { keys, valueBytes, values, type Workload, type WorkloadRunner } from './workload.js';

const subjectsOf = (op: string): readonly string[] => keys.map((key) => `${prefix}.${op}.${bucket}.${key}`);

export class PlainRunner implements WorkloadRunner {
  private readonly bus: Bus;
  private readonly subjects = { put: subjectsOf('put'), get: subjectsOf('get') };
  /** The reply subject of each request of a run. */
  private readonly replyOptions: readonly PublishOptions[];
  private onResponse: (response: BusMessage) => void = () => {};

  constructor(readonly cluster: CountedCluster) {
    this.bus = cluster.network.connect('client');
    const inbox = this.bus.newInbox();
    this.replyOptions = keys.map((_, at) => ({ replyTo: `${inbox}.${at}` }));
    this.bus.subscribe('client', `${inbox}.*`, (response) => this.onResponse(response));
  }

  async run({ op, operations, inFlight }: Workload): Promise<void> {
    if (op === 'scan') throw new RangeError('scans are counted for the direct client only');
    const subjects = this.subjects[op];
    let [startedCount, completedCount] = [0, 0];
    const sendNext = (): void => {
      if (startedCount === operations) return;
      const body = op === 'put' ? (values[startedCount] as Buffer) : emptyBytes;
      this.bus.publish('client', subjects[startedCount] as string, body, this.replyOptions[startedCount++]);
    };
    this.onResponse = ({ headers, payload }) => {
      const isExpected = headers?.['Kv-Revision'] !== undefined && payload.length === (op === 'get' ? valueBytes : 0);
      if (!isExpected) throw new Error(`a plain ${op} failed: ${JSON.stringify(headers)}`);
      completedCount++;
      sendNext();
    };
    for (let slot = 0; slot < inFlight; slot++) sendNext();
    await this.cluster.loop.run(() => completedCount === operations);
  }
}
