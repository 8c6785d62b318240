import type { RaftEntry } from '../../../raft/index.js';

/** Admission control by the node's memory limit, for the components that accept writes and log entries. */
export type MemoryAdmission = {
  /** Returns why a write is refused now, given the bytes already in flight, or undefined if it is accepted. */
  writeRefusalReason(bytes: number, inflightBytes: number): string | undefined;
  /** Whether a follower may accept these entries. If not, it drops them and the leader resends them. */
  acceptsEntries(entries: readonly Pick<RaftEntry, 'data'>[]): boolean;
  /**
   * Whether so much waits for the disk that the leaderless replicas must take no more. `pendingWriteBytes` is what their
   * store has yet to write. Their writes complete without this node's disk, so nothing else slows them down.
   */
  isDiskBehind(pendingWriteBytes: number): boolean;
  /** Whether a leaderless replica may store an update from another node. If not, anti-entropy brings it later. */
  acceptsUpdate(bytes: number, pendingWriteBytes: number): boolean;
  /** The fraction of its configured size that the value cache may have now. */
  readonly cacheFraction: number;
  readonly counters: Readonly<Record<string, number>>;
};
