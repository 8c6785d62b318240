/**
 * What a client needs of a transport: the direct one (`router`) or the NATS API (`client/api`).
 *
 * A transport's duties:
 * 1. No method throws. Each call is settled by its `deadlineMs`, with a true `happened`. Settling a call may dispatch
 *    the next one at once, so the transport updates its own state first.
 * 2. A write carries its `writer` and `sequence` to the log, and `needsFence` is obeyed.
 * 3. The calls of a batch take effect in order, each with its own outcome and deadline. If one is given up, the
 *    transport keeps it from taking effect after a later one of the batch.
 * 4. Nothing is sent for a call that is settled or cancelled.
 */
import type { Clock } from '../../base/index.js';
import type { BulkErrorFinder } from './bulk-outcomes.js';
import type { CallTurn } from './call.js';
import type { CallDeadline } from './call-deadline.js';
import { KeyCall } from './key-call.js';
import type { Method } from './methods.js';
import { GetTogetherCall } from './transactions/get-together-call.js';
import { asTransaction, type BucketTraits } from './transactions/stand-ins.js';
import type { TransactionCall } from './transactions/transaction-call.js';
import type { ReadOptions, Settled, WriteOptions } from './types.js';

/** Keys with equal labels are in one shard. Undefined for a key on which no mixed batch can run. */
export type ShardLabeler = (bucket: string, key: Buffer) => string | number | undefined;

export type Transport = BucketTraits & {
  send(call: KeyCall): void;
  /** Runs a batch: several calls on one key, of which at least one writes. */
  sendInOrder(calls: readonly KeyCall[]): void;
  /** Runs one transaction, or a batch of transactions that all write one key, or a mixed batch. */
  sendTransactions(calls: readonly TransactionCall[]): void;
  readonly shardLabelOf: ShardLabeler;
  /** Resolves when all that the transport was given, and is able to send, has reached the NATS server. */
  flush(): Promise<void>;
  isConnected(): boolean;
};

/** What a client must know of a bucket to keep a key's lifetime in a cluster that lacks the option for it. */
export type LifetimeFallback = {
  readonly bucketTtlMs: number;
  readonly isOrdered: boolean;
  readonly canKeepTtl: boolean;
  /** The login must send the key in the subject, which limits the leases that it may name. */
  readonly isKeyRestricted?: boolean;
  /** The clock that expiry times refer to. */
  readonly wallMs: () => number;
};

/** Gives each request the time that its call has left. */
export type StepSource = Pick<CallDeadline, 'nextStep'>;

/** What the client class needs of a transport, beyond what its scheduler does. */
export type ClientTransport = Transport & {
  /** The `max_payload` of the NATS server. */
  readonly maxPayloadBytes: number;
  /** Whether `close` must wait for the writes in flight, because one may need the connection again. */
  readonly hasUnsentWrites: boolean;
  /** Undefined, at once or as the result, if the cluster takes `keepLifetime`. `key` is one that the login may read. */
  lifetimeFallback(bucket: string, key: Buffer, steps: StepSource): Promise<LifetimeFallback | undefined> | undefined;
  /** Only a transport that looks up buckets has this and `checkBulk`. */
  readonly findBulkError?: BulkErrorFinder;
  /** Passes the outcomes on, or rejects if the bucket's absence or its kind is why every operation was refused. */
  checkBulk?<T>(bucket: string, outcomes: Promise<Settled<T>[]>, shared?: SharedByBulk): Promise<Settled<T>[]>;
  /** Fails the calls that it has with CLOSED, and closes the connection if it owns it. */
  close(): Promise<void>;
};

/** What the operations of a `getMany`, `putMany` or `deleteMany` have in common. */
export type SharedByBulk = { readonly method: Method<unknown>; readonly options: ReadOptions & WriteOptions };

export function dispatchTo(transport: Transport, turn: CallTurn, clock: Clock): void {
  if (Array.isArray(turn)) {
    if (turn[0] instanceof KeyCall && !turn[0].isInMixedBatch) transport.sendInOrder(turn as KeyCall[]);
    else transport.sendTransactions(turn.map(asTransaction));
  } else if (turn instanceof KeyCall) transport.send(turn);
  else if (turn instanceof GetTogetherCall && !turn.isInMixedBatch) turn.start(clock);
  else transport.sendTransactions([asTransaction(turn)]);
}
