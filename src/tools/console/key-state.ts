/** Describes the state of a key to a page, with the versions to which the page's writes refer. Pure. */
import { createHash } from 'node:crypto';
import { fromJsonBytes, type JsonBytes } from '../../base/index.js';
import type { LookUpResult } from '../../protocol/calls/index.js';
import type { MapBucket } from '../../protocol/wire/index.js';
import { keyDisplayName, toDisplayValue } from './key-display.js';
import { type FieldState, type KeyState, missingKeyVersion, type ValueKind, valueKindOf } from './messages/keys.js';

type FieldJson = JsonBytes | number | boolean | readonly JsonBytes[];

/** A digest of the whole values, of which a page may show only the beginning. Replicas order siblings differently. */
function versionOf(revision: number, values: readonly Buffer[]): string {
  const hash = createHash('sha256').update(`${revision}`);
  for (const value of values.toSorted(Buffer.compare)) hash.update(` ${value.length} `).update(value);
  return hash.digest('base64url');
}

function kindOfField(json: FieldJson): ValueKind {
  if (Array.isArray(json)) return 'set';
  return typeof json === 'number' ? 'counter' : typeof json === 'boolean' ? 'flag' : 'value';
}

function fieldStateOf([name, json]: readonly [string, FieldJson]): FieldState {
  const jsonBytes = Buffer.from(JSON.stringify(json));
  return {
    name,
    kind: kindOfField(json),
    version: versionOf(0, [jsonBytes]),
    shown: [toDisplayValue(fromJsonBytes(json) ?? jsonBytes)],
    members: Array.isArray(json) ? json : [],
  };
}

export function keyStateOf({ merging }: MapBucket, key: Buffer, { item, quorum, maybeStale }: LookUpResult): KeyState {
  const kind = valueKindOf(merging?.kind ?? null);
  // A flag that does not exist reads as `false`.
  const entry = kind === 'flag' && String(item?.value) === 'false' ? undefined : item;
  const values = entry === undefined ? [] : (entry.siblings ?? [entry.value]);
  return {
    id: key.toString('base64url'),
    name: keyDisplayName(key),
    kind,
    version: entry === undefined ? missingKeyVersion : versionOf(entry.revision, values),
    revision: entry?.revision ?? 0,
    expiresAtMs: entry?.expiresAtMs ?? null,
    // No read of a leaderless bucket is linearizable, so there the quorum decides.
    maybeStale: quorum === undefined ? maybeStale : quorum === 'missed',
    shown: values.map(toDisplayValue),
    members: entry && kind === 'set' ? JSON.parse(String(entry.value)) : [],
    fields: entry && kind === 'map' ? Object.entries<FieldJson>(JSON.parse(String(entry.value))).map(fieldStateOf) : [],
  };
}
