/** The table of commands by kind, and predicates on commands. */

import { assert, isOrderedKey } from '../../../base/index.js';
import { CommandKind, ConditionKind, type LogCommand } from '../../../protocol/wire/index.js';
import { append } from './append.js';
import { barrier } from './barrier.js';
import { deleteOrMark } from './delete.js';
import { digest } from './digest.js';
import { dropBucket } from './drop-bucket.js';
import type { CommandEffect } from './effect.js';
import { endLease } from './end-lease.js';
import { evict } from './evict.js';
import { expireLeased } from './expire-leased.js';
import { grantLease } from './grant-lease.js';
import { increment } from './increment.js';
import { isPage } from './key-page.js';
import { migrateLeased } from './migrate-leased.js';
import { purge } from './purge.js';
import { put } from './put.js';
import { reclaim } from './reclaim.js';
import { recover } from './recover.js';
import { refuse } from './refuse.js';
import { replay } from './replay.js';
import { restore } from './restore.js';
import { setUniqueFields } from './set-unique-fields.js';
import { split } from './split.js';
import { touch } from './touch.js';
import { trim } from './trim.js';

/** Every kind except fences, logged reads, and transactions and pages, which involve several keys. */
const effectsByKind: Readonly<Partial<Record<CommandKind, CommandEffect>>> = {
  [CommandKind.Put]: put,
  [CommandKind.Delete]: deleteOrMark,
  [CommandKind.Increment]: increment,
  [CommandKind.Append]: append,
  [CommandKind.Touch]: touch,
  [CommandKind.Reclaim]: reclaim,
  [CommandKind.Purge]: purge,
  [CommandKind.Evict]: evict,
  [CommandKind.Refuse]: refuse,
  [CommandKind.Trim]: trim,
  [CommandKind.Replay]: replay,
  [CommandKind.GrantLease]: grantLease,
  [CommandKind.EndLease]: endLease,
  [CommandKind.ExpireLeased]: expireLeased,
  [CommandKind.MigrateLeased]: migrateLeased,
  [CommandKind.DropBucket]: dropBucket,
  [CommandKind.Digest]: digest,
  [CommandKind.UniqueFields]: setUniqueFields,
  [CommandKind.Barrier]: barrier,
  [CommandKind.Restore]: restore,
  [CommandKind.Split]: split,
  [CommandKind.Recover]: recover,
};

export function effectOf(kind: CommandKind): CommandEffect {
  const effect = effectsByKind[kind];
  assert(effect !== undefined, () => `unexpected kind of command: ${kind}`);
  return effect;
}

/** Whether the command's key is the name of a lease. */
const isLeaseCommand = (kind: CommandKind): boolean => kind === CommandKind.GrantLease || kind === CommandKind.EndLease;

/** Whether the outcome of a command depends on the key's old value. */
export const needsOldValue = ({
  kind,
  key,
  condition,
  maxOldValueBytes,
  maxVersions,
  fullBuckets,
  keepsTtl,
}: LogCommand): boolean =>
  (kind !== CommandKind.Put &&
    kind !== CommandKind.Restore &&
    kind !== CommandKind.FenceKey &&
    !isLeaseCommand(kind) &&
    !isPage(kind)) ||
  condition !== ConditionKind.None ||
  maxOldValueBytes > 0 ||
  maxVersions > 1 ||
  fullBuckets !== undefined ||
  keepsTtl === true ||
  (isOrderedKey(key) && !isLeaseCommand(kind));

/** Whether a command reads the bytes of the old value, in a bucket without indexes. Others need its revision, expiry time and size. */
export function needsOldBytes({
  kind,
  key,
  condition,
  maxOldValueBytes,
  maxVersions,
  fullBuckets,
}: LogCommand): boolean {
  if (condition === ConditionKind.Value || maxOldValueBytes > 0 || isOrderedKey(key)) return true;
  switch (kind) {
    case CommandKind.Purge:
    case CommandKind.Evict:
    case CommandKind.Refuse:
    case CommandKind.Exists:
      return false;
    case CommandKind.Delete:
    case CommandKind.Reclaim:
    case CommandKind.ExpireLeased:
      return maxVersions > 1;
    case CommandKind.Put:
      return maxVersions > 1 || fullBuckets !== undefined;
    default:
      return true;
  }
}

/** Whether the command addresses a key. A page is addressed by its first one. */
export const hasKey = ({ kind }: LogCommand): boolean =>
  kind === CommandKind.Restore ||
  kind === CommandKind.RestorePage ||
  (kind !== CommandKind.Transaction && kind < CommandKind.DropBucket);

/** Whether the command still has an effect after its bucket was dropped, as ending an orphaned lease does. */
export const outlivesBucket = ({ kind }: LogCommand): boolean =>
  kind === CommandKind.DropBucket || kind === CommandKind.Reclaim || kind === CommandKind.EndLease;
