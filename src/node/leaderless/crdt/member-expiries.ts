/**
 * The expiry times of the members of a set and the fields of a map, for exports and backups. A read returns only their
 * values.
 */
import type { MemberExpiries, SetExpiries } from '../../../base/index.js';
import type { MergeKind } from '../../../protocol/wire/index.js';
import type { CrdtObject } from './crdt-object.js';
import { type Entry, EntryKind, entriesByField } from './entry.js';
import { isShown, lastExpiryMs } from './expiry.js';
import { kindOfField } from './operation-rules.js';

/**
 * `entries` are the visible ones of one field and kind. A member that several nodes added lasts until the last of its
 * entries expires.
 */
function ofField(entries: readonly Entry[]): SetExpiries | undefined {
  if (entries[0]?.kind !== EntryKind.Member) return lastExpiryMs(entries) || undefined;
  const members = new Map<string, number | null>();
  for (const { member, expiresAtMs } of entries) {
    const before = members.get(member);
    members.set(member, before === null || expiresAtMs === 0 ? null : Math.max(before ?? 0, expiresAtMs));
  }
  const times = [...members.values()];
  return times.every((time) => time === times[0]) ? (times[0] ?? undefined) : times;
}

/** Returns undefined if no visible entry has a TTL, or the key is not a set or map. */
export function memberExpiries({ entries }: CrdtObject, merge: MergeKind, nowMs: number): MemberExpiries | undefined {
  if ((merge !== 'set' && merge !== 'map') || entries.every(({ expiresAtMs }) => expiresAtMs === 0)) return undefined;
  const visible = entries.filter((entry) => isShown(entry, nowMs));
  const fields = [...entriesByField(visible)].map(([field, all]) => {
    const kind = kindOfField(all, field, nowMs);
    return [Buffer.from(field, 'latin1').toString(), ofField(all.filter((entry) => entry.kind === kind))] as const;
  });
  const first = fields[0]?.[1];
  if (merge === 'set' || fields.every(([, time]) => time === first && !Array.isArray(time))) return first;
  return Object.fromEntries(fields.flatMap(([field, time]) => (time === undefined ? [] : [[field, time]])));
}
