/**
 * Checks the freshness guarantees of reads by their revisions, which grow with every write of a key:
 * 1. A linearizable read, and likewise a write, reflects everything that was acknowledged or returned by a linearizable
 *    read before it began.
 * 2. A client's reads at `one` never return anything older than that client has read or written (monotonic reads,
 *    read-your-writes). The NATS API does not promise this across nodes.
 * 3. A read that reports a staleness bound reflects everything that was acknowledged at least that long before it
 *    began.
 * 4. A value that is read comes from a write that was called earlier and did not definitely fail. Each revision has one
 *    value.
 */

import {
  abbreviate,
  CompletedMaximum,
  describeCall,
  describeOperation,
  type HistoryViolation,
  inCallOrder,
  isAcknowledged,
  isLinearizableRead,
  keyName,
  mergeRetries,
  type RankedOperation,
  type RecordedOperation,
  revisionOf,
  valueReadBy,
} from '../../../../src/tools/checker/index.js';

/** The tolerance between the clocks of two processes that measure the same interval. */
const clockSlackMs = 2;

/** Checks the operations on one key whose only writes are puts. */
export function checkFreshness(operations: readonly RecordedOperation[]): HistoryViolation[] {
  const writes = mergeRetries(operations).filter(({ call }) => call.op === 'put');
  const acknowledged = writes.filter(isAcknowledged);
  const reads = operations.filter(({ call, outcome }) => call.op === 'get' && outcome.kind === 'ok');
  return [
    ...findStaleRead(reads, acknowledged),
    ...findSessionRegressions([...reads, ...acknowledged].filter(({ usesApi }) => !usesApi)),
    ...findStalenessBreach(reads, acknowledged),
    ...findUnwrittenRead(reads, writes),
  ];
}

const rankByRevision = (operations: readonly RecordedOperation[]): RankedOperation[] =>
  operations.map((operation) => ({ operation, rank: revisionOf(operation) }));

function violationOf(
  description: string,
  culprit: RecordedOperation,
  relatedOperations: readonly RecordedOperation[],
): HistoryViolation {
  const { workload, key } = culprit;
  return {
    workload,
    key,
    description: `${description}.`,
    operations: inCallOrder([...relatedOperations, culprit]),
    culprit,
  };
}

const describeRead = (read: RecordedOperation): string => {
  const value = valueReadBy(read);
  return `${describeCall(read.call)} of ${keyName(read.key)} by ${read.client} returned ${value === null ? 'nothing' : abbreviate(value)} (revision ${revisionOf(read)})`;
};

function findStaleRead(
  reads: readonly RecordedOperation[],
  acknowledged: readonly RecordedOperation[],
): HistoryViolation[] {
  const linearizable = rankByRevision([...reads.filter(isLinearizableRead), ...acknowledged]);
  const completed = new CompletedMaximum(linearizable);
  for (const { operation, rank } of sortByStart(linearizable)) {
    const lowerBound = completed.maxBefore(operation.startMs);
    const minRank = (lowerBound?.rank ?? 0) + (operation.call.op === 'get' ? 0 : 1);
    if (lowerBound === undefined || rank >= minRank) continue;
    const description =
      operation.call.op === 'get'
        ? `A stale answer called linearizable: the ${describeRead(operation)} after`
        : `${describeOperation(operation)} got revision ${rank} after`;
    const boundText = `revision ${lowerBound.rank} was known to ${lowerBound.operation.client}`;
    return [violationOf(`${description} ${boundText}`, operation, [lowerBound.operation])];
  }
  return [];
}

const sortByStart = (ranked: readonly RankedOperation[]): RankedOperation[] =>
  [...ranked].sort((a, b) => a.operation.startMs - b.operation.startMs);

function findSessionRegressions(operations: readonly RecordedOperation[]): HistoryViolation[] {
  const byClient = new Map<string, RecordedOperation[]>();
  for (const operation of operations) {
    const clientOperations = byClient.get(operation.client) ?? [];
    byClient.set(operation.client, clientOperations);
    clientOperations.push(operation);
  }
  return [...byClient.values()].flatMap(findSessionRegression);
}

function findSessionRegression(clientOperations: readonly RecordedOperation[]): HistoryViolation[] {
  const completed = new CompletedMaximum(rankByRevision(clientOperations));
  for (const { operation, rank } of sortByStart(rankByRevision(clientOperations))) {
    if (operation.outcome.kind !== 'ok' || operation.outcome.level !== 'one') continue;
    const lowerBound = completed.maxBefore(operation.startMs);
    if (lowerBound === undefined || rank >= lowerBound.rank) continue;
    const description = `A session went back: the ${describeRead(operation)} after the same client had ${describeOperation(lowerBound.operation)}`;
    return [violationOf(`${description} (revision ${lowerBound.rank})`, operation, [lowerBound.operation])];
  }
  return [];
}

function findStalenessBreach(
  reads: readonly RecordedOperation[],
  acknowledged: readonly RecordedOperation[],
): HistoryViolation[] {
  const completed = new CompletedMaximum(rankByRevision(acknowledged));
  for (const read of reads) {
    if (read.outcome.kind !== 'ok' || read.outcome.stalenessMs === undefined) continue;
    const { stalenessMs } = read.outcome;
    const lowerBound = completed.maxBefore(read.startMs - stalenessMs - clockSlackMs);
    if (lowerBound === undefined || revisionOf(read) >= lowerBound.rank) continue;
    const description = `Older than it says: the ${describeRead(read)}, at most ${stalenessMs} ms old, but revision ${lowerBound.rank} was acknowledged`;
    return [
      violationOf(`${description} ${Math.floor(read.startMs - lowerBound.operation.endMs)} ms before`, read, [
        lowerBound.operation,
      ]),
    ];
  }
  return [];
}

function findUnwrittenRead(
  reads: readonly RecordedOperation[],
  writes: readonly RecordedOperation[],
): HistoryViolation[] {
  const byValue = new Map(writes.map((write) => [write.call.op === 'put' ? write.call.value : '', write]));
  for (const read of reads) {
    const value = valueReadBy(read);
    if (value === null) continue;
    const write = byValue.get(value);
    if (write === undefined) return [violationOf(`The ${describeRead(read)}, which nobody wrote`, read, [])];
    if (write.outcome.kind === 'failed' || write.outcome.kind === 'refused') {
      return [violationOf(`The ${describeRead(read)}, whose write certainly did not happen`, read, [write])];
    }
    if (write.startMs > read.endMs)
      return [violationOf(`The ${describeRead(read)} before that was written`, read, [write])];
    if (isAcknowledged(write) && revisionOf(write) !== revisionOf(read)) {
      return [
        violationOf(`The ${describeRead(read)}, which was written as revision ${revisionOf(write)}`, read, [write]),
      ];
    }
  }
  return [];
}
