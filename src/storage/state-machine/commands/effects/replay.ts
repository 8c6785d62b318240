/**
 * Replay: copies one version into an ordered bucket with its revision and time. It requires the bucket's newest revision
 * to be `expectedRevision`, so versions are applied in order, once, and never after a write of another client. A
 * conflict reports the bucket's newest revision. Without a version, the bucket only skips to a revision.
 */
import {
  codeNumber,
  decodeRestoredKey,
  decodeRevisionSkip,
  emptyBucketHead,
  type Version,
} from '../../../../protocol/wire/index.js';
import type { CommandEffect } from '../effect.js';

const conflictCode = codeNumber('CONFLICT');

export const replay: CommandEffect = (writer, shard, command, previous) => {
  const { revision, replayedUpTo } = shard.bucketHeads.headOf(command.bucketId) ?? emptyBucketHead;
  if (revision !== command.expectedRevision || revision !== replayedUpTo)
    return { code: conflictCode, revision, found: false };
  const skipRevision = decodeRevisionSkip(command.value);
  if (skipRevision !== undefined) {
    writer.orderedWriter.skipToRevision(shard, command, skipRevision);
    return { code: 0, revision: skipRevision, found: false };
  }
  const { versions, expiresAtMs } = decodeRestoredKey(command.value);
  const version = versions[0] as Version;
  writer.orderedWriter.replay(shard, command, previous, version, expiresAtMs);
  return { code: 0, revision: version.revision, found: true };
};
