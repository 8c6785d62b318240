export type { SystemRecord, SystemShard } from './administration/system-shard.js';
export * from './disks/disk-room.js';
export type { Group } from './groups/group.js';
export type { HostLimits, HostOptions } from './groups/options.js';
export * from './host.js';
export { allShards, arcOf, isPlacedOn, LocalMap } from './map/local-map.js';
export type { Work } from './operations/work-meter.js';
export type { DirectoryLevel } from './replicas/directory-level.js';
export { type LogFacts, logFacts } from './replicas/log-facts.js';
