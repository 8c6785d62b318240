/** Encodes a shard's records for a backup, as self-describing JSON lines (docs/internals/data-format.md, "Backups"). */
import { isUtf8 } from 'node:buffer';
import { type BucketId, userKeyOf } from '../../../base/index.js';
import { changeNames, KeyChange, traitsOf, type Version } from '../../../protocol/wire/index.js';
import { encodedHistoryIn, type StoredValue, valueIn } from '../records/stored-values.js';
import { versionsOf } from '../records/versions.js';

/** Encodes bytes as text if they are UTF-8 and as base64 otherwise, like the rest of the API. */
const bytesField = (name: string, bytes: Buffer): object =>
  isUtf8(bytes) ? { [name]: bytes.toString() } : { [`${name}B64`]: bytes.toString('base64') };

/** Like `bytesField`, but returns the field as JSON text. */
const bytesFieldJson = (name: string, bytes: Buffer): string =>
  isUtf8(bytes) ? `"${name}":${JSON.stringify(bytes.toString())}` : `"${name}B64":"${bytes.toString('base64')}"`;

/** A version that is a deletion or an expiry has `op` instead of a value. */
const versionFields = ({ revision, writtenAtMs, kind, value, mark, ...traits }: Version): object => ({
  revision,
  ...(writtenAtMs > 0 ? { writtenAtMs } : {}),
  ...(kind === KeyChange.Put ? bytesField('value', value) : { op: changeNames[kind] }),
  ...(mark ? { mark } : {}),
  ...traitsOf(traits),
});

export type BackupLineKey = { readonly bucketId: BucketId; readonly key: Buffer };

/**
 * The lease that a key is attached to. `isUnmigrated` means that the attachment's record is from before feature level 15.
 */
export type BackupLineLease = { readonly name: Buffer; readonly isUnmigrated: boolean };

export function keyLine({ bucketId, key }: BackupLineKey, stored: StoredValue, lease?: BackupLineLease): string {
  if (lease === undefined && stored.expiresAtMs === 0 && encodedHistoryIn(stored).length === 0) {
    // This builds the same line without allocating objects.
    const value = bytesFieldJson('value', valueIn(stored));
    return `{"bucket":${bucketId},${bytesFieldJson('key', userKeyOf(key))},"revision":${stored.revision},${value}}`;
  }
  const [newestVersion, ...olderVersions] = [...versionsOf(stored)] as [Version, ...Version[]];
  const isPut = newestVersion.kind === KeyChange.Put;
  return JSON.stringify({
    bucket: bucketId,
    ...bytesField('key', userKeyOf(key)),
    ...versionFields(newestVersion),
    ...(isPut && stored.expiresAtMs > 0 ? { expiresAtMs: stored.expiresAtMs } : {}),
    ...(lease === undefined ? {} : bytesField('lease', userKeyOf(lease.name))),
    ...(isPut && stored.expiresAtMs > 0 && lease?.isUnmigrated === false ? { isOwnExpiry: true } : {}),
    ...(olderVersions.length === 0 ? {} : { history: olderVersions.map(versionFields) }),
  });
}

/** A line that cancels what an earlier backup has of the key. */
export const goneLine = ({ bucketId, key }: BackupLineKey): string =>
  JSON.stringify({ bucket: bucketId, ...bytesField('key', userKeyOf(key)), gone: true });

export const leaseLine = (bucketId: BucketId, name: Buffer, ttlMs: number): string =>
  JSON.stringify({ bucket: bucketId, ...bytesField('lease', userKeyOf(name)), ttlMs });

export const lockLine = (attempt: Buffer): string =>
  JSON.stringify({ attempt: attempt.toString('base64'), isOpen: true });
export const decisionLine = (attempt: Buffer, branch: number): string =>
  JSON.stringify({ attempt: attempt.toString('base64'), branch });
