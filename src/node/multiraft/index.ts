/** Runs all Raft replicas of a node on one event loop. */
export type { ProcessStats } from './administration/status.js';
export type { SystemRecord, SystemShard } from './administration/system-shard.js';
export * from './disks/delete-reserve.js';
export * from './disks/disk-space-monitor.js';
export type { StartIds } from './event-loop/peers.js';
export type { RaftGroup } from './groups/group.js';
export type { MemoryAdmission } from './groups/memory-admission.js';
export type { HostLimits, HostOptions } from './groups/options.js';
export * from './host.js';
export type { HostDeps } from './host-deps.js';
export { arcOf, isPlacedOn, LocalMap } from './map/local-map.js';
export type { NodeWorkload } from './operations/metrics/work-meter.js';
export type { DirectoryLevel } from './replicas/directory-level.js';
export { hasUsableState } from './replicas/forced-replicas.js';
export { type LogSummary, summarizeLog } from './replicas/log-summary.js';
export * from './replicas/superseded-error.js';
