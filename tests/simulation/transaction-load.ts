/**
 * The bank workload: transfers between accounts in a separate bucket, and plain writes beside them, by clients that
 * crash and pause mid-transaction. The result is checked as in chaos runs (`tests/harness/chaos/judges/ledger.ts`).
 */
import { isRingraftError, pause, type Random, randomBetween } from '../../src/base/index.js';
import type { RingraftClient } from '../../src/client/core/index.js';
import { connectClient } from '../../src/client/direct/index.js';
import type { Coordinator } from '../../src/client/routing/transactions/coordinator.js';
import type { Submit } from '../../src/client/routing/transactions/steps.js';
import { decodeStep, type MapBucket, StepKind, wholeBucket } from '../../src/protocol/wire/index.js';
import { Ledger, type Transfer } from '../harness/chaos/judges/index.js';
import { BackupLoad } from './backup-load.js';
import { Violation } from './checks.js';
import { Life } from './life.js';
import type { Network } from './network.js';
import type { SimNode } from './sim-node.js';
import { emailIndex, UniqueMembers } from './unique-members.js';
import type { World } from './world.js';

export const bankBucket: MapBucket = wholeBucket({
  id: 3 as MapBucket['id'],
  name: 'bank',
  indexes: [emailIndex],
});
export const noTransactions = { done: 0, refused: 0, unknown: 0, totals: 0, backups: 0, increments: 0 };

export type TransactionLoadParts = {
  readonly world: World;
  readonly network: Network;
  readonly nodes: () => readonly SimNode[];
};

/** The timeout after the faults end. */
const hangTimeoutMs = 10_000;
const bank = bankBucket.name;
const text = (value: Buffer | undefined): string => value?.toString() ?? '';

export class TransactionLoad {
  private readonly random: Random;
  private readonly ledger: Ledger;
  /** Transfers that no client repeats. */
  private readonly askedOnce = new Set<Transfer>();
  private readonly thinkMs: number;
  private readonly members: UniqueMembers;
  private readonly backups: BackupLoad;
  private isStopped = false;
  private isFounded = false;
  /** The incarnations of the clients that may still be working. */
  private readonly lives = new Set<Life>();
  private client: RingraftClient | undefined;
  private copies = 0;
  readonly counts = { ...noTransactions };

  constructor(private readonly parts: TransactionLoadParts) {
    this.random = parts.world.fork();
    const accounts = Array.from({ length: this.between(2, 6) }, (_, at) => `account-${at + 1}`);
    this.ledger = new Ledger(accounts, 'no-number', 't');
    this.thinkMs = this.between(5, 150);
    const judge = (what: string | undefined): void => this.judgeThat('unique', what);
    this.backups = new BackupLoad({
      random: parts.world.fork(),
      bucket: bankBucket,
      ledger: this.ledger,
      judge: (what) => this.judgeThat('backup', what),
      fail: (error) => parts.world.fail(error),
    });
    this.members = new UniqueMembers({ random: this.random, bucket: bankBucket, nodes: parts.nodes, judge });
  }

  private readonly between = (min: number, max: number): number => randomBetween(this.random, min, max);
  private readonly pick = <T>(list: readonly T[]): T => list[this.between(0, list.length - 1)] as T;

  /** Call when an incarnation of the node starts serving. Its own client reaches the other shards of transactions. */
  moveIn({ services }: SimNode): void {
    services?.start({ ownClient: { timeoutMs: 1000 } }).catch((error: unknown) => this.parts.world.fail(error));
  }

  start(): void {
    const count = this.between(2, 4);
    for (let at = 1; at <= count; at++) this.live(`bank-${at}`, at > 1);
  }

  /**
   * Starts a client, and a successor after it dies. Mortal clients crash or pause while they coordinate a transaction.
   */
  private live(name: string, isMortal: boolean): void {
    const { world, network } = this.parts;
    const life = new Life(name, world, { rate: 1, wallOffsetMs: 0 });
    this.lives.add(life);
    this.connect(life, network.connect(name, life), this.between(300, 2000), !isMortal);
    if (!isMortal) return;
    const endMs = this.between(50, 3000);
    if (this.between(0, 1) === 0) {
      world.at(endMs / 2, () => life.pause());
      world.at(endMs / 2 + this.between(10, 1500), () => life.resume());
    }
    world.at(endMs + 1500, () => {
      if (this.isStopped) return;
      life.end();
      this.live(name, isMortal);
    });
  }

  private connect(life: Life, bus: ReturnType<Network['connect']>, timeoutMs: number, isLasting: boolean): void {
    const { clock } = life;
    connectClient(bus, { cluster: 'sim', clock, random: this.random, timeoutMs }).then(
      (client) => {
        if (isLasting) this.client = client;
        if (isLasting) this.backUpOnceFounded(client, life);
        this.sendLateCopies(client, life);
        void this.work(client, life);
      },
      () => {
        if (this.isStopped) this.lives.delete(life);
        else clock.after(50, () => this.connect(life, bus, timeoutMs, isLasting));
      },
    );
  }

  /** A duplicate of a retried request may arrive after the transaction has ended. This makes that happen often. */
  private sendLateCopies(client: RingraftClient, { clock, name }: Life): void {
    const { coordinator } = Reflect.get(client, 'steps') as { coordinator: Coordinator };
    const parts = Reflect.get(coordinator, 'parts') as { submit: Submit };
    const { submit } = parts;
    parts.submit = async (operation, timeoutMs, scope) => {
      // Delay some decisions until other clients have aborted the transaction.
      const { kind } = decodeStep(operation.value);
      if (kind === StepKind.Decide && this.between(0, 19) === 0) await pause(clock, this.between(400, 900));
      // Leave some keys of committed transactions locked for long enough that reads and splits meet them.
      if (kind === StepKind.Finish && this.between(0, 9) === 0) await pause(clock, this.between(50, 400));
      if (operation.maxOldValueBytes === 0 || this.between(0, 9) > 0) return submit(operation, timeoutMs, scope);
      const clientId = Buffer.from(`${name}-${++this.copies}`.padEnd(8).slice(-8));
      const named = operation.clientId.length > 0 ? operation : { ...operation, clientId, sequence: 1 };
      const copy = { ...named };
      const answered = submit(named, timeoutMs, scope);
      // Duplicate only requests that succeeded: a request that did not happen has no duplicate in flight.
      const send = (): void => {
        const delayMs = this.pick([0.1, 1, 3, 10, this.between(1, 1500)]);
        clock.after(delayMs, () => void submit(copy, timeoutMs).catch(() => {}));
      };
      answered.then(send, () => {});
      return answered;
    };
  }

  private backUpOnceFounded(client: RingraftClient, life: Life): void {
    if (this.isFounded) this.backups.start(client, life.clock);
    else life.clock.after(100, () => this.backUpOnceFounded(client, life));
  }

  stop(): void {
    this.isStopped = true;
    this.backups.stop();
    this.counts.backups = this.backups.taken;
    this.counts.increments = this.backups.increments;
  }

  get isIdle(): boolean {
    return [...this.lives].every(({ isDead }) => isDead);
  }

  private async work(client: RingraftClient, life: Life): Promise<void> {
    while (!this.isStopped) {
      await (this.isFounded ? this.step(client) : this.found(client)).catch((error: unknown) => {
        if (!isRingraftError(error)) this.parts.world.fail(error);
      });
      await pause(life.clock, this.between(0, this.thinkMs));
    }
    this.lives.delete(life);
  }

  private async step(client: RingraftClient): Promise<void> {
    const kind = this.between(0, 15);
    if (kind > 13) await this.readJournals(client);
    else if (kind > 9) await this.members.step(client, this.client);
    else if (kind < 4) await this.transfer(client, this.newTransfer());
    else if (kind < 6) await this.askAgain(client);
    else if (kind < 8) await this.payIn(client);
    else await this.total(client);
  }

  private async askAgain(client: RingraftClient): Promise<void> {
    const known = this.ledger.transfers.filter((transfer) => !this.askedOnce.has(transfer));
    // Recent transfers may still be in flight.
    const asked = this.between(0, 1) === 0 ? known : known.slice(-2);
    if (asked.length > 0) await this.transfer(client, this.pick(asked));
  }

  /** Plain reads must show a transfer in both journals once it was acknowledged, or shown in one of them. */
  private async readJournals(client: RingraftClient): Promise<void> {
    for (const transfer of this.ledger.transfers.slice(-2)) {
      const { do: operations = [] } = this.ledger.requestFor(transfer);
      let isCommitted = transfer.state === 'done';
      for (const { key } of operations.filter(({ op }) => op === 'append')) {
        const journal = text((await client.get(bank, key, { consistency: 'linearizable' }))?.value);
        if (journal.split(' ').includes(transfer.name)) isCommitted = true;
        else if (isCommitted) this.judgeThat('read', `${transfer.name} is committed, but missing in ${key}`);
      }
    }
  }

  private newTransfer(): Transfer {
    const { accounts } = this.ledger;
    const from = this.pick(accounts);
    const to = this.pick(accounts.filter((account) => account !== from));
    const transfer = this.ledger.add(from, to, this.between(0, 9) === 0);
    if (this.between(0, 1) === 0) this.askedOnce.add(transfer);
    return transfer;
  }

  private async transfer(client: RingraftClient, transfer: Transfer): Promise<void> {
    const request = this.ledger.requestFor(transfer);
    try {
      const { succeeded } = await client.transact(bank, request, { requestId: transfer.name });
      this.counts[succeeded ? 'done' : 'refused']++;
      this.judgeThat('as told', this.ledger.note(transfer, succeeded ? 'done' : 'not done'));
    } catch (error) {
      if (!isRingraftError(error)) throw error;
      this.counts.unknown++;
      const isNotDone = error.code === 'BAD_REQUEST' || (this.askedOnce.has(transfer) && error.happened === 'no');
      if (isNotDone) this.judgeThat('as told', this.ledger.note(transfer, 'not done'));
    }
  }

  private async payIn(client: RingraftClient): Promise<void> {
    const { ledger } = this;
    ledger.perhapsPaidIn++;
    try {
      await client.incr(bank, this.pick(ledger.accounts), 1);
      ledger.paidIn++;
    } catch (error) {
      if (!isRingraftError(error)) throw error;
      if (error.happened === 'no') ledger.perhapsPaidIn--;
    }
  }

  private async total(client: RingraftClient): Promise<void> {
    const { ledger } = this;
    const atLeast = ledger.paidIn;
    const held = await client.getTogether(bank, ledger.accounts);
    this.counts.totals++;
    const amounts = held.map((found) => Number(text(found?.value)));
    this.judgeThat('total', ledger.wrongTotal(amounts, atLeast));
  }

  private judgeThat(check: string, what: string | undefined): void {
    if (what !== undefined) this.parts.world.fail(new Violation(`transactions: ${check}`, what));
  }

  /** Creates the accounts. No client works before that. */
  private async found(client: RingraftClient): Promise<void> {
    await client.transact(bank, this.ledger.founding, { requestId: 'founding' });
    this.isFounded = true;
  }

  /** Call after all faults and all clients have ended. */
  async judge(): Promise<void> {
    const { world } = this.parts;
    let isJudged = false;
    this.judgeJournals().then(
      () => {
        isJudged = true;
      },
      (error: unknown) => world.fail(error),
    );
    await world.runUntil(world.nowMs + hangTimeoutMs, () => isJudged && this.whatIsLeft === undefined);
    if (!isJudged) throw new Violation('liveness', `nobody reads the bank ${hangTimeoutMs} ms later`);
    if (this.whatIsLeft !== undefined) throw new Violation('liveness', this.whatIsLeft);
  }

  private async judgeJournals(): Promise<void> {
    if (this.isFounded) await this.untilServed((client) => this.total(client));
    await this.untilServed((client) => this.members.look(client));
    const texts = new Map<string, string>();
    for (const key of this.ledger.journals) {
      await this.untilServed(async (client) => {
        texts.set(key, text((await client.get(bank, key, { consistency: 'linearizable' }))?.value));
      });
    }
    for (const what of this.ledger.wrongJournals(texts)) this.judgeThat('all or nothing', what);
  }

  private async untilServed(ask: (client: RingraftClient) => Promise<void>): Promise<void> {
    for (;;) {
      try {
        if (this.client === undefined) throw new Violation('liveness', 'no client of the bank has reached the cluster');
        return await ask(this.client);
      } catch (error) {
        if (!isRingraftError(error)) throw error;
        await new Promise<void>((resolve) => void this.parts.world.at(50, resolve));
      }
    }
  }

  /** Describes what remains of finished transactions, which must be nothing. */
  private get whatIsLeft(): string | undefined {
    for (const { id, host, store } of this.parts.nodes()) {
      for (const { shardId } of host?.replicas() ?? []) {
        if (store?.transactionsIn(shardId).isEmpty === false) return `${id} has locks or decisions in shard ${shardId}`;
      }
    }
    return undefined;
  }
}
