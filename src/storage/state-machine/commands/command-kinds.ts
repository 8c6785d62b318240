/** The table of commands by kind, and predicates on commands. */

import { assert, isOrderedKey } from '../../../base/index.js';
import { CommandKind, ConditionKind, type LogCommand } from '../../../protocol/wire/index.js';
import type { CommandEffect } from './effect.js';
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
import { isPage } from './effects/key-page.js';
import { migrateLeased } from './effects/migrate-leased.js';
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
