/**
 * Restore: writes a key from a backup with its original revision. All revisions that the shard assigns afterwards are
 * higher than those assigned before the restore.
 */

import {
  codeNumber,
  decodeLease,
  decodeRestoredKey,
  KeyChange,
  type LogCommand,
  type Version,
} from '../../../../protocol/wire/index.js';
import type { VersionList } from '../../records/ordered-versions.js';
import { removedKeyExpiryMs } from '../../records/versions.js';
import type { CommandEffect } from '../effect.js';

const leaseOverCode = codeNumber('LEASE_OVER');

const leaseNameOf = ({ lease }: LogCommand): Buffer | undefined =>
  lease === undefined ? undefined : decodeLease(lease).name;

export const restore: CommandEffect = (writer, shard, command, previous) => {
  const bucketWriter = writer.writerOf(command.key);
  bucketWriter.jumpRevision(shard, command, command.expectedRevision);
  if (command.value.length === 0) return { code: 0, revision: shard.revision, found: false };
  const { versions, expiresAtMs } = decodeRestoredKey(command.value);
  const newestVersion = versions[0] as Version;
  const leaseName = leaseNameOf(command);
  const lease = leaseName === undefined ? undefined : shard.leases.find(command.bucketId, leaseName);
  if (leaseName !== undefined && lease === undefined) return { code: leaseOverCode, revision: 0, found: false };
  const recordExpiresAtMs = newestVersion.kind === KeyChange.Put ? expiresAtMs : removedKeyExpiryMs;
  bucketWriter.restore(shard, command, previous, versions as VersionList, recordExpiresAtMs);
  // An ordered key that already had this revision is still attached.
  if (lease !== undefined) writer.reattach(shard, lease, command, newestVersion.revision);
  return { code: 0, revision: newestVersion.revision, found: true };
};
