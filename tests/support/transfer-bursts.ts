/**
 * Bursts of independent transactions in every combination of buckets, request id and outcome, and their exact check.
 * A transfer increments two keys that no other uses, so their values are the number of times that each half was applied.
 *
 * Invariants:
 * 1. Both keys of a transfer are 1 if it was acknowledged, and 0 if it was refused or failed with `happened: no`.
 * 2. With an unknown outcome, they are equal and at most 1.
 * 3. A request id gives its first outcome to every client, also once the comparison that refused it would hold.
 * 4. The counter that some transfers share has one increment for each of them that was applied.
 */
import type { KeyClient } from '../../src/client/core/index.js';
import type { TransactionRequest, TransactionWork } from '../../src/protocol/calls/index.js';

/** The buckets that the cluster must have. */
export const transferBuckets = [{ name: 'payers' }, { name: 'payees' }, { name: 'postings', ordered: true }] as const;

/** The buckets of a transfer's two keys, and whether the keys have one hash tag. */
const shapes = [
  ['payers', 'payers', true],
  ['payers', 'payers', false],
  ['payers', 'payees', false],
  ['postings', 'payees', false],
  ['payees', 'postings', false],
] as const;
const kinds = ['plain', 'shared', 'plain', 'refused', 'plain', 'shared', 'impossible'] as const;
/** The lengths have no common factor, so this many consecutive transfers have every shape and kind, with and without an id. */
export const transfersPerCycle = 2 * shapes.length * kinds.length;

type BucketKey = { readonly bucket: string; readonly key: string };
type Transfer = {
  readonly name: string;
  readonly kind: (typeof kinds)[number];
  readonly keys: readonly [BucketKey, BucketKey];
  readonly requestId: string | undefined;
  /** Undefined while it is unknown. */
  isApplied?: boolean;
  firstResponse?: string;
};
type TransferClient = Pick<KeyClient, 'transact' | 'get' | 'put'>;
/** The errors of a released client are of another class. */
type ClientError = { readonly code?: string; readonly happened?: string };

const concurrentReads = 64;

export class TransferBursts {
  readonly counts = { ok: 0, failed: 0, unknown: 0 };
  private readonly transfers: Transfer[] = [];
  private burstCount = 0;
  private readonly sharedCounter: BucketKey;
  /** It holds text, so incrementing it fails. */
  private readonly textKey: BucketKey;
  /** The key that refused transfers require, in each bucket. It is written only at the end. */
  private readonly lateKey: string;

  /** `onError` gets the errors that faults may cause. */
  constructor(
    private readonly runName: string,
    private readonly onViolation: (description: string) => void,
    private readonly onError: (description: string) => void = () => {},
  ) {
    this.sharedCounter = { bucket: 'payees', key: `${runName}/shared` };
    this.textKey = { bucket: 'payees', key: `${runName}/text` };
    this.lateKey = `${runName}/late`;
  }

  get size(): number {
    return this.transfers.length;
  }

  /** Must succeed before the first burst. */
  async prepare(client: TransferClient): Promise<void> {
    await client.put(this.textKey.bucket, this.textKey.key, 'text');
  }

  /** Starts `count` new transfers at once, and repeats two request ids: an old one, and the latest, which may still be in flight. */
  async burst(client: TransferClient, count: number, timeoutMs: number): Promise<void> {
    const repeated = [this.transfers[2 * this.burstCount++], ...this.transfers.slice(-2)].filter(
      (transfer): transfer is Transfer => transfer?.requestId !== undefined,
    );
    const transfers = Array.from({ length: count }, () => this.add());
    await Promise.all([...transfers, ...repeated].map((transfer) => this.send(client, transfer, timeoutMs)));
  }

  private add(): Transfer {
    const number = this.transfers.length;
    const name = `${this.runName}/${number}`;
    const [from, to, isOneShard] = shapes[number % shapes.length] as (typeof shapes)[number];
    const stem = isOneShard ? `{${name}}` : name;
    const transfer: Transfer = {
      name: `${name} from ${from} to ${to}`,
      kind: kinds[number % kinds.length] as Transfer['kind'],
      keys: [
        { bucket: from, key: `${stem}/debit` },
        { bucket: to, key: `${stem}/credit` },
      ],
      requestId: number % 2 === 0 ? name : undefined,
    };
    this.transfers.push(transfer);
    return transfer;
  }

  private requestOf({ kind, keys }: Transfer): TransactionRequest {
    const extraKeys = { plain: [], refused: [], shared: [this.sharedCounter], impossible: [this.textKey] }[kind];
    return {
      if: kind === 'refused' ? [{ bucket: keys[0].bucket, key: this.lateKey, revision: 0, is: '!=' }] : [],
      do: [...keys, ...extraKeys].map((key): TransactionWork => ({ op: 'incr', ...key })),
    };
  }

  private async send(client: TransferClient, transfer: Transfer, timeoutMs: number): Promise<void> {
    const { name, kind, keys, requestId } = transfer;
    try {
      const options = { requestId, timeoutMs };
      const { succeeded, results } = await client.transact(keys[0].bucket, this.requestOf(transfer), options);
      const response = JSON.stringify([succeeded, results.map(({ number, revision }) => [number, revision])]);
      this.recordResponse(transfer, succeeded, response);
    } catch (error) {
      const { code, happened } = error as ClientError;
      if (code === 'BAD_REQUEST' && kind === 'impossible') return this.recordResponse(transfer, false, code);
      if (code === undefined || code === 'BAD_REQUEST' || code === 'DENIED' || code === 'NOT_FOUND')
        this.onViolation(`transfer ${name} failed with ${error}`);
      else this.onError(`transfer ${name} failed with ${error}`);
      this.counts[happened === 'no' ? 'failed' : 'unknown']++;
      // Another call with the same request id may apply the transfer.
      if (happened === 'no' && requestId === undefined) transfer.isApplied = false;
    }
  }

  private recordResponse(transfer: Transfer, isApplied: boolean, response: string): void {
    const { name, kind } = transfer;
    this.counts.ok++;
    transfer.isApplied ??= isApplied;
    transfer.firstResponse ??= response;
    if (response !== transfer.firstResponse)
      this.onViolation(`transfer ${name} got ${transfer.firstResponse}, and ${response} when it was repeated`);
    else if (isApplied !== (kind === 'plain' || kind === 'shared'))
      this.onViolation(`the ${kind} transfer ${name} got ${response}`);
  }

  /**
   * Has every client repeat the answered request ids among the first `repeatedCount` transfers, and then checks all keys.
   * No burst may be in flight. Rejects if a read fails.
   */
  async verify(clients: readonly TransferClient[], repeatedCount: number, timeoutMs: number): Promise<void> {
    const [reader] = clients as [TransferClient];
    for (const { name } of transferBuckets) await reader.put(name, this.lateKey, 'there', { timeoutMs });
    const repeated = this.transfers.slice(0, repeatedCount).filter((each) => each.requestId && each.firstResponse);
    for (const client of clients) await Promise.all(repeated.map((transfer) => this.send(client, transfer, timeoutMs)));
    for (let at = 0; at < this.transfers.length; at += concurrentReads) {
      const transfers = this.transfers.slice(at, at + concurrentReads);
      await Promise.all(transfers.map((transfer) => this.checkKeys(reader, transfer, timeoutMs)));
    }
    const sharing = this.transfers.filter(({ kind }) => kind === 'shared');
    const min = sharing.filter(({ isApplied }) => isApplied === true).length;
    const max = sharing.filter(({ isApplied }) => isApplied !== false).length;
    const count = countIn(await reader.get(this.sharedCounter.bucket, this.sharedCounter.key, { timeoutMs }));
    if (!(count >= min && count <= max)) this.onViolation(`the shared counter is ${count}, not ${min} to ${max}`);
  }

  private async checkKeys(reader: TransferClient, transfer: Transfer, timeoutMs: number): Promise<void> {
    const { name, keys, isApplied } = transfer;
    const gets = keys.map((key): TransactionWork => ({ op: 'get', ...key }));
    // A transfer with an unknown outcome may still commit, so its keys must be read together.
    const entries =
      isApplied === undefined
        ? (await reader.transact(keys[0].bucket, { do: gets }, { timeoutMs })).results
        : await Promise.all(keys.map(({ bucket, key }) => reader.get(bucket, key, { timeoutMs })));
    const [debits, credits] = entries.map(countIn);
    const allowedCounts = isApplied === undefined ? [0, 1] : [Number(isApplied)];
    if (debits === credits && allowedCounts.includes(debits as number)) {
      if (debits === 1) transfer.isApplied = true;
      return;
    }
    const outcome = isApplied === undefined ? 'unknown' : isApplied ? 'acknowledged' : 'refused';
    this.onViolation(`transfer ${name} (${outcome}) was debited ${debits} times and credited ${credits} times`);
  }
}

const countIn = (entry: { readonly value?: Buffer } | undefined): number => Number(entry?.value?.toString() ?? 0);
