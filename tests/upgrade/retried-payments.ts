/**
 * Payments that every client retries under one request id. Each writes a receipt and then increments its own counter. A retry
 * has a new receipt key if both its client and that of the first attempt can find an id without its first key. It is
 * then refused.
 */
import type { KeyClient } from '../../src/client/core/index.js';
import { operationTimeoutMs } from './doors.js';

/** The buckets of the receipt and of the counter. Their number has no common factor with that of the clients. */
const shapes = [
  ['payers', 'payers'],
  ['payers', 'payees'],
  ['postings', 'payees'],
] as const;
/** It bounds the time of the last retries. */
const maxPayments = 150;

type Payment = { readonly id: string; readonly buckets: readonly [string, string]; readonly isClaimed: boolean };

export class RetriedPayments {
  private readonly payments: Payment[] = [];
  private paymentCount = 0;
  private retryCount = 0;

  constructor(
    private readonly clients: readonly KeyClient[],
    public mayChangeFirstKey: (client: KeyClient) => boolean,
    private readonly report: (problem: string) => void,
  ) {}

  get size(): number {
    return this.payments.length;
  }

  /** Makes a new payment, and retries it and an old one with every client. */
  async pay(client: KeyClient): Promise<void> {
    const { payments, clients } = this;
    const number = this.paymentCount++;
    const buckets = shapes[number % shapes.length] as Payment['buckets'];
    const payment = { id: `payment/${number}`, buckets, isClaimed: this.mayChangeFirstKey(client) };
    const old = payments[payments.length >> 1];
    await this.send(client, payment, 'first');
    payments.push(payment);
    await Promise.all([payment, old ?? payment].flatMap((each) => clients.map((other) => this.retry(other, each))));
  }

  private retry(client: KeyClient, payment: Payment): Promise<void> {
    return this.send(
      client,
      payment,
      payment.isClaimed && this.mayChangeFirstKey(client) ? `${++this.retryCount}` : 'first',
    );
  }

  private async send(client: KeyClient, { id, buckets }: Payment, receipt: string): Promise<void> {
    const steps = [
      { op: 'put', key: `${id}/receipt/${receipt}`, value: '' },
      { op: 'incr', bucket: buckets[1], key: `${id}/paid` },
    ] as const;
    const outcome = await client
      .transact(buckets[0], { do: steps }, { requestId: id, timeoutMs: operationTimeoutMs })
      .then(({ results }) => results[1]?.number, String);
    const isRight = receipt === 'first' ? outcome === 1 : /has already run under this request id/.test(String(outcome));
    if (!isRight) this.report(`${id} with the receipt ${receipt} got ${outcome}`);
  }

  /** Retries the earliest and the latest payments once more with every client, and checks their keys. */
  async verify(): Promise<void> {
    const { clients, payments } = this;
    const [reader] = clients as [KeyClient];
    const options = { timeoutMs: operationTimeoutMs };
    for (const payment of new Set([...payments.slice(0, maxPayments), ...payments.slice(-clients.length)])) {
      const { id, buckets } = payment;
      await Promise.all(clients.map((client) => this.retry(client, payment)));
      const paid = (await reader.get(buckets[1], `${id}/paid`, options))?.value.toString();
      const receipts = await reader.count(buckets[0], { prefix: Buffer.from(`${id}/receipt/`), ...options });
      if (paid !== '1' || receipts !== 1) this.report(`${id} was paid ${paid} times, and has ${receipts} receipts`);
    }
  }
}
