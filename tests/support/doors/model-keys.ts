/** The model of keys and leases in Raft buckets. */
import { checkUnique } from './model-queries.js';
import {
  type Bucket,
  current,
  isOrdered,
  liveKeys,
  Refusal,
  refuseIf,
  type State,
  skipIf,
  type Version,
} from './state.js';
import type { Call, Options, Outcome } from './vocabulary.js';

export const numberIn = (value: string): number => (/^-?\d+$/.test(value) ? Number(value) : Number.NaN);

export const conditionCount = ({ ifAbsent, ifRevision, ifValue }: Options): number =>
  Number(ifAbsent === true) + Number(ifRevision !== undefined) + Number(ifValue !== undefined);

export function checkCondition(bucket: Bucket, { key, options }: Call): void {
  const { revision = 0, value } = current(bucket, key) ?? {};
  const { ifAbsent, ifRevision = revision, ifValue = value } = options;
  if ((ifAbsent === true && revision > 0) || ifRevision !== revision || ifValue !== value) {
    throw new Refusal('CONFLICT', { revision });
  }
}

/** The level that a read is served at. With `available` a slow machine may serve a weaker one. */
function servedOf(bucket: Bucket, options: Options): object {
  const { consistency = bucket.settings.defaultLevel ?? 'linearizable', readQuorum, maxStalenessMs } = options;
  // Such a read would wait for replicas that do not exist.
  skipIf((readQuorum ?? 1) > 1);
  if (options.available === true) return {};
  refuseIf(readQuorum !== undefined && consistency !== 'quorum');
  refuseIf(maxStalenessMs !== undefined && consistency !== 'one');
  return { consistency };
}

export function read(bucket: Bucket, { op, key, options }: Call): Outcome {
  const served = servedOf(bucket, options);
  const { versions: all = [], ttlMs } = bucket.entries.get(key) ?? {};
  const { revision } = options;
  if (op === 'history') {
    const versions = all.filter((version) => version.revision <= (revision ?? version.revision));
    return versions.length === 0 ? { found: false } : { versions, ...served };
  }
  if (revision !== undefined) {
    const version = all.find((each) => each.revision === revision && each.op === 'put');
    refuseIf(version === undefined, 'NOT_FOUND');
    return { value: version?.value, revision, ...served };
  }
  const found = current(bucket, key);
  if (found === undefined) return { found: false };
  return { ...(op === 'get' ? { value: found.value } : {}), revision: found.revision, ttlMs, ...served };
}

function addVersion(state: State, bucket: Bucket, key: string, op: Version['op'], value = '', rest = {}): number {
  const { history = 1 } = bucket.settings;
  const revision = ++state.clock;
  // In an ordered bucket every removal leaves a marker, and an expiry leaves nothing else.
  const older = op === 'expire' && isOrdered(bucket) ? [] : (bucket.entries.get(key)?.versions ?? []);
  const versions = [...older, { op, value, revision }].slice(-history);
  if (op !== 'put' && history === 1 && !isOrdered(bucket)) bucket.entries.delete(key);
  else bucket.entries.set(key, { versions, ...rest });
  return revision;
}

export const isTooLong = ({ settings }: Bucket, value: string): boolean =>
  value.length > (settings.maxValueBytes || Number.POSITIVE_INFINITY);

/** The effect of a write whose condition holds. `op` is without the prefix of a transaction. */
export function effect(state: State, bucket: Bucket, op: string, { key, value, options }: Call): Outcome {
  const old = current(bucket, key);
  const { ttlMs: oldTtlMs, lease: oldLease } = (old && bucket.entries.get(key)) ?? {};
  // A key that leaves its lease has only a TTL of its own to keep.
  const hasLifetime = oldTtlMs !== undefined || oldLease === undefined || options.lease !== undefined;
  const isKept = options.keepTtl === true && old !== undefined && hasLifetime;
  const newTtlMs = isKept ? oldTtlMs : (options.ttlMs ?? (bucket.settings.ttlMs || undefined));
  const keptTtlMs = newTtlMs ?? oldTtlMs;
  const store = (stored: string, ttlMs: number | undefined): number => {
    refuseIf(isTooLong(bucket, stored), 'TOO_LARGE');
    return addVersion(state, bucket, key, 'put', stored, { ttlMs, lease: options.lease });
  };
  switch (op) {
    case 'incr': {
      const number = numberIn(old?.value ?? '0') + (options.by ?? 1);
      refuseIf(Number.isNaN(number));
      return { number, revision: store(String(number), keptTtlMs) };
    }
    case 'append': {
      const whole = (old?.value ?? '') + value;
      return { bytes: whole.length, revision: store(whole, keptTtlMs) };
    }
    case 'touch':
      return old === undefined ? { found: false } : { found: true, revision: store(old.value, options.ttlMs) };
    case 'getdel':
      if (old === undefined) return { found: false };
      refuseIf(old.value.length > (options.maxOldValueBytes ?? old.value.length), 'TOO_LARGE');
      return { value: old.value, revision: addVersion(state, bucket, key, 'del') };
    case 'del':
      if (options.purge === true && bucket.entries.delete(key)) {
        const revision = ++state.clock;
        if (isOrdered(bucket))
          bucket.entries.set(key, { versions: [{ op: 'del', value: '', revision, purged: true }] });
        return { found: true, revision };
      }
      return old === undefined ? { found: false } : { found: true, revision: addVersion(state, bucket, key, 'del') };
    default:
      return { revision: store(value, newTtlMs) };
  }
}

/** Refusals that come before the log, and so are not remembered under a request id. */
export function checkWrite(bucket: Bucket, { op, key, value, options }: Call): void {
  const { lease, leaseRevision } = options;
  refuseIf(conditionCount(options) > 1 || (op === 'cas' && conditionCount(options) === 0));
  refuseIf(lease === undefined ? leaseRevision !== undefined : !key.startsWith('{t}') && !isOrdered(bucket));
  skipIf(lease !== undefined && (bucket.indexes.size > 0 || Boolean(bucket.settings.ttlMs)));
  refuseIf(['put', 'putIfAbsent', 'cas', 'append'].includes(op) && isTooLong(bucket, value), 'TOO_LARGE');
}

function leaseOf(bucket: Bucket, name: string, revision: number | undefined) {
  const lease = bucket.leases.get(name);
  return lease?.revision === (revision ?? lease?.revision) ? lease : undefined;
}

export function write(state: State, bucket: Bucket, call: Call): Outcome {
  const { op, options } = call;
  checkCondition(bucket, op === 'putIfAbsent' ? { ...call, options: { ifAbsent: true } } : call);
  const { lease, leaseRevision } = options;
  refuseIf(lease !== undefined && leaseOf(bucket, lease, leaseRevision) === undefined, 'LEASE_OVER');
  const outcome = effect(state, bucket, op, call);
  checkUnique(bucket);
  return outcome;
}

export function onLease(state: State, bucket: Bucket, { op, key: name, options }: Call): Outcome {
  skipIf(options.ifRevision === 0);
  const lease = leaseOf(bucket, name, options.ifRevision);
  if (op === 'grant') {
    skipIf(options.ttlMs === undefined && Boolean(bucket.settings.ttlMs));
    refuseIf(options.ttlMs === undefined);
    if (lease !== undefined) throw new Refusal('CONFLICT', { revision: lease.revision });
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
