/**
 * Transactions between accounts on all shards, mixed with plain deposits. They are checked by their final state
 * (`judges/ledger.ts`).
 */
import { isRingraftError, type Random, randomBetween } from '../../../../src/base/index.js';
import type { Caller } from '../caller.js';
import { Ledger, type Transfer } from '../judges/index.js';
import { type Answer, type Call, isAnswered, type Joint, type Operation } from '../operation.js';
import { chance, insist, Pacer, pick, type Workload, type WorkloadContext, type WorkloadReport } from '../workload.js';

const accountsOfLedger = 12;

export class Transfers implements Workload {
  readonly name = 'transfer';
  private readonly ledger: Ledger;
  private readonly counts = { ok: 0, failed: 0, unknown: 0 };
  private readonly workers: Promise<void>[] = [];
  private isRunning = true;
  private isFounded = false;

  constructor(
    private readonly ground: WorkloadContext,
    private readonly bucket: string,
    /** Rounds per second, per client. */
    private readonly rate: number,
  ) {
    const { shards, runName } = ground;
    const accounts = Array.from({ length: accountsOfLedger }, (_, at) => shards.key(`account/${at}/`, at));
    this.ledger = new Ledger(accounts, shards.key('no-number/', 0), `${runName}-`);
  }

  start(): void {
    for (const caller of this.ground.callers) this.workers.push(this.work(caller, this.ground.newRandom()));
  }

  private async work(caller: Caller, random: Random): Promise<void> {
    const { clock, ready } = this.ground;
    const pacer = new Pacer(clock, random, this.rate);
    while (this.isRunning) {
      await pacer.turn();
      await ready();
      if (this.isRunning) await this.round(caller, random);
    }
  }

  private async round(caller: Caller, random: Random): Promise<void> {
    if (!this.isFounded) {
      // Only one client creates the accounts. That transaction spans every shard, so concurrent ones would conflict.
      if (caller === this.ground.callers[0]) await this.found(caller);
      return;
    }
    if (chance(random, 60)) await this.transfer(caller, this.drawn(random));
    else if (chance(random, 50)) await this.payIn(caller, random);
    else await this.total(caller);
  }

  /**
   * Draws a transfer. Now and then it picks a recent one, which another client then resends, possibly while it is still
   * in flight.
   */
  private drawn(random: Random): Transfer {
    const { transfers, accounts } = this.ledger;
    const late = transfers.at(-randomBetween(random, 1, 8));
    if (late !== undefined && chance(random, 20)) return late;
    const from = pick(random, accounts);
    const others = accounts.filter((account) => account !== from);
    return this.ledger.add(from, pick(random, others), chance(random, 5));
  }

  private count(operation: Operation): Operation {
    const { kind } = operation.outcome;
    this.counts[kind === 'refused' ? 'ok' : kind]++;
    return operation;
  }

  /** `key` is one of the call's keys. */
  private async do(caller: Caller, key: string, call: Joint, act: () => Promise<unknown>): Promise<Operation> {
    const answered = async (): Promise<Answer> => {
      await act();
      return { kind: 'ok', revision: 0 };
    };
    return this.count(await caller.do(this.name, key, call, answered));
  }

  private async found(caller: Caller): Promise<void> {
    const { ledger, ground, bucket } = this;
    const options = { requestId: `${ground.runName}-founding`, timeoutMs: ground.timeoutMs };
    const call: Joint = { op: 'transact', what: 'founding' };
    await this.do(caller, ledger.textKey, call, async () => {
      await caller.client.transact(bucket, ledger.founding, options);
      this.isFounded = true;
    });
  }

  private async transfer(caller: Caller, transfer: Transfer): Promise<void> {
    const { ledger, ground, bucket } = this;
    const options = { requestId: transfer.name, timeoutMs: ground.timeoutMs };
    await this.do(caller, transfer.from, { op: 'transact', what: transfer.name }, async () => {
      try {
        const { succeeded } = await caller.client.transact(bucket, ledger.requestFor(transfer), options);
        this.report(ledger.note(transfer, succeeded ? 'done' : 'not done'));
      } catch (error) {
        if (!isRingraftError(error, 'BAD_REQUEST')) throw error;
        this.report(ledger.note(transfer, 'not done'));
      }
    });
  }

  private async payIn(caller: Caller, random: Random): Promise<void> {
    const { ledger, ground } = this;
    ledger.perhapsPaidIn++;
    const call: Call = { op: 'incr', by: 1 };
    const paid = this.count(await caller.call(this.name, pick(random, ledger.accounts), call, ground.timeoutMs));
    if (paid.outcome.kind === 'ok') ledger.paidIn++;
    else if (paid.outcome.kind !== 'unknown') ledger.perhapsPaidIn--;
  }

  private total(caller: Caller): Promise<Operation> {
    const { ledger, ground, bucket } = this;
    const atLeast = ledger.paidIn;
    return this.do(caller, ledger.textKey, { op: 'together' }, async () => {
      const found = await caller.client.getTogether(bucket, ledger.accounts, { timeoutMs: ground.timeoutMs });
      const amounts = found.map((entry) => Number(entry?.value.toString() ?? Number.NaN));
      this.report(ledger.wrongTotal(amounts, atLeast));
    });
  }

  private report(what: string | undefined): void {
    if (what === undefined) return;
    this.ground.report({ workload: this.name, key: '', what: `Transactions: ${what}.`, operations: [] });
  }

  async stop(): Promise<void> {
    this.isRunning = false;
    await Promise.all(this.workers);
  }

  async finish(verify: readonly Caller[]): Promise<WorkloadReport> {
    const { clock, limits } = this.ground;
    const untilMs = clock.nowMs() + limits.readBackMs;
    const isOver = (): boolean => clock.nowMs() > untilMs;
    const texts = new Map<string, string>();
    const unanswered: string[] = [];
    const persist = async (what: string, ask: (caller: Caller) => Promise<Operation>): Promise<void> => {
      if (!isAnswered(await insist(clock, verify, ask, isOver))) unanswered.push(`${this.name}: ${what}`);
    };
    if (this.isFounded) await persist('the total', (caller) => this.total(caller));
    for (const key of this.ledger.journals) {
      const read = (caller: Caller): Promise<Operation> =>
        this.do(caller, key, { op: 'together' }, async () => {
          const found = await caller.client.get(this.bucket, key, { consistency: 'linearizable' });
          texts.set(key, found?.value.toString() ?? '');
        });
      await persist(`read of ${key}`, read);
    }
    if (unanswered.length === 0) for (const what of this.ledger.wrongJournals(texts)) this.report(what);
    const { transfers } = this.ledger;
    return {
      workload: this.name,
      ...this.counts,
      unanswered,
      undecided: 0,
      keysJudged: texts.size,
      operationsJudged: transfers.length,
      keysReadAgain: texts.size,
    };
  }
}
