/**
 * Lock resolution for a shard leader that holds a transaction's locks: requests to the primary shard and to the other
 * participants.
 */

import { readOperation } from '../../protocol/calls/index.js';
import { Branch, type Decision, type KeyLock, OperationKind } from '../../protocol/wire/index.js';
import type { Coordinator } from './coordinator.js';
import type { SubmitOperation } from './steps.js';

/** The timeout is short because an operation is waiting for the lock. */
const requestTimeoutMs = 1000;

export class PrimaryClient {
  /** @internal */
  constructor(
    private readonly submit: SubmitOperation,
    private readonly coordinator: Pick<Coordinator, 'sendDecisionToShards' | 'abortUnlessDecided'>,
  ) {}

  /** Reads the primary shard's decision for the attempt; `None` if it has not committed so far. */
  async decisionFor({ home, attempt }: KeyLock): Promise<Branch> {
    const readDecision = readOperation(
      home.bucketId,
      home.key,
      { consistency: 'linearizable' },
      OperationKind.Decision,
    );
    const { found, number } = await this.submit({ ...readDecision, value: attempt }, requestTimeoutMs);
    return found ? (number as Branch) : Branch.None;
  }

  /** Like `decisionFor`, but aborts an undecided attempt, so the result is final. */
  async settle({ home, attempt }: KeyLock): Promise<Branch> {
    return this.coordinator.abortUnlessDecided(home, attempt, requestTimeoutMs);
  }

  /** Sends the decision to the other shards, and resolves once they have applied it. */
  async finish({ home, attempt, keys, branch }: Decision & { readonly attempt: Buffer }): Promise<void> {
    await this.coordinator.sendDecisionToShards(home, attempt, keys, branch);
  }
}
