import type { RaftEntry } from '../../../raft/index.js';

/** Admission control by the node's memory limit, for the components that accept writes and log entries. */
export type MemoryAdmission = {
  /** Returns why a write is refused now, given the bytes already in flight, or undefined if it is accepted. */
  writeRefusalReason(bytes: number, inflightBytes: number): string | undefined;
  /** Whether a follower may accept these entries. If not, it drops them and the leader resends them. */
  acceptsEntries(entries: readonly Pick<RaftEntry, 'data'>[]): boolean;
  /** The fraction of its configured size that the value cache may have now. */
  readonly cacheFraction: number;
  readonly counters: Readonly<Record<string, number>>;
};
