/** Breaks the latency of an answered operation down into steps, from the timestamps recorded along its way. */
import { type Moment, msBetween } from '../../../base/index.js';
import { ConsistencyLevel, type OperationStep } from '../../../protocol/wire/index.js';
import type { PendingOperation, ReadSteps, WriteSteps } from '../groups/pending.js';
import { isRead } from './validator.js';

export type StepTimes = Partial<Record<OperationStep, number>>;

/** Whether the operation went through the shard's leader. The rest read a replica directly or are leaderless. */
function isLed({ operation, steps }: PendingOperation): boolean {
  if (steps !== undefined) return steps !== 'leaderless';
  const { level } = operation;
  return !isRead(operation) || (level !== ConsistencyLevel.One && level !== ConsistencyLevel.Quorum);
}

/** Lists the operation's steps with their end times. An end is undefined if it was not recorded. */
function endsOf(pending: PendingOperation): readonly (readonly [OperationStep, Moment | undefined])[] {
  if (isRead(pending.operation)) {
    const steps = pending.steps as ReadSteps | undefined;
    return [
      ['leaderMs', steps?.confirmedAt],
      ['stateMs', steps?.appliedAt],
      ['valueMs', steps?.foundAt],
    ];
  }
  const steps = pending.steps as WriteSteps | undefined;
  return [
    ['queuedMs', steps?.proposedAt],
    ['loggedMs', steps?.durableAt],
    ['majorityMs', steps?.committedAt],
    ['appliedMs', undefined],
  ];
}

/** Returns undefined for an operation that did not go through a leader. */
export function stepsOf(pending: PendingOperation, answeredAt: Moment): StepTimes | undefined {
  if (!isLed(pending)) return undefined;
  const { takenAt, freeAt } = pending;
  const times: StepTimes = {};
  let since = takenAt;
  if (freeAt !== undefined) {
    times.lockedMs = msBetween(since, freeAt);
    since = freeAt;
  }
  for (const [step, endedAt] of endsOf(pending)) {
    // Steps that ended before the wait for a transaction's lock count as zero.
    const ms = msBetween(since, endedAt ?? answeredAt);
    times[step] = ms;
    if (endedAt === undefined) return times;
    if (ms > 0) since = endedAt;
  }
  // The remaining time was spent in the queue of large responses.
  times.answerMs = msBetween(since, answeredAt);
  return times;
}

/**
 * The time until a write was proposed, or until a read's index was applied. Undefined if the operation did not get that
 * far or has no such steps.
 */
export function waitedMsOf({ operation, steps, takenAt }: PendingOperation): number | undefined {
  if (steps === 'leaderless') return undefined;
  const until = isRead(operation)
    ? (steps as ReadSteps | undefined)?.appliedAt
    : (steps as WriteSteps | undefined)?.proposedAt;
  return until === undefined ? undefined : msBetween(takenAt, until);
}
