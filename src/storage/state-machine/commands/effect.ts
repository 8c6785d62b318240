/** The interface of a command's effect on the state. Each kind of command has its own file, and a row in `command-kinds.ts`. */
import { codeNumber, type LogCommand, type WriteFlags } from '../../../protocol/wire/index.js';
import type { StoredValue } from '../records/stored-values.js';
import type { Outcome } from '../sessions/outcome.js';
import type { ShardState } from '../shards/shard-state.js';
import type { BucketWriter } from './writers/bucket-writer.js';
import type { KeyWriter } from './writers/key-writer.js';

/**
 * An effect is deterministic: it depends only on its arguments, and "now" is the shard's log time. `previous` is the
 * key's stored value, even if expired. `current` is the same value, or undefined if it has expired. A put without a
 * condition or a write flag may get neither.
 */
export type CommandEffect<Writer = KeyWriter> = (
  writer: Writer,
  shard: ShardState,
  command: LogCommand,
  previous?: StoredValue,
  current?: StoredValue,
) => Outcome;

/** Receives the changes of keys: either the shard's writer, or a recorder that only plans them. */
export type KeyChangeSink = { writerOf(key: Buffer): Pick<BucketWriter, 'put' | 'remove' | 'expire'> };

/** The fields that a single write and an operation of a transaction have in common. */
export type KeyWrite = Pick<
  LogCommand,
  | 'bucketId'
  | 'key'
  | 'value'
  | 'expiresAtMs'
  | 'maxValueBytes'
  | 'maxVersions'
  | 'versionsTtlMs'
  | keyof WriteFlags
  | 'lease'
> &
  Partial<Pick<LogCommand, 'condition' | 'expectedRevision'>>;

/** The effect of a `KeyWrite`. */
export type KeyEffect = (
  writer: KeyChangeSink,
  shard: ShardState,
  write: KeyWrite,
  previous?: StoredValue,
  current?: StoredValue,
) => Outcome;

/** The outcome when the key did not exist and was not created. */
export const notFoundOutcome: Outcome = { code: 0, revision: 0, found: false };

/** The outcome of a command on a dropped bucket. */
export const droppedBucketOutcome: Outcome = { code: codeNumber('NOT_FOUND'), revision: 0, found: false };

/** The outcome of a refused command, which leaves the key unchanged. */
export const refusedOutcome = (code: number, current: StoredValue | undefined): Outcome => ({
  code,
  revision: current?.revision ?? 0,
  found: current !== undefined,
});
