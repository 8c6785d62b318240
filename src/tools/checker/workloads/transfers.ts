/**
 * Transactions between accounts on all shards, mixed with plain deposits. They are checked by their final state
 * (`checkers/ledger.ts`).
 */
import { isRingraftError, type Random, randomBetween } from '../../../base/index.js';
import type { Caller } from '../caller.js';
import { type Transfer, TransferLedger } from '../checkers/ledger.js';
import {
  isAnswered,
  type MultiKeyCall,
  type OkOutcome,
  type RecordedOperation,
  type SingleKeyCall,
} from '../operation.js';
import {
  type CheckedWorkload,
  chance,
  pick,
  RoundPacer,
  retryUntilAnswered,
  startingWith,
  type WorkloadContext,
  type WorkloadReport,
} from '../workload.js';

const accountCount = 12;

export class TransferWorkload implements CheckedWorkload {
  readonly name = 'transfer';
  private readonly ledger: TransferLedger;
  private readonly counts = { ok: 0, failed: 0, unknown: 0 };
  private readonly workers: Promise<void>[] = [];
  private isRunning = true;
  private hasAccounts = false;
  private foundingAttempts = 0;

  constructor(
    private readonly context: WorkloadContext,
    private readonly bucket: string,
    /** Rounds per second, per client. */
    private readonly rate: number,
  ) {
    const { shards, runName } = context;
    const accounts = Array.from({ length: accountCount }, (_, index) => shards.keyOnShard(`account/${index}/`, index));
    this.ledger = new TransferLedger(accounts, shards.keyOnShard('no-number/', 0), `${runName}-`);
  }

  start(): void {
    for (const caller of this.context.callers) this.workers.push(this.runWorker(caller, this.context.newRandom()));
  }

  private async runWorker(caller: Caller, random: Random): Promise<void> {
    const { clock, waitUntilWritable } = this.context;
    const pacer = new RoundPacer(clock, random, this.rate);
    while (this.isRunning) {
      await pacer.waitForTurn();
      await waitUntilWritable();
      if (this.isRunning) await this.runRound(caller, random);
    }
  }

  private async runRound(caller: Caller, random: Random): Promise<void> {
    if (!this.hasAccounts) {
      // Only one client creates the accounts. That transaction spans every shard, so concurrent ones would conflict.
      // After a failure the next client tries, because this one may be cut off. The request id makes that safe.
      const { callers } = this.context;
      if (caller !== callers[this.foundingAttempts % callers.length]) return;
      await this.createAccounts(caller);
      this.foundingAttempts++;
      return;
    }
    if (chance(random, 60)) await this.transfer(caller, this.drawTransfer(random));
    else if (chance(random, 50)) await this.deposit(caller, random);
    else await this.checkTotal(caller);
  }

  /**
   * Draws a transfer. Now and then it picks a recent one, which another client then resends, possibly while it is still
   * in flight.
   */
  private drawTransfer(random: Random): Transfer {
    const { transfers, accounts } = this.ledger;
    const recentTransfer = transfers.at(-randomBetween(random, 1, 8));
    if (recentTransfer !== undefined && chance(random, 20)) return recentTransfer;
    const from = pick(random, accounts);
    const otherAccounts = accounts.filter((account) => account !== from);
    return this.ledger.add(from, pick(random, otherAccounts), chance(random, 5));
  }

  private countOutcome(operation: RecordedOperation): RecordedOperation {
    const { kind } = operation.outcome;
    this.counts[kind === 'refused' ? 'ok' : kind]++;
    return operation;
  }

  /** `key` is one of the call's keys. */
  private async callMultiKey(
    caller: Caller,
    key: string,
    call: MultiKeyCall,
    perform: () => Promise<unknown>,
  ): Promise<RecordedOperation> {
    const performAndAcknowledge = async (): Promise<OkOutcome> => {
      await perform();
      return { kind: 'ok', revision: 0 };
    };
    return this.countOutcome(await caller.callMultiKey(this.name, key, call, performAndAcknowledge));
  }

  private async createAccounts(caller: Caller): Promise<void> {
    const { ledger, context, bucket } = this;
    const options = { requestId: `${context.runName}-founding`, timeoutMs: context.limits.attemptMs };
    const call: MultiKeyCall = { op: 'transact', what: 'founding' };
    await this.callMultiKey(caller, ledger.textKey, call, async () => {
      await caller.client.transact(bucket, ledger.setupTransaction, options);
      this.hasAccounts = true;
    });
  }

  private async transfer(caller: Caller, transfer: Transfer): Promise<void> {
    const { ledger, context, bucket } = this;
    const options = { requestId: transfer.name, timeoutMs: context.timeoutMs };
    await this.callMultiKey(caller, transfer.from, { op: 'transact', what: transfer.name }, async () => {
      try {
        const { succeeded } = await caller.client.transact(bucket, ledger.requestFor(transfer), options);
        this.report(ledger.recordOutcome(transfer, succeeded ? 'done' : 'not done'));
      } catch (error) {
        if (!isRingraftError(error, 'BAD_REQUEST')) throw error;
        this.report(ledger.recordOutcome(transfer, 'not done'));
        if (!transfer.isImpossible) throw error;
      }
    });
  }

  private async deposit(caller: Caller, random: Random): Promise<void> {
    const { ledger, context } = this;
    ledger.possibleDeposits++;
    const call: SingleKeyCall = { op: 'incr', by: 1 };
    const deposit = this.countOutcome(
      await caller.call(this.name, pick(random, ledger.accounts), call, context.timeoutMs),
    );
    if (deposit.outcome.kind === 'ok') ledger.confirmedDeposits++;
    else if (deposit.outcome.kind !== 'unknown') ledger.possibleDeposits--;
  }

  private checkTotal(caller: Caller): Promise<RecordedOperation> {
    const { ledger, context, bucket } = this;
    const minDeposits = ledger.confirmedDeposits;
    return this.callMultiKey(caller, ledger.textKey, { op: 'together' }, async () => {
      const entries = await caller.client.getTogether(bucket, ledger.accounts, { timeoutMs: context.timeoutMs });
      const balances = entries.map((entry) => Number(entry?.value.toString() ?? Number.NaN));
      this.report(ledger.validateTotal(balances, minDeposits));
    });
  }

  private report(problem: string | undefined): void {
    if (problem === undefined) return;
    this.context.report({ workload: this.name, key: '', description: `Transactions: ${problem}.`, operations: [] });
  }

  async stop(): Promise<void> {
    this.isRunning = false;
    await Promise.all(this.workers);
  }

  async finish(verifiers: readonly Caller[]): Promise<WorkloadReport> {
    const { clock, limits } = this.context;
    const deadlineMs = clock.nowMs() + limits.readBackMs;
    const isPastDeadline = (): boolean => clock.nowMs() > deadlineMs;
    const journalTexts = new Map<string, string>();
    const unanswered: string[] = [];
    let lastReader: Caller | undefined;
    const retryOrRecord = async (
      description: string,
      attempt: (caller: Caller) => Promise<RecordedOperation>,
    ): Promise<void> => {
      const read = await retryUntilAnswered(clock, startingWith(lastReader, verifiers), attempt, isPastDeadline);
      lastReader = verifiers.find(({ name }) => name === read.client);
      if (!isAnswered(read)) unanswered.push(`${this.name}: ${description}`);
    };
    if (this.hasAccounts) await retryOrRecord('the total', (caller) => this.checkTotal(caller));
    // A transfer with an unknown outcome may still commit, so its two journals must be read in one snapshot.
    for (const keys of this.ledger.journalGroups) {
      if (unanswered.length > 0) break;
      const read = (caller: Caller): Promise<RecordedOperation> =>
        this.callMultiKey(caller, keys[0] as string, { op: 'together' }, async () => {
          const entries = await caller.client.getTogether(this.bucket, keys, { timeoutMs: limits.attemptMs });
          for (const [index, key] of keys.entries()) journalTexts.set(key, entries[index]?.value.toString() ?? '');
        });
      await retryOrRecord(`read of ${keys[0]}`, read);
    }
    if (unanswered.length === 0)
      for (const description of this.ledger.journalViolations(journalTexts)) this.report(description);
    const { transfers } = this.ledger;
    return {
      workload: this.name,
      ...this.counts,
      unanswered,
      undecided: 0,
      keysJudged: journalTexts.size,
      // Only a transfer that has committed shows that transactions are atomic.
      operationsJudged: transfers.filter(({ state }) => state === 'done').length,
      keysReadAgain: journalTexts.size,
    };
  }
}
