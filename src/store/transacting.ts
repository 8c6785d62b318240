/**
 * A function as one transaction: what it reads is noted, what it writes is held back, and all of it is done at once if nothing that it has
 * read has changed. Otherwise it runs again.
 */
import { type Clock, GrowingRest, isRingraftError, mapKey, type Random, RingraftError } from '../base/index.js';
import type { KeyClient, TransactionComparison, TransactionRequest, TransactionWork } from '../client/index.js';
import { type Duration, millisecondsOf } from './options.js';
import { type Coding, type TransactionCallOptions, transactionOptionsOf } from './transaction.js';

/** A bucket as far as transactions need it: whatever `store.bucket` gives. */
export type TransactedBucket<Read, Write, Key> = { readonly coding: Coding<Read, Write, Key> };

type Seen = TransactionComparison & { readonly bytes: Buffer | undefined };

/** What the function works with. Call nothing of it once the function has ended. */
export class Transacting {
  private readonly seen = new Map<string, Seen>();
  private readonly writes = new Map<string, TransactionWork>();

  constructor(
    private readonly client: Pick<KeyClient, 'get'>,
    private readonly leftMs: () => number,
  ) {}

  /** undefined: there is no such key. What was written before in the same function is there. */
  async get<Read, Write, Key>({ coding }: TransactedBucket<Read, Write, Key>, key: Key): Promise<Read | undefined> {
    const { name: bucket, keyBytes, value } = coding;
    const bytes = keyBytes(key);
    const name = `${bucket} ${mapKey(bytes)}`;
    const written = this.writes.get(name);
    if (written !== undefined) return written.op === 'put' ? value(key, Buffer.from(written.value)) : undefined;
    const known = this.seen.get(name) ?? (await this.read(bucket, bytes));
    this.seen.set(name, known);
    return known.bytes === undefined ? undefined : value(key, known.bytes);
  }

  private async read(bucket: string, key: Buffer): Promise<Seen> {
    const options = { consistency: 'linearizable', available: false, timeoutMs: this.leftMs() } as const;
    const found = await this.client.get(bucket, key, options);
    return { bucket, key, revision: found?.revision ?? 0, bytes: found?.value };
  }

  put<Read, Write, Key>(
    { coding }: TransactedBucket<Read, Write, Key>,
    key: Key,
    value: Write,
    { ttl }: { readonly ttl?: Duration } = {},
  ): void {
    const time = ttl === undefined ? {} : { ttlMs: millisecondsOf(ttl) };
    this.write({ op: 'put', bucket: coding.name, key: coding.keyBytes(key), value: coding.valueBytes(value), ...time });
  }

  delete<Read, Write, Key>({ coding }: TransactedBucket<Read, Write, Key>, key: Key): void {
    this.write({ op: 'delete', bucket: coding.name, key: coding.keyBytes(key) });
  }

  /** The last write of a key counts. */
  private write(work: TransactionWork): void {
    this.writes.set(`${work.bucket} ${mapKey(work.key as Buffer)}`, work);
  }

  /** Whether there is anything to ask for. */
  get isEmpty(): boolean {
    return this.seen.size + this.writes.size === 0;
  }

  get request(): TransactionRequest {
    return {
      if: [...this.seen.values()].map(({ bucket, key, revision }) => ({ bucket, key, revision })),
      do: [...this.writes.values()],
    };
  }

  /** That of any of its keys. */
  get bucket(): string {
    const [one] = [...this.seen.values(), ...this.writes.values()];
    return one?.bucket ?? '';
  }
}

export type TransactingParts = {
  readonly clock: Clock;
  readonly random: Random;
  readonly keys: Pick<KeyClient, 'get' | 'transact'>;
  readonly timeoutMs: number;
};

type Outcome<T> = { readonly result: T } | { readonly error: unknown };

export async function transact<T>(
  { clock, random, keys, timeoutMs }: TransactingParts,
  work: (transaction: Transacting) => Promise<T>,
  options: Pick<TransactionCallOptions, 'timeout' | 'signal'>,
): Promise<T> {
  const { timeout, signal } = options;
  const deadlineMs = clock.nowMs() + (timeout === undefined ? timeoutMs : millisecondsOf(timeout));
  const leftMs = (): number => Math.max(1, deadlineMs - clock.nowMs());
  const between = new GrowingRest(clock, random);
  for (;;) {
    signal?.throwIfAborted();
    const transaction = new Transacting(keys, leftMs);
    const outcome = await outcomeOf(work, transaction);
    if (transaction.isEmpty) return resultOf(outcome);
    // One that throws has changed nothing; but what it read may have been of several moments, and then it is not to blame.
    const { if: seen = [], do: writes = [] } = transaction.request;
    const request = { if: seen, do: 'error' in outcome ? [] : writes };
    const { succeeded } = await keys.transact(transaction.bucket, request, transactionOptionsOf({ timeout: leftMs() }));
    if (succeeded) return resultOf(outcome);
    if (clock.nowMs() + between.longestMs >= deadlineMs) {
      throw new RingraftError(
        'CONFLICT',
        'others change what the transaction reads, again and again; nothing was changed',
      );
    }
    await between.rest();
  }
}

async function outcomeOf<T>(
  work: (transaction: Transacting) => Promise<T>,
  transaction: Transacting,
): Promise<Outcome<T>> {
  try {
    return { result: await work(transaction) };
  } catch (error) {
    // A read that failed says nothing about what was read.
    if (isRingraftError(error)) throw error;
    return { error };
  }
}

function resultOf<T>(outcome: Outcome<T>): T {
  if ('error' in outcome) throw outcome.error;
  return outcome.result;
}
