/** The line format of a backup's data files, and its conversion to restorable keys. */
import { type MemberExpiries, RingraftError } from '../../../base/index.js';
import {
  changeOfName,
  KeyChange,
  type Mark,
  type RestoredKey,
  traitsOf,
  type Version,
  type VersionTraits,
} from '../../../protocol/wire/index.js';

type VersionLine = VersionTraits & {
  readonly revision?: number;
  readonly writtenAtMs?: number;
  /** The kind of change, such as a deletion, if this version of the key has no value. */
  readonly op?: string;
  /** The kind of marker that a removal left in an ordered bucket. */
  readonly mark?: Mark;
  readonly value?: string;
  readonly valueB64?: string;
};

export type BackupLine = VersionLine & {
  readonly bucket: number;
  readonly key?: string;
  readonly keyB64?: string;
  readonly expiresAtMs?: number;
  readonly history?: readonly VersionLine[];
  /** With a key, the lease that the key is attached to. Without a key, the line describes the lease itself. */
  readonly lease?: string;
  readonly leaseB64?: string;
  /**
   * Whether the writer of a leased key set `expiresAtMs`. Without this flag, the time may come from the bucket's TTL.
   */
  readonly isOwnExpiry?: boolean;
  readonly ttlMs?: number;
  /** If true, the key's lines in older backups no longer apply, and it has no new value. */
  readonly gone?: boolean;
  /** All values of a key in a leaderless bucket that has siblings. */
  readonly siblings?: readonly { readonly value?: string; readonly valueB64?: string }[];
  /** The expiry times in a leaderless set or map whose members or fields do not all expire together. */
  readonly memberExpiries?: MemberExpiries;
};

const bytesOf = (text: string | undefined, base64: string | undefined): Buffer | undefined => {
  if (text !== undefined) return Buffer.from(text);
  return base64 === undefined ? undefined : Buffer.from(base64, 'base64');
};

export const keyIn = ({ key, keyB64 }: BackupLine): Buffer | undefined => bytesOf(key, keyB64);
export const leaseIn = ({ lease, leaseB64 }: BackupLine): Buffer | undefined => bytesOf(lease, leaseB64);
export const valueIn = ({ value, valueB64 }: Pick<VersionLine, 'value' | 'valueB64'>): Buffer =>
  bytesOf(value, valueB64) ?? Buffer.alloc(0);

const versionIn = (line: VersionLine): Version => ({
  revision: line.revision ?? 0,
  writtenAtMs: line.writtenAtMs ?? 0,
  kind: line.op === undefined ? KeyChange.Put : (changeOfName(line.op) ?? KeyChange.Delete),
  value: valueIn(line),
  ...(line.mark ? { mark: line.mark } : {}),
  ...traitsOf(line),
});

/**
 * Returns undefined if there is nothing to restore: the line has no key, or the key is gone, or it has expired and has
 * no history.
 */
export function restoredKey(line: BackupLine, floor: number, nowMs: number): RestoredKey | undefined {
  const key = keyIn(line);
  if (key === undefined || line.gone === true) return undefined;
  const { expiresAtMs, history = [] } = line;
  const isExpired = expiresAtMs !== undefined && expiresAtMs <= nowMs;
  if (isExpired && history.length === 0) return undefined;
  const lease = leaseIn(line);
  return {
    key,
    versions: [versionIn(line), ...history.map(versionIn)],
    floor,
    expiresAtMs: expiresAtMs ?? 0,
    ...(lease === undefined ? {} : { lease }),
  };
}

export function* parseLines(text: string, file: string): Generator<BackupLine> {
  for (let lineStart = 0; lineStart < text.length;) {
    const end = text.indexOf('\n', lineStart);
    if (end < 0) throw new RingraftError('CORRUPT', `${file} is damaged (its last line is truncated)`);
    try {
      yield JSON.parse(text.slice(lineStart, end)) as BackupLine;
    } catch (cause) {
      throw new RingraftError('CORRUPT', `${file} is damaged (a line is not valid JSON)`, { cause });
    }
    lineStart = end + 1;
  }
}
