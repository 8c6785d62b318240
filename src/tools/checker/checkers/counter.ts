/**
 * The checker of counters that are only incremented by 1. The returned numbers are a permutation of 1 to n that
 * respects real-time order. A read returns at least the number of increments acknowledged before it began, and at most
 * the number called before it ended.
 */

import {
  type HistoryViolation,
  inCallOrder,
  isAcknowledged,
  isLinearizableRead,
  latestEffectMs,
  mergeRetries,
  numberOf,
  type RecordedOperation,
  valueReadBy,
} from '../operation.js';
import { keyName } from '../operation-text.js';
import { CompletedMaximum, countBelow, countUpTo, type RankedOperation } from './completed-maximum.js';
import { checkIdempotency } from './idempotency.js';

/** Checks the operations on one key. */
export function checkCounter(operations: readonly RecordedOperation[]): HistoryViolation[] {
  const increments = mergeRetries(operations).filter(
    ({ call, outcome }) => call.op === 'incr' && outcome.kind !== 'failed',
  );
  const observations: RankedOperation[] = [
    ...increments.filter(isAcknowledged).map((operation) => ({ operation, rank: numberOf(operation) })),
    ...operations
      .filter(isLinearizableRead)
      .map((operation) => ({ operation, rank: Number(valueReadBy(operation) ?? '0') })),
  ];
  return [
    ...checkIdempotency(operations),
    ...findDuplicateResults(observations),
    ...findRegression(observations),
    ...findOvercount(observations, increments),
    ...findUndercount(observations, increments),
  ];
}

const describeObservation = ({ operation, rank }: RankedOperation): string =>
  operation.call.op === 'get'
    ? `the read by ${operation.client} showed ${rank}`
    : `${operation.client} was told ${rank}`;

function violationOf(
  description: string,
  culprit: RecordedOperation,
  relatedOperations: readonly RecordedOperation[],
): HistoryViolation {
  const { workload, key } = culprit;
  const operations = inCallOrder([...relatedOperations, culprit]);
  return { workload, key, description: `Counter ${keyName(key)}: ${description}.`, operations, culprit };
}

function* findDuplicateResults(observations: readonly RankedOperation[]): Iterable<HistoryViolation> {
  const byResult = new Map<number, RecordedOperation>();
  for (const { operation, rank } of observations) {
    if (operation.call.op !== 'incr') continue;
    const earlier = byResult.get(rank);
    if (earlier === undefined) byResult.set(rank, operation);
    else yield violationOf(`two increments were both answered ${rank}: one is lost`, operation, [earlier]);
  }
}

/** Reports only the first regression, because all later operations would be reported too. */
function* findRegression(observations: readonly RankedOperation[]): Iterable<HistoryViolation> {
  const completed = new CompletedMaximum(observations);
  for (const observation of [...observations].sort((a, b) => a.operation.startMs - b.operation.startMs)) {
    const lowerBound = completed.maxBefore(observation.operation.startMs);
    if (lowerBound === undefined) continue;
    const minRank = observation.operation.call.op === 'incr' ? lowerBound.rank + 1 : lowerBound.rank;
    if (observation.rank >= minRank) continue;
    yield violationOf(
      `${describeObservation(observation)} after ${describeObservation(lowerBound)}`,
      observation.operation,
      [lowerBound.operation],
    );
    return;
  }
}

/** Finds a count above the number of increments called, which means that one was applied twice. */
function findOvercount(
  observations: readonly RankedOperation[],
  increments: readonly RecordedOperation[],
): HistoryViolation[] {
  const startTimesMs = increments.map(({ startMs }) => startMs).sort((a, b) => a - b);
  for (const observation of [...observations].sort((a, b) => a.operation.endMs - b.operation.endMs)) {
    const calledCount = countUpTo(startTimesMs, observation.operation.endMs);
    if (observation.rank <= calledCount) continue;
    const previous = observations.filter(({ rank }) => rank < observation.rank).sort((a, b) => b.rank - a.rank)[0];
    const description = `${describeObservation(observation)} though only ${calledCount} increments had been asked for by then: one was counted twice`;
    return [violationOf(description, observation.operation, previous === undefined ? [] : [previous.operation])];
  }
  return [];
}

/** Finds a count below the number of acknowledged increments, even if no single response shows which one was lost. */
function findUndercount(
  observations: readonly RankedOperation[],
  increments: readonly RecordedOperation[],
): HistoryViolation[] {
  const settledTimesMs = increments.map(latestEffectMs).sort((a, b) => a - b);
  for (const observation of observations) {
    const acknowledgedCount = countBelow(settledTimesMs, observation.operation.startMs);
    if (observation.rank >= acknowledgedCount) continue;
    const latestIncrements = increments
      .filter((increment) => latestEffectMs(increment) < observation.operation.startMs)
      .sort((a, b) => b.endMs - a.endMs);
    const description = `${describeObservation(observation)} though ${acknowledgedCount} increments had been acknowledged before it began`;
    return [violationOf(description, observation.operation, latestIncrements.slice(0, 1))];
  }
  return [];
}
