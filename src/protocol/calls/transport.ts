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
import type { CallTurn } from './call.js';
import { KeyCall } from './key-call.js';
import { GetTogetherCall } from './transactions/get-together-call.js';
import { asTransaction, type BucketTraits } from './transactions/stand-ins.js';
import type { TransactionCall } from './transactions/transaction-call.js';

/** Keys with equal labels are in one shard. Undefined for a key on which no mixed batch can run. */
export type ShardLabeler = (bucket: string, key: Buffer) => string | number | undefined;

export type Transport = BucketTraits & {
  send(call: KeyCall): void;
  /** Runs a batch: several calls on one key, of which at least one writes. */
  sendInOrder(calls: readonly KeyCall[]): void;
  /** Runs one transaction, or a batch of transactions that all write one key, or a mixed batch. */
  transact(calls: readonly TransactionCall[]): void;
  readonly shardLabelOf: ShardLabeler;
  /** Resolves when all that the transport was given, and is able to send, has reached the NATS server. */
  flush(): Promise<void>;
  isConnected(): boolean;
};

export function dispatchTo(transport: Transport, turn: CallTurn, clock: Clock): void {
  if (Array.isArray(turn)) {
    if (turn[0] instanceof KeyCall && !turn[0].isInMixedBatch) transport.sendInOrder(turn as KeyCall[]);
    else transport.transact(turn.map(asTransaction));
  } else if (turn instanceof KeyCall) transport.send(turn);
  else if (turn instanceof GetTogetherCall && !turn.isInMixedBatch) turn.start(clock);
  else transport.transact([asTransaction(turn)]);
}
