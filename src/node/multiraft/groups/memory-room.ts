import type { Entry } from '../../../raft/index.js';

/** The bound on the memory of a node, as those see it who bring something in. */
export type MemoryRoom = {
  /** Why a write is not taken now, beside those that are in flight; undefined: it is. */
  refusalOf(bytes: number, inflightBytes: number): string | undefined;
  /** False: they count as lost, and their leader sends them again. */
  takesEntries(entries: readonly Pick<Entry, 'data'>[]): boolean;
  readonly counters: Readonly<Record<string, number>>;
};
