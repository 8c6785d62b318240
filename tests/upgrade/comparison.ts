/**
 * Checks backward compatibility of responses: a later response must have all fields of the earlier one, with the same
 * meaning. Added fields are not a difference. Volatile values are masked first.
 */

/** The placeholder for a masked value. */
const maskedValue = '*';

type Fields = Readonly<Record<string, unknown>>;
const isFields = (value: unknown): value is Fields =>
  typeof value === 'object' && value !== null && !Array.isArray(value);

/** The paths of `earlier` that are missing or different in `later`. Empty if they are compatible. */
export function differencesOf(earlier: unknown, later: unknown, path = ''): readonly string[] {
  if (earlier === maskedValue || later === maskedValue) return [];
  if (isFields(earlier) && isFields(later)) {
    return Object.entries(earlier).flatMap(([name, value]) =>
      name in later ? differencesOf(value, later[name], `${path}.${name}`) : [`${path}.${name} is missing`],
    );
  }
  if (Array.isArray(earlier) && Array.isArray(later) && earlier.length === later.length) {
    return earlier.flatMap((value, at) => differencesOf(value, later[at], `${path}[${at}]`));
  }
  if (Object.is(earlier, later)) return [];
  return [`${path} was ${JSON.stringify(earlier)}, and is ${JSON.stringify(later)}`];
}

const mapFields = (fields: Fields, transform: (value: unknown, name: string) => unknown): Fields =>
  Object.fromEntries(Object.entries(fields).map(([name, value]) => [name, transform(value, name)]));

/** Error messages are for people and may change. Programs rely on the code, with which a text may begin. */
const maskMessage = (text: string): string => text.match(/\b[A-Z_]{4,}(?=: |")/)?.[0] ?? 'a message';
const isMessage = (name: string): boolean => /^(message|said|Nats-Service-Error)$/.test(name);

/** Numbers that differ from run to run. A revision of 0 and a TTL of -1 have a meaning, and are not masked. */
const volatileFieldPattern =
  /^(revision|expectedRevision|epoch|expiresAtMs|ttlMs|number|Kv-Revision|Kv-Expires-At|tookMs|shownIndex|ttl_ms|leftMs|leaseRevision|writtenAtMs)$/;
const isVolatile = (name: string, value: unknown): boolean => volatileFieldPattern.test(name) && Number(value) > 0;

/** Tokens, and which nodes took part in a leaderless operation: only their presence and type are compared. */
const opaqueFieldPattern = /^(since|context|copies|quorum|overlap|shard|node)$/;

/** If the leader's lease has briefly expired, the read falls back to the slower linearizable path and reports that. */
const maskLease = (value: unknown): unknown => (value === 'lease' ? 'linearizable' : value);

/** Staleness varies from moment to moment whenever a replica served the read instead of a leader. */
function maskStaleness(fields: Fields): Fields {
  const level = fields.consistency ?? fields['Kv-Consistency'];
  const { stalenessMs: _, 'Kv-Staleness': __, ...stableFields } = fields;
  if (level !== 'quorum' && level !== 'one') return stableFields;
  return mapFields(stableFields, (value, name) => (/^(stale|maybeStale|Kv-Stale)$/.test(name) ? maskedValue : value));
}

/** Masks a response about keys: it stays exact, except for revisions and times. */
export function maskKeyResponse(value: unknown, name = ''): unknown {
  if (Buffer.isBuffer(value) || value instanceof Uint8Array) return Buffer.from(value).toString('latin1');
  if (Array.isArray(value)) return value.map((item) => maskKeyResponse(item));
  if (isFields(value)) return mapFields(maskStaleness(value), maskKeyResponse);
  if (opaqueFieldPattern.test(name)) return typeof value;
  if (/^(consistency|Kv-Consistency)$/.test(name)) return maskLease(value);
  if (typeof value === 'string' && isMessage(name)) return value === '' ? '' : maskMessage(value);
  if (typeof value === 'string')
    return isVolatile(name, value) ? 'a number' : value.replace(/\b(revision|epoch) \d+/g, '$1 N');
  return isVolatile(name, value) ? 'a number' : value;
}

const isIdentity = (value: unknown): boolean => typeof value === 'string' && /^[0-9a-f]{16}$/.test(value);

/**
 * Reduces a response about nodes and shards to its shape, because numbers and leaders change all the time. A list is
 * reduced to the fields of its members.
 */
export function maskState(value: unknown, name = ''): unknown {
  if (value === null || value === undefined) return maskedValue;
  if (Array.isArray(value))
    return value.length === 0 ? maskedValue : value.map((item) => maskState(item)).reduce(mergeShapes);
  if (isIdentity(value)) return 'an identity';
  // The map has the identities of buckets by their ids, and a bucket that is created again gets another id.
  if (isFields(value) && name === 'buckets' && Object.values(value).some(isIdentity))
    return maskState(Object.values(value));
  if (isFields(value)) return mapFields(value, maskState);
  if (typeof value !== 'string') return typeof value;
  if (isMessage(name)) return maskMessage(value);
  return /^(leader|follower|n\d+|\d.*)$/.test(value) ? maskedValue : value.replace(/\d+/g, 'N');
}

function mergeShapes(one: unknown, other: unknown): unknown {
  if (isFields(one) && isFields(other)) {
    const names = new Set([...Object.keys(one), ...Object.keys(other)]);
    return Object.fromEntries(
      [...names].map((name) => [name, mergeShapes(one[name] ?? maskedValue, other[name] ?? maskedValue)]),
    );
  }
  return Object.is(one, other) ? one : maskedValue;
}

/** The headings of a table and the labels at the beginning of lines, which users look for, in any order. */
export function headingOf(text: string): unknown {
  const columns = text.split('\n', 1)[0]?.match(/\b[A-Z]{2,}\b/g) ?? [];
  const names = text.split('\n').flatMap((line) => line.match(/^[a-z]+(?= )/g) ?? []);
  return Object.fromEntries([...columns, ...names].map((word) => [word, true]));
}

/** What kvctl printed as JSON: one document, or a list of the objects on its lines. undefined for any other text. */
export function jsonIn(printed: string): unknown {
  if (printed.startsWith('{"')) return JSON.parse(`[${printed.trimEnd().replaceAll('}\n{', '},{')}]`);
  return /^[{[]/.test(printed) ? JSON.parse(printed) : undefined;
}
