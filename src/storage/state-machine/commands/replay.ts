/**
 * Replay: copies one version into an ordered bucket with its revision and time. It requires the bucket's newest revision
 * to be `expectedRevision`, so versions are applied in order, once, and never after a write of another client. A
 * conflict reports the bucket's newest revision. Without a version, the bucket only skips to a revision.
 */
import { codeNumber, decodeRestored, emptyHead, skipIn, type Version } from '../../../protocol/wire/index.js';
import type { Effect } from './effect.js';

const conflict = codeNumber('CONFLICT');

export const replay: Effect = (writer, shard, command, before) => {
  const { revision, replayedUpTo } = shard.heads.of(command.bucketId) ?? emptyHead;
  if (revision !== command.expectedRevision || revision !== replayedUpTo)
    return { code: conflict, revision, found: false };
  const skipped = skipIn(command.value);
  if (skipped !== undefined) {
    writer.ordered.skip(shard, command, skipped);
    return { code: 0, revision: skipped, found: false };
  }
  const { versions, expiresAtMs } = decodeRestored(command.value);
  const version = versions[0] as Version;
  writer.ordered.replay(shard, command, before, version, expiresAtMs);
  return { code: 0, revision: version.revision, found: true };
};
