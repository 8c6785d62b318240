/** The rules for the versions of one key in an ordered bucket. Pure. */
import { KeyChange, Mark, type Version } from '../../../protocol/wire/index.js';
import { isLive, type StoredValue } from './stored-values.js';
import { isRemoved, maxValueWithHistoryBytes, olderVersionBytes, versionsOf } from './versions.js';

/** Newest first. */
export type VersionList = readonly [Version, ...Version[]];

export const newestVersionIn = (stored: StoredValue): Version => versionsOf(stored).next().value as Version;

export function withoutGap(version: Version): Version {
  if (!version.afterGap) return version;
  const { afterGap: _, ...remainingFields } = version;
  return remainingFields;
}

export const isHidden = ({ mark }: Version): boolean => mark === Mark.Hidden;

/** Whether the key has a value or a marker that JetStream clients see at this log time. */
const isVisible = (stored: StoredValue, timeMs: number): boolean =>
  isRemoved(stored) ? !isHidden(newestVersionIn(stored)) : isLive(stored, timeMs);

/** The revision that `ConditionKind.LastRevision` compares. */
export const lastRevisionOf = (stored: StoredValue | undefined, timeMs: number): number =>
  stored !== undefined && isVisible(stored, timeMs) ? stored.revision : 0;

/** The key's versions once `newestVersion` is written at log time `timeMs`. An expired value takes its history with it. */
export function versionsAfterWrite(
  newestVersion: Version,
  previous: StoredValue | undefined,
  maxVersions: number,
  timeMs: number,
): VersionList {
  const versions: [Version, ...Version[]] = [newestVersion];
  const dropsOlder = newestVersion.kind !== KeyChange.Put && (newestVersion.mark ?? Mark.Plain) !== Mark.Plain;
  if (previous === undefined || maxVersions <= 1 || dropsOlder || !isVisible(previous, timeMs)) return versions;
  let bytes = newestVersion.value.length;
  for (const olderVersion of versionsOf(previous)) {
    bytes += olderVersionBytes(olderVersion);
    if (bytes > maxValueWithHistoryBytes) {
      versions.push({ ...(versions.pop() as Version), afterGap: true });
      break;
    }
    const isFull = versions.length + 1 === maxVersions;
    versions.push(isFull ? withoutGap(olderVersion) : olderVersion);
    if (isFull) break;
  }
  return versions;
}
