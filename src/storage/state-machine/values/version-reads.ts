/** Reads of a key's history. */

import { encodeVersions, KeyChange, type Version } from '../../../protocol/wire/index.js';
import { newestVersionIn } from '../records/ordered-versions.js';
import { encodedHistoryIn, isLive, type StoredValue } from '../records/stored-values.js';
import { isRemoved, versionsOf } from '../records/versions.js';

export type VersionSelection =
  /** The value that was written with this revision. */
  | { readonly revision: number }
  /** A list of only the newest version, which may be a marker. An expired value has none. */
  | { readonly isLast: true }
  /**
   * The versions from `upTo` backwards, or from the newest if it is 0. The result has at most `maxBytes`, but at least
   * one version.
   */
  | { readonly upTo: number; readonly maxBytes: number };

/** The size of a version in a response, besides its value. */
const versionOverheadBytes = 32;

type VersionReadResult =
  { readonly value: Buffer; readonly revision: number; readonly expiresAtMs: number } | undefined;

/**
 * Returns the value, or a list of versions in the format of `encodeVersions`. Undefined if there is no such value or
 * history.
 */
export function selectVersions(
  stored: StoredValue | undefined,
  nowMs: number,
  selection: VersionSelection,
): VersionReadResult {
  // An expired value without history leaves nothing to read.
  if (stored === undefined || (!isLive(stored, nowMs) && encodedHistoryIn(stored).length === 0)) return undefined;
  if ('revision' in selection) return valueOfRevision(stored, selection.revision);
  if ('isLast' in selection) {
    if (!isLive(stored, nowMs) && !isRemoved(stored)) return undefined;
    return {
      value: encodeVersions({ versions: [newestVersionIn(stored)], more: false }),
      revision: stored.revision,
      expiresAtMs: isRemoved(stored) ? 0 : stored.expiresAtMs,
    };
  }
  const versions: Version[] = [];
  let bytes = 0;
  let more = false;
  for (const version of versionsOf(stored)) {
    if (selection.upTo > 0 && version.revision > selection.upTo) continue;
    bytes += version.value.length + versionOverheadBytes;
    more = bytes > selection.maxBytes && versions.length > 0;
    if (more) break;
    versions.push(version);
  }
  return { value: encodeVersions({ versions, more }), revision: stored.revision, expiresAtMs: 0 };
}

function valueOfRevision(stored: StoredValue, requestedRevision: number): VersionReadResult {
  for (const { revision, kind, value } of versionsOf(stored)) {
    if (revision !== requestedRevision) continue;
    return kind === KeyChange.Put ? { value, revision, expiresAtMs: 0 } : undefined;
  }
  return undefined;
}
