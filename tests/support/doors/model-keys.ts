/** The model of keys and leases in Raft buckets. */
import { checkUnique } from './model-queries.js';
import {
  currentVersionOf,
  isOrdered,
  liveKeys,
  type ModelBucket,
  type ModelEntry,
  ModelRefusal,
  type ModelState,
  type ModelVersion,
  refuseIf,
  skipIf,
} from './state.js';
import type { CallOutcome, ModelCall, ModelOptions } from './vocabulary.js';

export const numberIn = (value: string): number => (/^-?\d+$/.test(value) ? Number(value) : Number.NaN);

export const conditionCount = ({ ifAbsent, ifRevision, ifValue }: ModelOptions): number =>
  Number(ifAbsent === true) + Number(ifRevision !== undefined) + Number(ifValue !== undefined);

export function checkCondition(bucket: ModelBucket, { key, options }: ModelCall): void {
  const { revision = 0, value } = currentVersionOf(bucket, key) ?? {};
  const { ifAbsent, ifRevision = revision, ifValue = value } = options;
  if ((ifAbsent === true && revision > 0) || ifRevision !== revision || ifValue !== value) {
    throw new ModelRefusal('CONFLICT', { revision });
  }
}

/** The level that a read is served at. With `available` a slow machine may serve a weaker one. */
function servedLevelOf(bucket: ModelBucket, options: ModelOptions): object {
  const { consistency = bucket.settings.defaultLevel ?? 'linearizable', readQuorum, maxStalenessMs } = options;
  // Such a read would wait for replicas that do not exist.
  skipIf((readQuorum ?? 1) > 1);
  if (options.available === true) return {};
  refuseIf(readQuorum !== undefined && consistency !== 'quorum');
  refuseIf(maxStalenessMs !== undefined && consistency !== 'one');
  // A leader that cannot bound the age of its data confirms the read with a majority.
  return { consistency: maxStalenessMs === undefined ? consistency : { oneOf: ['one', 'linearizable'] } };
}

export function read(bucket: ModelBucket, { op, key, options }: ModelCall): CallOutcome {
  const levelFields = servedLevelOf(bucket, options);
  const { versions: allVersions = [], ttlMs } = bucket.entries.get(key) ?? {};
  const { revision } = options;
  if (op === 'history') {
    const versions = allVersions.filter((version) => version.revision <= (revision ?? version.revision));
    return versions.length === 0 ? { found: false } : { versions, ...levelFields };
  }
  if (revision !== undefined) {
    const version = allVersions.find((candidate) => candidate.revision === revision && candidate.op === 'put');
    refuseIf(version === undefined, 'NOT_FOUND');
    return { value: version?.value, revision, ...levelFields };
  }
  const found = currentVersionOf(bucket, key);
  if (found === undefined) return { found: false };
  return { ...(op === 'get' ? { value: found.value } : {}), revision: found.revision, ttlMs, ...levelFields };
}

function addVersion(
  state: ModelState,
  bucket: ModelBucket,
  key: string,
  op: ModelVersion['op'],
  value = '',
  entryFields = {},
): number {
  const { history = 1 } = bucket.settings;
  const revision = ++state.clock;
  // In an ordered bucket every removal leaves a marker, and an expiry leaves nothing else.
  const olderVersions = op === 'expire' && isOrdered(bucket) ? [] : (bucket.entries.get(key)?.versions ?? []);
  const versions = [...olderVersions, { op, value, revision }].slice(-history);
  if (op !== 'put' && history === 1 && !isOrdered(bucket)) bucket.entries.delete(key);
  else bucket.entries.set(key, { versions, ...entryFields });
  return revision;
}

export const isTooLong = ({ settings }: ModelBucket, value: string): boolean =>
  value.length > (settings.maxValueBytes || Number.POSITIVE_INFINITY);

type Lifetime = Pick<ModelEntry, 'ttlMs' | 'hasOwnTtl' | 'lease'>;

function lifetimeAfter(bucket: ModelBucket, op: string, options: ModelOptions, old: Lifetime | undefined): Lifetime {
  const defaultTtlMs = op === 'touch' ? undefined : bucket.settings.ttlMs || undefined;
  const requested = { ttlMs: options.ttlMs ?? defaultTtlMs, hasOwnTtl: options.ttlMs !== undefined };
  if (old === undefined) return { ...requested, lease: options.lease };
  const kept = { ttlMs: old.ttlMs, hasOwnTtl: old.hasOwnTtl === true };
  if (!['incr', 'append', 'touch'].includes(op) && options.keepLifetime !== true) {
    // A key that leaves its lease has only a TTL of its own to keep.
    const hasLifetime = old.ttlMs !== undefined || old.lease === undefined || options.lease !== undefined;
    return { ...(options.keepTtl === true && hasLifetime ? kept : requested), lease: options.lease };
  }
  const restarts = !kept.hasOwnTtl && old.lease === undefined && (old.ttlMs ?? Infinity) <= (defaultTtlMs ?? 0);
  const isReplaced = options.keepTtl !== true && (op === 'touch' || requested.hasOwnTtl || restarts);
  return { ...(isReplaced ? requested : kept), lease: options.lease ?? old.lease };
}

/** The effect of a write whose condition holds. `op` is without the prefix of a transaction. */
export function applyWrite(
  state: ModelState,
  bucket: ModelBucket,
  op: string,
  { key, value, options }: ModelCall,
): CallOutcome {
  const oldVersion = currentVersionOf(bucket, key);
  const lifetime = lifetimeAfter(bucket, op, options, oldVersion && bucket.entries.get(key));
  const store = (newValue: string): number => {
    refuseIf(isTooLong(bucket, newValue), 'TOO_LARGE');
    return addVersion(state, bucket, key, 'put', newValue, lifetime);
  };
  switch (op) {
    case 'incr': {
      const number = numberIn(oldVersion?.value ?? '0') + (options.by ?? 1);
      refuseIf(Number.isNaN(number));
      return { number, revision: store(String(number)) };
    }
    case 'append': {
      const appendedValue = (oldVersion?.value ?? '') + value;
      return { bytes: appendedValue.length, revision: store(appendedValue) };
    }
    case 'touch':
      return oldVersion === undefined ? { found: false } : { found: true, revision: store(oldVersion.value) };
    case 'getdel':
      if (oldVersion === undefined) return { found: false };
      refuseIf(oldVersion.value.length > (options.maxOldValueBytes ?? oldVersion.value.length), 'TOO_LARGE');
      return { value: oldVersion.value, revision: addVersion(state, bucket, key, 'del') };
    case 'del':
      if (options.purge === true && bucket.entries.delete(key)) {
        const revision = ++state.clock;
        if (isOrdered(bucket))
          bucket.entries.set(key, { versions: [{ op: 'del', value: '', revision, purged: true }] });
        return { found: true, revision };
      }
      return oldVersion === undefined
        ? { found: false }
        : { found: true, revision: addVersion(state, bucket, key, 'del') };
    default:
      return { revision: store(value) };
  }
}

/** Refusals that come before the log, and so are not remembered under a request id. */
export function checkWrite(bucket: ModelBucket, { op, key, value, options }: ModelCall): void {
  const { lease, leaseRevision } = options;
  refuseIf(conditionCount(options) > 1 || (op === 'cas' && conditionCount(options) === 0));
  // Only a door with the key in the subject refuses a lease with another prefix.
  skipIf(lease !== undefined && key.includes('.') && !key.startsWith('{t}'));
  refuseIf(lease === undefined ? leaseRevision !== undefined : !key.startsWith('{t}') && !isOrdered(bucket));
  skipIf(lease !== undefined && (bucket.indexes.size > 0 || Boolean(bucket.settings.ttlMs)));
  refuseIf(['put', 'putIfAbsent', 'cas', 'append'].includes(op) && isTooLong(bucket, value), 'TOO_LARGE');
}

function leaseOf(bucket: ModelBucket, name: string, revision: number | undefined) {
  const lease = bucket.leases.get(name);
  return lease?.revision === (revision ?? lease?.revision) ? lease : undefined;
}

export function write(state: ModelState, bucket: ModelBucket, call: ModelCall): CallOutcome {
  const { op, options } = call;
  checkCondition(bucket, op === 'putIfAbsent' ? { ...call, options: { ifAbsent: true } } : call);
  const { lease, leaseRevision } = options;
  refuseIf(lease !== undefined && leaseOf(bucket, lease, leaseRevision) === undefined, 'LEASE_OVER');
  const outcome = applyWrite(state, bucket, op, call);
  checkUnique(bucket);
  return outcome;
}

export function applyLeaseOp(
  state: ModelState,
  bucket: ModelBucket,
  { op, key: name, options }: ModelCall,
): CallOutcome {
  skipIf(options.ifRevision === 0);
  const lease = leaseOf(bucket, name, options.ifRevision);
  if (op === 'grant') {
    skipIf(options.ttlMs === undefined && Boolean(bucket.settings.ttlMs));
    refuseIf(options.ttlMs === undefined);
    if (lease !== undefined) throw new ModelRefusal('CONFLICT', { revision: lease.revision });
    bucket.leases.set(name, { revision: ++state.clock, ttlMs: options.ttlMs ?? 0 });
    return { revision: state.clock };
  }
  refuseIf(op === 'renew' && lease === undefined, 'LEASE_OVER');
  if (lease === undefined) return { found: false };
  const { revision, ttlMs } = lease;
  const keys = liveKeys(bucket).filter((key) => bucket.entries.get(key)?.lease === name);
  if (op === 'renew') return { revision };
  if (op === 'lease') return { revision, grantedMs: ttlMs, keyCount: keys.length, keys };
  bucket.leases.delete(name);
  for (const key of keys) addVersion(state, bucket, key, 'expire');
  return { found: true, revision };
}
