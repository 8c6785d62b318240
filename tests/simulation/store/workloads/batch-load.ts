/**
 * An application that starts many calls in one turn, so that its client sends them as streamed batches. Each call is
 * checked as it would be alone. `overlap-load.ts` checks the order of calls.
 */
import { decodePublicRequest, streamedHeader } from '../../../../src/protocol/wire/index.js';
import { CheckedCall } from '../checkers/reads.js';
import { type ClientProgram, ignoreClientError } from '../program.js';
import type { StoreRun } from '../run.js';
import { ReadLoad } from './read-load.js';
import type { WriteLoad } from './write-load.js';

/** The client sends the first few calls alone, and tries batching on a bucket after 16 more. */
const callsPerTurn = 28;
/** A recovery can keep the workloads running for long after the faults. */
const maxTurns = 10;

export class BatchLoad {
  private readonly reads: ReadLoad;
  private turnCount = 0;

  constructor(
    private readonly run: StoreRun,
    private readonly program: ClientProgram,
    private readonly writes: WriteLoad,
  ) {
    this.reads = new ReadLoad(run, program);
    const { bus } = program;
    const publish = bus.publish.bind(bus);
    // The feature counts only if calls really share a message.
    bus.publish = (lane, subject, payload, options) => {
      const ops =
        options?.headers?.[streamedHeader] &&
        subject.includes('.batch.') &&
        (decodePublicRequest('KvBatchRequest', payload) as { ops?: unknown[] }).ops;
      if (ops && ops.length > 1) run.effects.record('batching', subject.split('.').at(-1) as string);
      publish(lane, subject, payload, options);
    };
  }

  async step(bucket: string): Promise<void> {
    if (++this.turnCount > maxTurns) return;
    const { site, name } = this.program;
    const startCall = (): Promise<void> =>
      this.program.pick([true, false])
        ? this.reads.get(new CheckedCall(site, bucket, name))
        : this.writes.step(this.program, bucket);
    const startTransaction = () => this.writes.transactOnColdKeys(this.program, new CheckedCall(site, bucket, name));
    const hasTransactions = this.run.has('transaction') && this.turnCount % 2 === 0;
    const starts = [
      ...Array(callsPerTurn).fill(startCall),
      ...Array(hasTransactions ? callsPerTurn : 0).fill(startTransaction),
    ];
    await Promise.all(starts.map((start) => start().catch(ignoreClientError)));
  }
}
