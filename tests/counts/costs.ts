/** Converts counts to costs per operation, for the budget check and the report. */
import type { CopyCounts } from './copies.js';
import type { CostMetrics } from './run-child.js';
import { type ClusterCounts, valueBytes } from './workload.js';

/** The figures by name. Each is per operation, unless its name says otherwise. */
export function costsPerOperation(before: ClusterCounts, after: ClusterCounts, operations: number): CostMetrics {
  const perOperation = (countOf: (counts: ClusterCounts) => number): number =>
    (countOf(after) - countOf(before)) / operations;
  return {
    'messages, client to node': perOperation(({ legs }) => legs['client to node'].messages),
    'messages, node to node': perOperation(({ legs }) => legs['node to node'].messages),
    'messages, node to client': perOperation(({ legs }) => legs['node to client'].messages),
    'Raft messages in them': perOperation(({ raftMessages }) => raftMessages),
    'bytes, client to node': perOperation(({ legs }) => legs['client to node'].bytes),
    'bytes, node to node': perOperation(({ legs }) => legs['node to node'].bytes),
    'bytes, node to client': perOperation(({ legs }) => legs['node to client'].bytes),
    'syncs of the log': perOperation(({ storage }) => storage.syncs),
    'pieces written to the log': perOperation(({ storage }) => storage.logChunks),
    'bytes written to the log': perOperation(({ storage }) => storage.logBytes),
    ...engineWriteCostsOf(before, after, operations),
    'keys asked of the engine': perOperation(({ storage }) => storage.lookedUp),
    'keys walked in the engine': perOperation(({ storage }) => storage.iterated),
    'turns of the nodes': perOperation(({ nodeTurns }) => nodeTurns),
    'timers, client': perOperation(({ clientTimers }) => clientTimers),
    'timers, nodes': perOperation(({ nodeTimers }) => nodeTimers),
    'virtual microseconds from first to last': 1000 * perOperation(({ virtualMs }) => virtualMs),
  };
}

export const engineWriteCostsOf = (
  { storage: before }: ClusterCounts,
  { storage: after }: ClusterCounts,
  operations: number,
): CostMetrics => ({
  'batches to the engine': (after.batches - before.batches) / operations,
  'keys written to the engine': (after.mutations - before.mutations) / operations,
  'bytes written to the engine': (after.mutationBytes - before.mutationBytes) / operations,
});

export const copyCostsOf = (counts: CopyCounts, operations: number): CostMetrics => ({
  'copies of bytes': counts.copies / operations,
  'bytes copied per byte of value': counts.copied / operations / valueBytes,
  'buffers made': counts.buffers / operations,
  'bytes of buffers made': counts.bufferBytes / operations,
  'bytes to and from strings': counts.converted / operations,
});
