/** The dependencies of a `Host`. Clock, randomness, bus, log and store are ports, so a simulation can supply its own. */
import type { ShardId } from '../../base/index.js';
import type { ClusterMap } from '../../protocol/wire/index.js';
import type { SnapshotFiles } from '../../storage/state-machine/index.js';
import type { ProcessStats } from './administration/status.js';
import type { HostResources } from './context.js';
import type { StartIds } from './event-loop/peers.js';
import type { TracedOperation } from './operations/metrics/operation-metrics.js';
import type { CpuState } from './operations/writes/proposal-pacing.js';
import type { DirectoryLevel } from './replicas/directory-level.js';

export type HostDeps = HostResources & {
  readonly snapshotFiles: SnapshotFiles;
  /** If absent, the node never competes for a core. */
  readonly cpu?: CpuState | undefined;
  /** Persists a copy of the map for the next start. Absent if the map never changes. */
  readonly saveMap?: (map: ClusterMap) => Promise<void>;
  /** Returns why a shard's state was dropped when the engine was rebuilt (`renewState`), or undefined if it was not. */
  readonly lostStateReason?: (shardId: ShardId) => string | undefined;
  /** Called at most once, with the reason, to restart the node on a new engine. See `StateDamageHandlerDeps`. */
  readonly renewState?: (reason: string) => void;
  /** Stops the node gracefully and starts it again. */
  readonly restart?: () => void;
  /** Absent if the map, and therefore the feature level, never changes. */
  readonly directoryLevel?: DirectoryLevel;
  /** Absent if the host is no part of a self-managing cluster. */
  readonly startIds?: StartIds;
  /** Receives the operations whose clients sent a trace context. Absent if tracing is off. */
  readonly onTraced?: ((tracedOperation: TracedOperation) => void) | undefined;
  /** The source of process metrics. Defaults to the running process. */
  readonly processStats?: ProcessStats;
  /** Called at most once. The node must stop immediately and send no more responses. */
  readonly onFatal: (error: unknown) => void;
};
