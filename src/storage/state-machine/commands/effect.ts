/** What a command does to its key: one file for each kind, found by `effectOf`. */
import { type Command, codeNumber } from '../../../protocol/wire/index.js';
import type { StoredValue } from '../records/stored-values.js';
import type { Outcome } from '../sessions/outcome.js';
import type { ShardState } from '../shards/shard-state.js';
import type { KeyWriter } from './key-writer.js';

/**
 * Deterministic: it depends on its arguments alone, "now" is the shard's log time. `before` is what the key held, whether its time is
 * over or not; `current` is that while its time is not over. A put without a condition is given neither.
 */
export type Effect<Writer = KeyWriter> = (
  writer: Writer,
  shard: ShardState,
  command: Command,
  before?: StoredValue,
  current?: StoredValue,
) => Outcome;

/** Takes the changes of keys: the shard, or whoever wants to know them first. */
export type ChangeTaker = Pick<KeyWriter, 'put' | 'remove' | 'expire'>;

/** What a write says that a transaction can have, too. */
export type KeyWrite = Pick<
  Command,
  'bucketId' | 'key' | 'value' | 'expiresAtMs' | 'maxValueBytes' | 'maxVersions' | 'versionsTtlMs'
>;

/** The effect of one. */
export type KeyEffect = (
  writer: ChangeTaker,
  shard: ShardState,
  write: KeyWrite,
  before?: StoredValue,
  current?: StoredValue,
) => Outcome;

/** There was no such key, and there is none. */
export const notFound: Outcome = { code: 0, revision: 0, found: false };

/** Nothing is done with keys of a bucket that was dropped. */
export const ofDroppedBucket: Outcome = { code: codeNumber('NOT_FOUND'), revision: 0, found: false };

/** The key stays as it is. */
export const refused = (code: number, current: StoredValue | undefined): Outcome => ({
  code,
  revision: current?.revision ?? 0,
  found: current !== undefined,
});

/** When a value ends that replaces another one in part: the time to live of the old one goes on unless the command has one. */
export const expiryAfter = (
  shard: ShardState,
  { expiresAtMs }: Pick<Command, 'expiresAtMs'>,
  current: StoredValue | undefined,
): number => shard.expiryOf(expiresAtMs) || (current?.expiresAtMs ?? 0);
