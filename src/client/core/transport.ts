/**
 * What the core needs of a transport: the direct one (`client/routing`) or the NATS API (`client/api`).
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
import type { CallTurn } from './calls/call.js';
import { KeyCall } from './key-call.js';
import { GetTogetherCall } from './transactions/get-together-call.js';
import type { TransactionCall } from './transactions/transaction-call.js';

export type Transport = {
  send(call: KeyCall): void;
  /** Runs a batch: several calls on one key, of which at least one writes. */
  sendInOrder(calls: readonly KeyCall[]): void;
  /** Runs one transaction, or a batch of transactions that all write one key. */
  transact(calls: readonly TransactionCall[]): void;
  /** Resolves when all that the transport was given, and is able to send, has reached the NATS server. */
  flush(): Promise<void>;
  isConnected(): boolean;
};

export function dispatchTo(transport: Transport, turn: CallTurn, clock: Clock): void {
  if (turn instanceof KeyCall) transport.send(turn);
  else if (turn instanceof GetTogetherCall) turn.start(clock);
  else if (!Array.isArray(turn)) transport.transact([turn as TransactionCall]);
  else if (turn[0] instanceof KeyCall) transport.sendInOrder(turn as KeyCall[]);
  else transport.transact(turn as TransactionCall[]);
}
