/** Breaks the latency of an answered operation down into steps, from the timestamps recorded along its way. */
import { type CompactTimestamp, msBetween } from '../../../../base/index.js';
import { ConsistencyLevel, type OperationStep } from '../../../../protocol/wire/index.js';
import type { PendingNodeOperation, ReadStepTimestamps, WriteStepTimestamps } from '../../groups/pending.js';
import { isRead } from '../validation/operation-validator.js';

export type StepTimes = Partial<Record<OperationStep, number>>;

/** Whether the operation went through the shard's leader. The rest read a replica directly or are leaderless. */
function wentThroughLeader({ operation, steps }: PendingNodeOperation): boolean {
  if (steps !== undefined) return steps !== 'leaderless';
  const { level } = operation;
  return !isRead(operation) || (level !== ConsistencyLevel.One && level !== ConsistencyLevel.Quorum);
}

/** Lists the operation's steps with their end times. An end is undefined if it was not recorded. */
function stepEndsOf(
  pendingOp: PendingNodeOperation,
): readonly (readonly [OperationStep, CompactTimestamp | undefined])[] {
  if (isRead(pendingOp.operation)) {
    const steps = pendingOp.steps as ReadStepTimestamps | undefined;
    return [
      ['leaderMs', steps?.confirmedAt],
      ['stateMs', steps?.appliedAt],
      ['valueMs', steps?.foundAt],
    ];
  }
  const steps = pendingOp.steps as WriteStepTimestamps | undefined;
  return [
    ['queuedMs', steps?.proposedAt],
    ['loggedMs', steps?.durableAt],
    ['majorityMs', steps?.committedAt],
    ['appliedMs', undefined],
  ];
}

/** Returns undefined for an operation that did not go through a leader. */
export function stepTimesOf(pendingOp: PendingNodeOperation, respondedAt: CompactTimestamp): StepTimes | undefined {
  if (!wentThroughLeader(pendingOp)) return undefined;
  const { receivedAt, unlockedAt } = pendingOp;
  const stepTimes: StepTimes = {};
  let stepStart = receivedAt;
  if (unlockedAt !== undefined) {
    stepTimes.lockedMs = msBetween(stepStart, unlockedAt);
    stepStart = unlockedAt;
  }
  for (const [step, endedAt] of stepEndsOf(pendingOp)) {
    // Steps that ended before the wait for a transaction's lock count as zero.
    const durationMs = msBetween(stepStart, endedAt ?? respondedAt);
    stepTimes[step] = durationMs;
    if (endedAt === undefined) return stepTimes;
    if (durationMs > 0) stepStart = endedAt;
  }
  // The remaining time was spent in the queue of large responses.
  stepTimes.answerMs = msBetween(stepStart, respondedAt);
  return stepTimes;
}

/**
 * The time until a write was proposed, or until a read's index was applied. Undefined if the operation did not get that
 * far or has no such steps.
 */
export function waitedMsOf({ operation, steps, receivedAt }: PendingNodeOperation): number | undefined {
  if (steps === 'leaderless') return undefined;
  const waitEndedAt = isRead(operation)
    ? (steps as ReadStepTimestamps | undefined)?.appliedAt
    : (steps as WriteStepTimestamps | undefined)?.proposedAt;
  return waitEndedAt === undefined ? undefined : msBetween(receivedAt, waitEndedAt);
}
