/**
 * The expiry times of the members of a set and the fields of a map, for exports and backups. A read returns only their
 * values.
 */
import type { MemberExpiries, SetExpiries } from '../../../base/index.js';
import type { MergeKind } from '../../../protocol/wire/index.js';
import type { CrdtObject } from './crdt-object.js';
import { type CrdtEntry, EntryKind, entriesByField } from './entry.js';
import { isVisible, lastExpiryMs } from './expiry.js';
import { kindOfField } from './operation-rules.js';

/**
 * `entries` are the visible ones of one field and kind. A member that several nodes added lasts until the last of its
 * entries expires.
 */
function expiriesOfField(entries: readonly CrdtEntry[]): SetExpiries | undefined {
  if (entries[0]?.kind !== EntryKind.Member) return lastExpiryMs(entries) || undefined;
  const members = new Map<string, number | null>();
  for (const { member, expiresAtMs } of entries) {
    const previousMs = members.get(member);
    members.set(member, previousMs === null || expiresAtMs === 0 ? null : Math.max(previousMs ?? 0, expiresAtMs));
  }
  const expiries = [...members.values()];
  return expiries.every((expiry) => expiry === expiries[0]) ? (expiries[0] ?? undefined) : expiries;
}

/** Returns undefined if no visible entry has a TTL, or the key is not a set or map. */
export function memberExpiries(
  { entries }: CrdtObject,
  mergeKind: MergeKind,
  nowMs: number,
): MemberExpiries | undefined {
  if ((mergeKind !== 'set' && mergeKind !== 'map') || entries.every(({ expiresAtMs }) => expiresAtMs === 0))
    return undefined;
  const visible = entries.filter((entry) => isVisible(entry, nowMs));
  const fields = [...entriesByField(visible)].map(([field, fieldEntries]) => {
    const kind = kindOfField(fieldEntries, field, nowMs);
    return [
      Buffer.from(field, 'latin1').toString(),
      expiriesOfField(fieldEntries.filter((entry) => entry.kind === kind)),
    ] as const;
  });
  const firstExpiry = fields[0]?.[1];
  if (mergeKind === 'set' || fields.every(([, expiry]) => expiry === firstExpiry && !Array.isArray(expiry)))
    return firstExpiry;
  return Object.fromEntries(fields.flatMap(([field, expiry]) => (expiry === undefined ? [] : [[field, expiry]])));
}
