/**
 * Restore: writes a key from a backup with its original revision. All revisions that the shard assigns afterwards are
 * higher than those assigned before the restore.
 */

import { isOrderedKey } from '../../../base/index.js';
import {
  type Command,
  codeNumber,
  decodeLease,
  decodeRestored,
  KeyChange,
  type Version,
  withoutTraits,
} from '../../../protocol/wire/index.js';
import type { VersionList } from '../records/ordered-versions.js';
import { removedAtMs } from '../records/versions.js';
import type { Effect } from './effect.js';

const leaseOver = codeNumber('LEASE_OVER');

const leaseNameOf = ({ lease }: Command): Buffer | undefined =>
  lease === undefined ? undefined : decodeLease(lease).name;

export const restore: Effect = (writer, shard, command, before) => {
  const isOrdered = isOrderedKey(command.key);
  if (isOrdered) writer.ordered.leap(shard, command, command.expectedRevision);
  else if (command.expectedRevision > shard.revision) shard.revision = command.expectedRevision;
  if (command.value.length === 0) return { code: 0, revision: shard.revision, found: false };
  const { versions, expiresAtMs } = decodeRestored(command.value);
  const newest = versions[0] as Version;
  const name = leaseNameOf(command);
  const lease = name === undefined ? undefined : shard.leases.find(command.bucketId, name);
  if (name !== undefined && lease === undefined) return { code: leaseOver, revision: 0, found: false };
  const endMs = newest.kind === KeyChange.Put ? expiresAtMs : removedAtMs;
  if (isOrdered) writer.ordered.restore(shard, command, before, versions as VersionList, endMs);
  else writer.store(shard, command, undefined, [withoutTraits(newest), ...versions.slice(1).map(withoutTraits)], endMs);
  if (lease !== undefined) writer.hang(shard, lease, command, newest.revision);
  return { code: 0, revision: newest.revision, found: true };
};
