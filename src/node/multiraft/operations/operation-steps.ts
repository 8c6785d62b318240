/** Where the time of an operation went that was answered, by when it got ahead. */
import { type Moment, msBetween } from '../../../base/index.js';
import { ConsistencyLevel, type OperationStep } from '../../../protocol/wire/index.js';
import type { PendingOperation, ReadSteps, WriteSteps } from '../groups/pending.js';
import { isRead } from './validator.js';

export type StepTimes = Partial<Record<OperationStep, number>>;

/** Whether it went through the shard's leader; others ask the state at once, or have no leader. */
function isLed({ operation, steps }: PendingOperation): boolean {
  if (steps !== undefined) return steps !== 'leaderless';
  const { level } = operation;
  return !isRead(operation) || (level !== ConsistencyLevel.One && level !== ConsistencyLevel.Quorum);
}

/** Each with its end; undefined: it did not end. */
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

/** Undefined: it has no such steps. */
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
    // What it had passed before a transaction had its key took no more time.
    const ms = msBetween(since, endedAt ?? answeredAt);
    times[step] = ms;
    if (endedAt === undefined) return times;
    if (ms > 0) since = endedAt;
  }
  // It was found, and waited for its turn to be sent.
  times.answerMs = msBetween(since, answeredAt);
  return times;
}

/** Until a write was an entry of the log, or a read was known to show the newest; undefined: it did not get there, or has no such steps. */
export function waitedMsOf({ operation, steps, takenAt }: PendingOperation): number | undefined {
  if (steps === 'leaderless') return undefined;
  const until = isRead(operation)
    ? (steps as ReadSteps | undefined)?.appliedAt
    : (steps as WriteSteps | undefined)?.proposedAt;
  return until === undefined ? undefined : msBetween(takenAt, until);
}
