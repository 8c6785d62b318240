/** What a reader sees of the versions of a key. */
import { encodeVersions, KeyChange, type Version } from '../../../protocol/wire/index.js';
import { isLive, type StoredValue, versionsIn } from '../records/stored-values.js';
import { versionsOf } from '../records/versions.js';

export type AskedVersions =
  /** The value that the write of this revision left. */
  | { readonly revision: number }
  /** All from this one back; 0: from the newest. Beyond so many bytes there is more, but one there is always. */
  | { readonly upTo: number; readonly maxBytes: number };

/** What one costs beside its value. */
const versionOverheadBytes = 32;

type Shown = { readonly value: Buffer; readonly revision: number; readonly expiresAtMs: number } | undefined;

/** The value, or a list of versions as `encodeVersions` writes it. undefined: there is nothing of the kind. */
export function shownVersions(stored: StoredValue | undefined, nowMs: number, asked: AskedVersions): Shown {
  // Of a value without older ones nothing is left once its time is over.
  if (stored === undefined || (!isLive(stored, nowMs) && versionsIn(stored).length === 0)) return undefined;
  if ('revision' in asked) return valueOfRevision(stored, asked.revision);
  const versions: Version[] = [];
  let bytes = 0;
  let more = false;
  for (const version of versionsOf(stored)) {
    if (asked.upTo > 0 && version.revision > asked.upTo) continue;
    bytes += version.value.length + versionOverheadBytes;
    more = bytes > asked.maxBytes && versions.length > 0;
    if (more) break;
    versions.push(version);
  }
  return { value: encodeVersions({ versions, more }), revision: stored.revision, expiresAtMs: 0 };
}

function valueOfRevision(stored: StoredValue, wanted: number): Shown {
  for (const { revision, kind, value } of versionsOf(stored)) {
    if (revision !== wanted) continue;
    return kind === KeyChange.Put ? { value, revision, expiresAtMs: 0 } : undefined;
  }
  return undefined;
}
