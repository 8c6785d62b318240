/**
 * The reference model: a pure function from a state and a call to the next state and the outcome. It imports nothing
 * from the product, and describes a healthy cluster with one replica of each key.
 */
import { administer } from './model-admin.js';
import { checkWrite, onLease, read, write } from './model-keys.js';
import { merged } from './model-merging.js';
import { find, scan } from './model-queries.js';
import { checkTransaction, compareThenDo, isWrite, runFunction } from './model-transactions.js';
import { current, isLeaderless, liveKeys, Refusal, refuseIf, type State, skipIf } from './state.js';
import {
  adminOps,
  type Call,
  callOf,
  findOps,
  leaseOps,
  type Op,
  type Outcome,
  readOps,
  without,
  withParts,
} from './vocabulary.js';

export type Transition = { readonly state: State; readonly outcome: Outcome };

/** A call that is refused changes nothing. */
function atomically(before: State, act: (state: State) => Outcome): Transition {
  const state = before.copy();
  try {
    return { state, outcome: act(state) };
  } catch (refusal) {
    if (refusal instanceof Refusal) return { state: before, outcome: refusal.outcome };
    throw refusal;
  }
}

/** Every retry with a request id gets the first outcome, even if that was a refusal. */
function once(before: State, { key, options }: Call, act: (state: State) => Outcome): Transition {
  if (options.requestId === undefined) return atomically(before, act);
  const name = `${options.requestId} ${key}`;
  const first = before.remembered.get(name);
  if (first !== undefined) return { state: before, outcome: first };
  const { state, outcome } = atomically(before, act);
  const after = state.copy();
  after.remembered = new Map(before.remembered).set(name, outcome);
  return { state: after, outcome };
}

const leaderlessOps: readonly Op[] = ['add', 'remove', 'contains', 'members', 'edit', 'enable', 'disable'];

function onKey(state: State, call: Call): Transition {
  const { op, bucket: name, options } = call;
  const isRead = readOps.includes(op);
  refuseIf(isLeaderless(state.bucket(name)) && options.keepTtl !== undefined);
  if (isLeaderless(state.bucket(name)))
    return atomically(state, (next) => merged(next, next.bucket(name), call, isRead));
  const { field, strict, context, writeQuorum } = options;
  refuseIf(leaderlessOps.includes(op) || [field, strict, context, writeQuorum].some((each) => each !== undefined));
  if (leaseOps.includes(op)) {
    return once(state, call, (next) => onLease(next, next.bucket(name), call));
  }
  if (isRead) return { state, outcome: read(state.bucket(name), call) };
  checkWrite(state.bucket(name), call);
  return once(state, call, (next) => write(next, next.bucket(name), call));
}

const singleOps: Partial<Record<Op, Op>> = { getMany: 'get', getTogether: 'get', putMany: 'put', deleteMany: 'del' };

/** If all keys fail with the same error because the request is invalid, the whole call fails with it. */
export function ofManyKeys(items: readonly Outcome[]): Outcome {
  const [first] = items;
  const isShared = ({ error }: Outcome): boolean => error?.code === 'BAD_REQUEST' || error?.code === 'NOT_FOUND';
  return first !== undefined && items.every(isShared) ? first : { items };
}

function onManyKeys(before: State, call: Call, op: Op, keys: readonly string[]): Transition {
  const bucket = before.bucket(call.bucket);
  // The keys are written concurrently, so it is unspecified which of them gets a unique value.
  skipIf(op === 'put' && [...bucket.indexes.values()].some(({ unique }) => unique));
  skipIf(call.op === 'getTogether' && (isLeaderless(bucket) || bucket.settings.defaultLevel !== undefined));
  let state = before;
  const items = keys.map((key) => {
    const next = step(state, { ...call, op, key });
    state = next.state;
    return next.outcome;
  });
  return { state, outcome: ofManyKeys(items) };
}

function deletePrefix(state: State, call: Call): Transition {
  skipIf(isLeaderless(state.bucket(call.bucket)));
  const keys = liveKeys(state.bucket(call.bucket)).filter((key) => key.startsWith(call.key));
  const removed = call.options.dryRun === true ? [] : keys;
  const after = onManyKeys(state, call, 'del', removed).state;
  return { state: after, outcome: { found: keys.length, removed: removed.length } };
}

/** Only an update that succeeds uses up its request id. */
function updateOnce(before: State, call: Call): Transition {
  if (call.options.requestId === undefined) return update(before, call);
  refuseIf(isLeaderless(before.bucket(call.bucket)));
  const name = `${call.options.requestId} ${call.key}`;
  const first = before.remembered.get(name);
  if (first !== undefined) return { state: before, outcome: first };
  const { state, outcome } = update(before, without(call, 'requestId'));
  if (outcome.error !== undefined) return { state, outcome };
  const after = state.copy();
  after.remembered = new Map(before.remembered).set(name, outcome);
  return { state: after, outcome };
}

function update(state: State, { bucket: name, key, value: suffix, options }: Call): Transition {
  const { initial, ttlMs, keepTtl, ...shared } = options;
  const bucket = state.bucket(name);
  const { merge } = bucket.settings;
  skipIf(isLeaderless(bucket) && merge !== 'newest' && (merge !== 'map' || (options.field ?? 'newest') !== 'newest'));
  const { outcome: found } = step(state, callOf('get', name, key, '', shared));
  if (found.error !== undefined) return { state, outcome: found };
  refuseIf(found.found === false && initial === undefined, 'NOT_FOUND');
  const value = `${found.value ?? initial}${suffix}`;
  const lifetime = { ...(ttlMs !== undefined && { ttlMs }), ...(keepTtl !== undefined && { keepTtl }) };
  const written = step(state, callOf('put', name, key, value, { ...shared, ...lifetime }));
  return written.outcome.error === undefined ? { ...written, outcome: { ...written.outcome, value } } : written;
}

function dispatch(state: State, call: Call): Transition {
  const { op, bucket, options, keys = [] } = call;
  refuseIf(withParts(call).some(({ mistake }) => mistake !== undefined));
  const isAborted = options.signal !== undefined && options.signal !== 'live';
  // It is unspecified which of two refusals comes first.
  skipIf(isAborted && step(state, without(call, 'signal')).outcome.error?.code === 'BAD_REQUEST');
  refuseIf(isAborted, 'CLOSED');
  if (adminOps.includes(op)) return atomically(state, (next) => administer(next, call));
  if (findOps.includes(op)) return { state, outcome: find(state.bucket(bucket), call) };
  if (['scan', 'keys', 'count'].includes(op)) return { state, outcome: scan(state.bucket(bucket), call) };
  if (op === 'txn' || op === 'transact') {
    checkTransaction(state, call);
    return once(state, call, (next) => (op === 'txn' ? compareThenDo(next, state, call) : runFunction(next, call)));
  }
  if (op === 'update') return updateOnce(state, call);
  if (op === 'deletePrefix') return deletePrefix(state, call);
  const single = singleOps[op];
  return single === undefined ? onKey(state, call) : onManyKeys(state, call, single, keys);
}

/** Throws `unmodelled` if the model has no prediction. */
export function step(state: State, call: Call): Transition {
  try {
    return dispatch(state, call);
  } catch (refusal) {
    if (refusal instanceof Refusal) return { state, outcome: refusal.outcome };
    throw refusal;
  }
}

/** The reads that show the complete state of a key. */
export function readsOfKey(state: State, name: string, key: string): readonly Call[] {
  const bucket = state.buckets.get(name);
  if (bucket === undefined) return [];
  const { merge = 'siblings', history = 1 } = bucket.settings;
  const ask = (op: Op, options = {}): Call => callOf(op, name, key, '', options);
  if (!isLeaderless(bucket)) {
    const options = { consistency: 'linearizable' };
    return [ask('get', options), ...(history > 1 ? [ask('history', options)] : [])];
  }
  if (merge === 'set') return [ask('get'), ask('members')];
  if (merge !== 'map') return [ask('get')];
  return [...['newest', 'counter', 'flag'].map((field) => ask('get', { field })), ask('members', { field: 'set' })];
}

/** The reads that show what a call has changed, or might have changed by mistake. `state` is that before the call. */
export function readsAfter(state: State, call: Call): readonly Call[] {
  const { op, bucket: name, key, options } = call;
  const bucket = state.buckets.get(name);
  if (readOps.includes(op)) return [];
  if (adminOps.includes(op)) return [callOf('buckets', '')];
  if (bucket === undefined) return [];
  if (call.parts !== undefined) {
    return call.parts.filter(isWrite).flatMap((part) => readsOfKey(state, part.options.inBucket ?? name, part.key));
  }
  const isOfLease = ['grant', 'renew', 'revoke'].includes(op);
  const isTouched = (each: string): boolean =>
    isOfLease ? bucket.entries.get(each)?.lease === key : each.startsWith(key) && current(bucket, each) !== undefined;
  const keys = isOfLease || op === 'deletePrefix' ? liveKeys(bucket).filter(isTouched) : (call.keys ?? [key]);
  const leases = [isOfLease ? key : options.lease, ...keys.map((each) => bucket.entries.get(each)?.lease)];
  return [
    ...keys.flatMap((each) => readsOfKey(state, name, each)),
    ...[...new Set(leases)].flatMap((lease) => (lease === undefined ? [] : [callOf('lease', name, lease)])),
  ];
}
