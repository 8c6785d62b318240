/** Produces the backup lines for the keys of a leaderless bucket, merged from the replicas on all nodes. */
import { isUtf8 } from 'node:buffer';
import { RingraftError } from '../../../base/index.js';
import type { BackupRequest, MapBucket, MergeKind } from '../../../protocol/wire/index.js';
import { isLeaderless, type LeaderlessService, memberExpiries, readViewOf } from '../../leaderless/index.js';

type MergedKeysRequest = Extract<BackupRequest, { readonly op: 'mergedKeys' }>;

const bytesField = (name: string, bytes: Buffer): object =>
  isUtf8(bytes) ? { [name]: bytes.toString() } : { [`${name}B64`]: bytes.toString('base64') };

export type MergedLines = {
  readonly lines: readonly string[];
  readonly next: string | undefined;
  readonly silent: readonly string[];
};

/** Returns about `maxBytes` of lines, and at least one key. The keys gathered from all nodes may exceed one message. */
export async function readMergedLines(
  leaderless: LeaderlessService | undefined,
  bucket: MapBucket | undefined,
  { after = '' }: MergedKeysRequest,
  nowMs: number,
  maxBytes: number,
): Promise<MergedLines> {
  if (leaderless === undefined || bucket === undefined || !isLeaderless(bucket)) {
    throw new RingraftError('NOT_FOUND', 'leaderless bucket not found on this node');
  }
  const { keys, resumeAfter, silentNodes } = await leaderless.backupReader.readPage(
    bucket.id,
    Buffer.from(after, 'base64'),
  );
  const lines: string[] = [];
  let bytes = 0;
  let lastIncludedKey: Buffer | undefined;
  for (const { key, object } of keys) {
    const { found, value, values, expiresAtMs } = readViewOf(object, bucket.merging.kind as MergeKind, '', nowMs);
    if (!found) continue;
    // A set also has several `values`, its members. They are not siblings, and `value` already contains them.
    const hasSiblings = bucket.merging.kind === 'siblings' && values.length > 1;
    const expiries = memberExpiries(object, bucket.merging.kind as MergeKind, nowMs);
    const line = JSON.stringify({
      bucket: bucket.id,
      ...bytesField('key', key),
      ...bytesField('value', value),
      ...(hasSiblings ? { siblings: values.map((sibling) => bytesField('value', sibling)) } : {}),
      ...(expiresAtMs > 0 ? { expiresAtMs } : {}),
      // Release 0.2 restores an expiry time shared by all members, and ignores `memberExpiries`.
      [typeof expiries === 'number' ? 'expiresAtMs' : 'memberExpiries']: expiries,
    });
    bytes += line.length + 1;
    if (lastIncludedKey !== undefined && bytes > maxBytes)
      return { lines, next: lastIncludedKey.toString('base64'), silent: silentNodes };
    lastIncludedKey = key;
    lines.push(line);
  }
  return { lines, next: resumeAfter?.toString('base64'), silent: silentNodes };
}
