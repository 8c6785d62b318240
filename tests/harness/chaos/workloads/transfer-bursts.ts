/**
 * The second part of the workload `transfer`: bursts of independent transactions from each client, also over several
 * buckets and without request ids. They are judged by their final state, and are not in the history.
 */
import { messageOf } from '../../../../src/base/index.js';
import {
  type Caller,
  type CheckedWorkload,
  RoundPacer,
  type WorkloadContext,
  type WorkloadReport,
} from '../../../../src/tools/checker/index.js';
import { TransferBursts, transfersPerCycle } from '../../../support/transfer-bursts.js';

const burstSize = 8;
/** Per client. */
const burstsPerSecond = 1;

export class TransferBurstWorkload implements CheckedWorkload {
  readonly name = 'transfer';
  private readonly transfers: TransferBursts;
  private workers: readonly Promise<void>[] = [];
  private isRunning = true;

  private constructor(private readonly context: WorkloadContext) {
    this.transfers = new TransferBursts(context.runName, (problem) =>
      context.report({ workload: this.name, key: '', description: `Transactions: ${problem}.`, operations: [] }),
    );
  }

  static async open(context: WorkloadContext): Promise<TransferBurstWorkload> {
    const workload = new TransferBurstWorkload(context);
    await workload.transfers.prepare((context.callers[0] as Caller).client);
    return workload;
  }

  start(): void {
    const { callers, clock, newRandom, timeoutMs } = this.context;
    this.workers = callers.map(async ({ client }) => {
      const pacer = new RoundPacer(clock, newRandom(), burstsPerSecond);
      while (this.isRunning) {
        await this.transfers.burst(client, burstSize, timeoutMs);
        await pacer.waitForTurn();
      }
    });
  }

  async stop(): Promise<void> {
    this.isRunning = false;
    await Promise.all(this.workers);
  }

  async finish(verifiers: readonly Caller[]): Promise<WorkloadReport> {
    const { transfers, context } = this;
    const counts = { ...transfers.counts };
    const clients = verifiers.map(({ client }) => client);
    const unanswered = await transfers.verify(clients, transfersPerCycle, context.limits.readBackMs).then(
      () => [],
      (error: unknown) => [`${this.name}: the keys of the bursts: ${messageOf(error)}`],
    );
    const keyCount = 2 * transfers.size;
    const judged = { keysJudged: keyCount, keysReadAgain: keyCount, operationsJudged: transfers.size };
    return { workload: this.name, ...counts, ...judged, unanswered, undecided: 0 };
  }
}
