/** The table of commands: what each kind does, and what applying it requires. */

import { assert } from '../../../base/index.js';
import {
  CommandKind,
  ConditionKind,
  hasWriteFlags,
  type LogCommand,
  replayedValueOf,
} from '../../../protocol/wire/index.js';
import { migrateLeased } from '../formats/format-14-leases.js';
import { layoutOf } from '../records/bucket-layouts.js';
import type { StoredValue } from '../records/stored-values.js';
import type { ShardState } from '../shards/shard-state.js';
import type { CommandEffect, KeyEffect } from './effect.js';
import { append } from './effects/append.js';
import { barrier } from './effects/barrier.js';
import { deleteOrMark } from './effects/delete.js';
import { digest } from './effects/digest.js';
import { dropBucket } from './effects/drop-bucket.js';
import { endLease } from './effects/end-lease.js';
import { evict } from './effects/evict.js';
import { expireLeased } from './effects/expire-leased.js';
import { grantLease } from './effects/grant-lease.js';
import { increment } from './effects/increment.js';
import { purge } from './effects/purge.js';
import { put } from './effects/put.js';
import { reclaim } from './effects/reclaim.js';
import { recover } from './effects/recover.js';
import { refuse } from './effects/refuse.js';
import { replay } from './effects/replay.js';
import { restore } from './effects/restore.js';
import { setUniqueFields } from './effects/set-unique-fields.js';
import { split } from './effects/split.js';
import { touch } from './effects/touch.js';
import { trim } from './effects/trim.js';
import { plannedChange } from './writers/planned-change.js';

type CommandDefinition = {
  /** Undefined for the kinds that `Applier` handles itself: reads, pages, fences and transaction steps. */
  readonly effect: CommandEffect | undefined;
  /** Whether the command addresses a key, and so waits for a lock on it. A page is addressed by its first key. */
  readonly hasKey: boolean;
  /** Whether `key` decides which shard the command belongs to after a split. */
  readonly isRoutedByKey: boolean;
  /** Whether `key` is the name of a lease, which has no record among the bucket's data. */
  readonly namesLease: boolean;
  /** Whether `value` is a page of records (`key-page.ts`). */
  readonly isPage: boolean;
  /** Whether the command only reads its key (`logged-read.ts`). */
  readonly isRead: boolean;
  /** Whether the outcome depends on the key's old value even if no option of the command asks for it. */
  readonly needsOldValue: boolean;
  /** Whether the effect reads the bytes of the old value, and not only its revision, expiry time and size. */
  readonly needsOldBytes: (command: LogCommand) => boolean;
  /** Whether the command still has an effect after its bucket was dropped, as ending an orphaned lease does. */
  readonly outlivesBucket: boolean;
  /** Whether the outcome's `number` is free to carry the write time of the new version. */
  readonly reportsWriteTime: boolean;
  /** The new value that the command would write, if any. Quotas and unique indexes check it. */
  readonly newValue: (
    shard: ShardState,
    command: LogCommand,
    previous: StoredValue | undefined,
    current: StoredValue | undefined,
  ) => Buffer | undefined;
};

const never = (): boolean => false;
const keepsHistory = ({ maxVersions }: LogCommand): boolean => maxVersions > 1;
const keepsHistoryOrHasQuota = (command: LogCommand): boolean =>
  keepsHistory(command) || command.fullBuckets !== undefined;

const plannedValueOf =
  (effect: KeyEffect): CommandDefinition['newValue'] =>
  (shard, command, previous, current) =>
    plannedChange(effect, shard, command, previous, current).plan?.value;

/** The defaults of a command on the whole shard or on a whole bucket. */
const shardCommandDefaults: CommandDefinition = {
  effect: undefined,
  hasKey: false,
  isRoutedByKey: false,
  namesLease: false,
  isPage: false,
  isRead: false,
  needsOldValue: true,
  needsOldBytes: () => true,
  outlivesBucket: false,
  reportsWriteTime: false,
  newValue: () => undefined,
};
const keyCommandDefaults: CommandDefinition = { ...shardCommandDefaults, hasKey: true, isRoutedByKey: true };
const leaseCommandDefaults: CommandDefinition = { ...keyCommandDefaults, namesLease: true, needsOldValue: false };
const pageCommandDefaults: CommandDefinition = { ...keyCommandDefaults, isPage: true, needsOldValue: false };

const definitions: Readonly<Record<CommandKind, CommandDefinition>> = {
  [CommandKind.Put]: {
    ...keyCommandDefaults,
    effect: put,
    needsOldValue: false,
    needsOldBytes: keepsHistoryOrHasQuota,
    reportsWriteTime: true,
    newValue: (_shard, { value }) => value,
  },
  [CommandKind.Delete]: {
    ...keyCommandDefaults,
    effect: deleteOrMark,
    needsOldBytes: keepsHistory,
    reportsWriteTime: true,
  },
  [CommandKind.Increment]: { ...keyCommandDefaults, effect: increment, newValue: plannedValueOf(increment) },
  [CommandKind.Append]: { ...keyCommandDefaults, effect: append, newValue: plannedValueOf(append) },
  [CommandKind.Touch]: { ...keyCommandDefaults, effect: touch },
  [CommandKind.Reclaim]: { ...keyCommandDefaults, effect: reclaim, needsOldBytes: keepsHistory, outlivesBucket: true },
  [CommandKind.Purge]: { ...keyCommandDefaults, effect: purge, needsOldBytes: never },
  [CommandKind.Evict]: { ...keyCommandDefaults, effect: evict, needsOldBytes: never },
  [CommandKind.Refuse]: { ...keyCommandDefaults, effect: refuse, needsOldBytes: never },
  [CommandKind.Trim]: { ...keyCommandDefaults, effect: trim },
  [CommandKind.Replay]: {
    ...keyCommandDefaults,
    effect: replay,
    newValue: (_shard, { value }) => replayedValueOf(value),
  },
  [CommandKind.PutPage]: pageCommandDefaults,
  [CommandKind.Get]: { ...keyCommandDefaults, isRead: true },
  [CommandKind.Exists]: { ...keyCommandDefaults, isRead: true, needsOldBytes: never },
  [CommandKind.FenceKey]: { ...keyCommandDefaults, needsOldValue: false },
  // The keys of a transaction are in its step.
  [CommandKind.Transaction]: shardCommandDefaults,
  [CommandKind.GrantLease]: { ...leaseCommandDefaults, effect: grantLease },
  [CommandKind.EndLease]: { ...leaseCommandDefaults, effect: endLease, outlivesBucket: true },
  [CommandKind.ExpireLeased]: { ...keyCommandDefaults, effect: expireLeased, needsOldBytes: keepsHistory },
  [CommandKind.MigrateLeased]: { ...keyCommandDefaults, effect: migrateLeased },
  [CommandKind.DropBucket]: { ...shardCommandDefaults, effect: dropBucket, outlivesBucket: true },
  [CommandKind.Digest]: { ...shardCommandDefaults, effect: digest },
  [CommandKind.UniqueFields]: { ...shardCommandDefaults, effect: setUniqueFields },
  [CommandKind.Barrier]: { ...shardCommandDefaults, effect: barrier },
  [CommandKind.Restore]: { ...keyCommandDefaults, effect: restore, needsOldValue: false },
  [CommandKind.RestorePage]: pageCommandDefaults,
  [CommandKind.Split]: { ...shardCommandDefaults, effect: split },
  [CommandKind.Recover]: { ...shardCommandDefaults, effect: recover },
  [CommandKind.Fence]: { ...shardCommandDefaults, isRoutedByKey: true },
};

/** A kind of a newer version gets the defaults, so that the node stops at the entry's feature level, with a clear message. */
export const definitionOf = (kind: CommandKind): CommandDefinition => definitions[kind] ?? shardCommandDefaults;

export function effectOf(kind: CommandKind): CommandEffect {
  const { effect } = definitionOf(kind);
  assert(effect !== undefined, () => `unexpected kind of command: ${kind}`);
  return effect;
}

/** Whether the outcome of a command depends on the key's old value. Hot path. */
export function needsOldValue(command: LogCommand): boolean {
  const definition = definitionOf(command.kind);
  return (
    definition.needsOldValue ||
    command.condition !== ConditionKind.None ||
    command.maxOldValueBytes > 0 ||
    command.maxVersions > 1 ||
    command.fullBuckets !== undefined ||
    hasWriteFlags(command) ||
    (layoutOf(command.key).needsOldRecord && !definition.namesLease)
  );
}

/** Whether a command reads the bytes of the old value, in a bucket without indexes. */
export const needsOldBytes = (command: LogCommand): boolean =>
  command.condition === ConditionKind.Value ||
  command.maxOldValueBytes > 0 ||
  layoutOf(command.key).needsOldRecord ||
  definitionOf(command.kind).needsOldBytes(command);
