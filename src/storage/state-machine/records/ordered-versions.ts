/** The rules for the versions of one key in an ordered bucket. Pure. */
import { KeyChange, Mark, type Version } from '../../../protocol/wire/index.js';
import { isLive, type StoredValue } from './stored-values.js';
import { bytesAsOlder, isRemoved, maxVersionsBytes, versionsOf } from './versions.js';

/** Newest first. */
export type VersionList = readonly [Version, ...Version[]];

export const newestIn = (stored: StoredValue): Version => versionsOf(stored).next().value as Version;

export const isHidden = ({ mark }: Version): boolean => mark === Mark.Hidden;

/** Whether the key has a value or a marker that JetStream clients see at this log time. */
export const isVisible = (stored: StoredValue, timeMs: number): boolean =>
  isRemoved(stored) ? !isHidden(newestIn(stored)) : isLive(stored, timeMs);

/** The revision that `ConditionKind.LastRevision` compares. */
export const lastRevisionOf = (stored: StoredValue | undefined, timeMs: number): number =>
  stored !== undefined && isVisible(stored, timeMs) ? stored.revision : 0;

/** The key's versions once `newest` is written at log time `timeMs`. An expired value takes its history with it. */
export function versionsAfterWrite(
  newest: Version,
  before: StoredValue | undefined,
  maxVersions: number,
  timeMs: number,
): VersionList {
  const list: [Version, ...Version[]] = [newest];
  const dropsOlder = newest.kind !== KeyChange.Put && (newest.mark ?? Mark.Plain) !== Mark.Plain;
  if (before === undefined || maxVersions <= 1 || dropsOlder || !isVisible(before, timeMs)) return list;
  let bytes = newest.value.length;
  for (const older of versionsOf(before)) {
    bytes += bytesAsOlder(older);
    if (list.length === maxVersions || bytes > maxVersionsBytes) break;
    list.push(older);
  }
  return list;
}
