/** What the coordinators, anti-entropy and the readers for watches and backups share on one node. */
import type { Runtime } from '../../base/index.js';
import type { MapBucket } from '../../protocol/wire/index.js';
import type { LeaderlessStore } from '../../storage/state-machine/index.js';
import type { ClockPoll } from './nodes/clock-poll.js';
import type { ClusterTime } from './nodes/cluster-time.js';
import type { HybridClock } from './nodes/hybrid-clock.js';
import type { LeaderlessPeers } from './nodes/peers.js';
import type { PreferenceList } from './nodes/preference-list.js';
import type { Journal } from './replicas/journal.js';
import type { ReplicaSet } from './replicas/replica-set.js';
import type { LeaderlessLayout } from './replicas/shard-layout.js';

export type LeaderlessContext = Runtime & {
  readonly store: LeaderlessStore;
  readonly journal: Journal;
  readonly localReplicas: ReplicaSet;
  readonly layout: LeaderlessLayout;
  readonly peers: LeaderlessPeers;
  readonly preferenceList: PreferenceList;
  readonly clusterTime: ClusterTime;
  readonly hybridClock: HybridClock;
  readonly clockPoll: ClockPoll;
  /** The existing leaderless buckets. */
  readonly buckets: () => readonly MapBucket[];
  /** Whether the node has the memory for an update of this size. */
  readonly acceptsUpdate: (bytes: number) => boolean;
  /** Whether the memory limit allows nothing more to wait for the disk. */
  readonly isDiskBehind: () => boolean;
  /** Stops the node, unless the error is an unreadable value. */
  readonly onFatal: (error: unknown) => void;
};
