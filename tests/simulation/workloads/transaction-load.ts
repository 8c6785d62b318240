/**
 * The bank workload: transfers between accounts in a separate bucket, and plain writes beside them, by clients that
 * crash and pause mid-transaction. The result is checked as in chaos runs (`src/tools/checker/checkers/ledger.ts`).
 */

import { isRingraftError, pause, type Random, randomBetween } from '../../../src/base/index.js';
import { connectClient, type RoutedClient } from '../../../src/client/direct/index.js';
import { decodeTransactionStep, type MapBucket, normalizeBucket, StepKind } from '../../../src/protocol/wire/index.js';
import type { SubmitOperation } from '../../../src/router/transactions/steps.js';
import { type Transfer, TransferLedger } from '../../../src/tools/checker/index.js';
import { Violation } from '../checkers/raft-checks.js';
import type { Network } from '../world/network.js';
import type { SimNode } from '../world/sim-node.js';
import { SimProcess } from '../world/sim-process.js';
import type { SimWorld } from '../world/world.js';
import { BackupLoad } from './backup-load.js';
import { emailIndex, UniqueMembers } from './unique-members.js';
import type { Workload } from './workload.js';

export const bankBucket: MapBucket = normalizeBucket({
  id: 3 as MapBucket['id'],
  name: 'bank',
  indexes: [emailIndex],
});
export const zeroTransactionCounts = { done: 0, refused: 0, unknown: 0, totals: 0, backups: 0, increments: 0 };

export type TransactionLoadDeps = {
  readonly world: SimWorld;
  readonly network: Network;
  readonly nodes: () => readonly SimNode[];
};

/** The timeout after the faults end. */
const hangTimeoutMs = 10_000;
const bankName = bankBucket.name;
const textOf = (value: Buffer | undefined): string => value?.toString() ?? '';

export class TransactionLoad implements Workload {
  private readonly random: Random;
  private readonly ledger: TransferLedger;
  /** Transfers that no client repeats. */
  private readonly unrepeatedTransfers = new Set<Transfer>();
  private readonly thinkMs: number;
  private readonly uniqueMembers: UniqueMembers;
  private readonly backups: BackupLoad;
  private isStopped = false;
  private hasAccounts = false;
  /** The incarnations of the clients that may still be working. */
  private readonly clientProcesses = new Set<SimProcess>();
  private client: RoutedClient | undefined;
  private duplicateCount = 0;
  readonly counts = { transactions: { ...zeroTransactionCounts } };

  constructor(private readonly deps: TransactionLoadDeps) {
    this.random = deps.world.fork();
    const accounts = Array.from({ length: this.between(2, 6) }, (_, index) => `account-${index + 1}`);
    this.ledger = new TransferLedger(accounts, 'no-number', 't');
    this.thinkMs = this.between(5, 150);
    const reportProblem = (problem: string | undefined): void => this.failIfProblem('unique', problem);
    this.backups = new BackupLoad({
      random: deps.world.fork(),
      bucket: bankBucket,
      ledger: this.ledger,
      reportProblem: (problem) => this.failIfProblem('backup', problem),
      fail: (error) => deps.world.fail(error),
    });
    this.uniqueMembers = new UniqueMembers({
      random: this.random,
      bucket: bankBucket,
      nodes: deps.nodes,
      reportProblem,
    });
  }

  private readonly between = (min: number, max: number): number => randomBetween(this.random, min, max);
  private readonly pick = <T>(list: readonly T[]): T => list[this.between(0, list.length - 1)] as T;

  /** Call when an incarnation of the node starts serving. Its own client reaches the other shards of transactions. */
  startOn({ services }: SimNode): void {
    services?.start({ ownClient: { timeoutMs: 1000 } }).catch((error: unknown) => this.deps.world.fail(error));
  }

  start(): void {
    const count = this.between(2, 4);
    for (let index = 1; index <= count; index++) this.startClient(`bank-${index}`, index > 1);
  }

  /**
   * Starts a client, and a successor after it dies. Mortal clients crash or pause while they coordinate a transaction.
   */
  private startClient(name: string, mayCrash: boolean): void {
    const { world, network } = this.deps;
    const process = new SimProcess(name, world, { rate: 1, wallOffsetMs: 0 });
    this.clientProcesses.add(process);
    this.connect(process, network.connect(name, process), this.between(300, 2000), !mayCrash);
    if (!mayCrash) return;
    const lifetimeMs = this.between(50, 3000);
    if (this.between(0, 1) === 0) {
      world.schedule(lifetimeMs / 2, () => process.pause());
      world.schedule(lifetimeMs / 2 + this.between(10, 1500), () => process.resume());
    }
    world.schedule(lifetimeMs + 1500, () => {
      if (this.isStopped) return;
      process.end();
      this.startClient(name, mayCrash);
    });
  }

  private connect(
    process: SimProcess,
    bus: ReturnType<Network['connect']>,
    timeoutMs: number,
    isPermanent: boolean,
  ): void {
    const { clock } = process;
    connectClient(bus, { cluster: 'sim', clock, random: this.random, timeoutMs }).then(
      (client) => {
        if (isPermanent) this.client = client;
        if (isPermanent) this.startBackupsWhenReady(client, process);
        this.sendLateDuplicates(client, process);
        void this.workLoop(client, process);
      },
      () => {
        if (this.isStopped) this.clientProcesses.delete(process);
        else clock.after(50, () => this.connect(process, bus, timeoutMs, isPermanent));
      },
    );
  }

  /** A duplicate of a retried request may arrive after the transaction has ended. This makes that happen often. */
  private sendLateDuplicates(client: RoutedClient, { clock, name }: SimProcess): void {
    const deps: { submit: SubmitOperation } = client.transport['transactionComponents'].coordinator['deps'];
    const { submit } = deps;
    deps.submit = async (operation, timeoutMs, scope) => {
      // Delay some decisions until other clients have aborted the transaction.
      const { kind } = decodeTransactionStep(operation.value);
      if (kind === StepKind.Decide && this.between(0, 19) === 0) await pause(clock, this.between(400, 900));
      // Leave some keys of committed transactions locked for long enough that reads and splits meet them.
      if (kind === StepKind.Finish && this.between(0, 9) === 0) await pause(clock, this.between(50, 400));
      if (operation.maxOldValueBytes === 0 || this.between(0, 9) > 0) return submit(operation, timeoutMs, scope);
      const clientId = Buffer.from(`${name}-${++this.duplicateCount}`.padEnd(8).slice(-8));
      const identified = operation.clientId.length > 0 ? operation : { ...operation, clientId, sequence: 1 };
      const duplicate = { ...identified };
      const response = submit(identified, timeoutMs, scope);
      // Duplicate only requests that succeeded: a request that did not happen has no duplicate in flight.
      const send = (): void => {
        const delayMs = this.pick([0.1, 1, 3, 10, this.between(1, 1500)]);
        clock.after(delayMs, () => void submit(duplicate, timeoutMs).catch(() => {}));
      };
      response.then(send, () => {});
      return response;
    };
  }

  private startBackupsWhenReady(client: RoutedClient, process: SimProcess): void {
    if (this.hasAccounts) this.backups.start(client, process.clock);
    else process.clock.after(100, () => this.startBackupsWhenReady(client, process));
  }

  stop(): void {
    this.isStopped = true;
    this.backups.stop();
    this.counts.transactions.backups = this.backups.completedBackups;
    this.counts.transactions.increments = this.backups.incrementalCopies;
  }

  get isIdle(): boolean {
    return [...this.clientProcesses].every(({ isDead }) => isDead);
  }

  private async workLoop(client: RoutedClient, process: SimProcess): Promise<void> {
    while (!this.isStopped) {
      await (this.hasAccounts ? this.step(client) : this.createAccounts(client)).catch((error: unknown) => {
        if (!isRingraftError(error)) this.deps.world.fail(error);
      });
      await pause(process.clock, this.between(0, this.thinkMs));
    }
    this.clientProcesses.delete(process);
  }

  private async step(client: RoutedClient): Promise<void> {
    const kind = this.between(0, 15);
    if (kind > 13) await this.readJournals(client);
    else if (kind > 9) await this.uniqueMembers.step(client, this.client);
    else if (kind < 4) await this.transfer(client, this.newTransfer());
    else if (kind < 6) await this.repeatTransfer(client);
    else if (kind < 8) await this.deposit(client);
    else await this.checkTotal(client);
  }

  private async repeatTransfer(client: RoutedClient): Promise<void> {
    const repeatable = this.ledger.transfers.filter((transfer) => !this.unrepeatedTransfers.has(transfer));
    // Recent transfers may still be in flight.
    const candidates = this.between(0, 1) === 0 ? repeatable : repeatable.slice(-2);
    if (candidates.length > 0) await this.transfer(client, this.pick(candidates));
  }

  /** Plain reads must show a transfer in both journals once it was acknowledged, or shown in one of them. */
  private async readJournals(client: RoutedClient): Promise<void> {
    for (const transfer of this.ledger.transfers.slice(-2)) {
      const { do: operations = [] } = this.ledger.requestFor(transfer);
      let isCommitted = transfer.state === 'done';
      for (const { key } of operations.filter(({ op }) => op === 'append')) {
        const journal = textOf((await client.get(bankName, key, { consistency: 'linearizable' }))?.value);
        if (journal.split(' ').includes(transfer.name)) isCommitted = true;
        else if (isCommitted) this.failIfProblem('read', `${transfer.name} is committed, but missing in ${key}`);
      }
    }
  }

  private newTransfer(): Transfer {
    const { accounts } = this.ledger;
    const from = this.pick(accounts);
    const to = this.pick(accounts.filter((account) => account !== from));
    const transfer = this.ledger.add(from, to, this.between(0, 9) === 0);
    if (this.between(0, 1) === 0) this.unrepeatedTransfers.add(transfer);
    return transfer;
  }

  private async transfer(client: RoutedClient, transfer: Transfer): Promise<void> {
    const request = this.ledger.requestFor(transfer);
    try {
      const { succeeded } = await client.transact(bankName, request, { requestId: transfer.name });
      this.counts.transactions[succeeded ? 'done' : 'refused']++;
      this.failIfProblem('as told', this.ledger.recordOutcome(transfer, succeeded ? 'done' : 'not done'));
    } catch (error) {
      if (!isRingraftError(error)) throw error;
      this.counts.transactions.unknown++;
      const isNotDone =
        error.code === 'BAD_REQUEST' || (this.unrepeatedTransfers.has(transfer) && error.happened === 'no');
      if (isNotDone) this.failIfProblem('as told', this.ledger.recordOutcome(transfer, 'not done'));
    }
  }

  private async deposit(client: RoutedClient): Promise<void> {
    const { ledger } = this;
    ledger.possibleDeposits++;
    try {
      await client.incr(bankName, this.pick(ledger.accounts), 1);
      ledger.confirmedDeposits++;
    } catch (error) {
      if (!isRingraftError(error)) throw error;
      if (error.happened === 'no') ledger.possibleDeposits--;
    }
  }

  private async checkTotal(client: RoutedClient): Promise<void> {
    const { ledger } = this;
    const minPaidIn = ledger.confirmedDeposits;
    const entries = await client.getTogether(bankName, ledger.accounts);
    this.counts.transactions.totals++;
    const amounts = entries.map((entry) => Number(textOf(entry?.value)));
    this.failIfProblem('total', ledger.validateTotal(amounts, minPaidIn));
  }

  private failIfProblem(check: string, problem: string | undefined): void {
    if (problem !== undefined) this.deps.world.fail(new Violation(`transactions: ${check}`, problem));
  }

  /** Creates the accounts. No client works before that. */
  private async createAccounts(client: RoutedClient): Promise<void> {
    await client.transact(bankName, this.ledger.setupTransaction, { requestId: 'founding' });
    this.hasAccounts = true;
  }

  /** Call after all faults and all clients have ended. */
  async check(): Promise<void> {
    const { world } = this.deps;
    let isChecked = false;
    this.checkJournals().then(
      () => {
        isChecked = true;
      },
      (error: unknown) => world.fail(error),
    );
    await world.runUntil(world.nowMs + hangTimeoutMs, () => isChecked && this.leftover === undefined);
    if (!isChecked) throw new Violation('liveness', `nobody reads the bank ${hangTimeoutMs} ms later`);
    if (this.leftover !== undefined) throw new Violation('liveness', this.leftover);
  }

  private async checkJournals(): Promise<void> {
    if (this.hasAccounts) await this.untilServed((client) => this.checkTotal(client));
    await this.untilServed((client) => this.uniqueMembers.checkUniqueness(client));
    const texts = new Map<string, string>();
    for (const key of this.ledger.journals) {
      await this.untilServed(async (client) => {
        texts.set(key, textOf((await client.get(bankName, key, { consistency: 'linearizable' }))?.value));
      });
    }
    for (const problem of this.ledger.journalViolations(texts)) this.failIfProblem('all or nothing', problem);
  }

  private async untilServed(request: (client: RoutedClient) => Promise<void>): Promise<void> {
    for (;;) {
      try {
        if (this.client === undefined) throw new Violation('liveness', 'no client of the bank has reached the cluster');
        return await request(this.client);
      } catch (error) {
        if (!isRingraftError(error)) throw error;
        await new Promise<void>((resolve) => void this.deps.world.schedule(50, resolve));
      }
    }
  }

  /** Describes what remains of finished transactions, which must be nothing. */
  private get leftover(): string | undefined {
    for (const { id, host, store } of this.deps.nodes()) {
      for (const { shardId } of host?.replicas() ?? []) {
        if (store?.transactionsIn(shardId).isEmpty === false) return `${id} has locks or decisions in shard ${shardId}`;
      }
    }
    return undefined;
  }
}
