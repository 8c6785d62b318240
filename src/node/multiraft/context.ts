/** What the components of a host share. Each lists only its peers and what is its own beside this. */
import type { BusRuntime } from '../../protocol/transport/index.js';
import type { LeaderlessStore, NodeMetadata, StateMachine } from '../../storage/state-machine/index.js';
import type { Wal } from '../../storage/wal/index.js';
import type { ClusterTime } from '../leaderless/index.js';
import type { DiskSpaceMonitor } from './disks/disk-space-monitor.js';
import type { RaftGroups } from './groups/groups.js';
import type { MemoryAdmission } from './groups/memory-admission.js';
import type { HostOptions } from './groups/options.js';
import type { LocalMap } from './map/local-map.js';
import type { DirectoryLevel } from './replicas/directory-level.js';

/** The part of the context that the host is given. */
export type HostResources = BusRuntime & {
  readonly wal: Wal;
  readonly store: StateMachine;
  /** A separate store for leaderless buckets, on the same engine. If absent, they are not served. */
  readonly leaderlessStore?: LeaderlessStore;
  readonly nodeMetadata: NodeMetadata;
  readonly localMap: LocalMap;
  /** If absent, the disk never counts as full. */
  readonly diskSpace?: DiskSpaceMonitor;
  /** Absent if the node has no memory limit. */
  readonly memory?: MemoryAdmission | undefined;
};

export type HostContext = HostResources & {
  readonly clock: ClusterTime;
  readonly options: HostOptions;
  readonly groups: RaftGroups;
  readonly directoryLevel: DirectoryLevel;
};
