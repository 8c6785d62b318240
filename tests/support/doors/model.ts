/**
 * The reference model: a pure function from a state and a call to the next state and the outcome. It imports nothing
 * from the product, and describes a healthy cluster with one replica of each key.
 */
import { administer } from './model-admin.js';
import { applyLeaseOp, checkWrite, read, write } from './model-keys.js';
import { applyLeaderless } from './model-leaderless.js';
import { find, scan } from './model-queries.js';
import { checkTransaction, isWrite, runFunction, runTransaction } from './model-transactions.js';
import { currentVersionOf, isLeaderless, liveKeys, ModelRefusal, type ModelState, refuseIf, skipIf } from './state.js';
import {
  adminOps,
  type CallOutcome,
  callOf,
  findOps,
  leaseOps,
  type ModelCall,
  type ModelOp,
  readOps,
  withoutOption,
  withParts,
} from './vocabulary.js';

export type ModelTransition = { readonly state: ModelState; readonly outcome: CallOutcome };

/** A call that is refused changes nothing. */
function atomically(stateBefore: ModelState, apply: (state: ModelState) => CallOutcome): ModelTransition {
  const state = stateBefore.copy();
  try {
    return { state, outcome: apply(state) };
  } catch (refusal) {
    if (refusal instanceof ModelRefusal) return { state: stateBefore, outcome: refusal.outcome };
    throw refusal;
  }
}

/** Every retry with a request id gets the first outcome, even if that was a refusal. */
function applyOnce(
  stateBefore: ModelState,
  { op, bucket, key, options }: ModelCall,
  apply: (state: ModelState) => CallOutcome,
): ModelTransition {
  if (options.requestId === undefined) return atomically(stateBefore, apply);
  // The id of a transaction stands for the call, whatever its keys are.
  const name = `${options.requestId} ${op === 'txn' || op === 'transact' ? `in ${bucket}` : key}`;
  const firstOutcome = stateBefore.outcomesByRequestId.get(name);
  if (firstOutcome !== undefined) return { state: stateBefore, outcome: firstOutcome };
  const { state, outcome } = atomically(stateBefore, apply);
  const stateAfter = state.copy();
  stateAfter.outcomesByRequestId = new Map(stateBefore.outcomesByRequestId).set(name, outcome);
  return { state: stateAfter, outcome };
}

const leaderlessOps: readonly ModelOp[] = ['add', 'remove', 'contains', 'members', 'edit', 'enable', 'disable'];

function applyToKey(state: ModelState, call: ModelCall): ModelTransition {
  const { op, bucket: name, options } = call;
  const isRead = readOps.includes(op);
  if (isLeaderless(state.bucket(name)))
    return atomically(state, (next) => applyLeaderless(next, next.bucket(name), call, isRead));
  const { field, strict, context, writeQuorum } = options;
  refuseIf(
    leaderlessOps.includes(op) ||
      [field, strict, context, writeQuorum].some((optionValue) => optionValue !== undefined),
  );
  if (leaseOps.includes(op)) {
    return applyOnce(state, call, (next) => applyLeaseOp(next, next.bucket(name), call));
  }
  if (isRead) return { state, outcome: read(state.bucket(name), call) };
  checkWrite(state.bucket(name), call);
  return applyOnce(state, call, (next) => write(next, next.bucket(name), call));
}

const singleOps: Partial<Record<ModelOp, ModelOp>> = {
  getMany: 'get',
  getTogether: 'get',
  putMany: 'put',
  deleteMany: 'del',
};

/** If all keys fail with the same error because the request is invalid, the whole call fails with it. */
export function multiKeyOutcomeOf(items: readonly CallOutcome[]): CallOutcome {
  const [firstItem] = items;
  const failsWholeCall = ({ error }: CallOutcome): boolean =>
    error?.code === 'BAD_REQUEST' || error?.code === 'NOT_FOUND';
  return firstItem !== undefined && items.every(failsWholeCall) ? firstItem : { items };
}

function applyToKeys(stateBefore: ModelState, call: ModelCall, op: ModelOp, keys: readonly string[]): ModelTransition {
  const bucket = stateBefore.bucket(call.bucket);
  // The keys are written concurrently, so it is unspecified which of them gets a unique value.
  skipIf(op === 'put' && [...bucket.indexes.values()].some(({ unique }) => unique));
  skipIf(call.op === 'getTogether' && (isLeaderless(bucket) || bucket.settings.defaultLevel !== undefined));
  let state = stateBefore;
  const items = keys.map((key) => {
    const next = step(state, { ...call, op, key });
    state = next.state;
    return next.outcome;
  });
  return { state, outcome: multiKeyOutcomeOf(items) };
}

function deletePrefix(state: ModelState, call: ModelCall): ModelTransition {
  skipIf(isLeaderless(state.bucket(call.bucket)));
  const keys = liveKeys(state.bucket(call.bucket)).filter((key) => key.startsWith(call.key));
  const removed = call.options.dryRun === true ? [] : keys;
  const stateAfter = applyToKeys(state, call, 'del', removed).state;
  return { state: stateAfter, outcome: { found: keys.length, removed: removed.length } };
}

/** Only an update that succeeds uses up its request id. */
function updateOnce(stateBefore: ModelState, call: ModelCall): ModelTransition {
  if (call.options.requestId === undefined) return update(stateBefore, call);
  refuseIf(isLeaderless(stateBefore.bucket(call.bucket)));
  const name = `${call.options.requestId} ${call.key}`;
  const firstOutcome = stateBefore.outcomesByRequestId.get(name);
  if (firstOutcome !== undefined) return { state: stateBefore, outcome: firstOutcome };
  const { state, outcome } = update(stateBefore, withoutOption(call, 'requestId'));
  if (outcome.error !== undefined) return { state, outcome };
  const stateAfter = state.copy();
  stateAfter.outcomesByRequestId = new Map(stateBefore.outcomesByRequestId).set(name, outcome);
  return { state: stateAfter, outcome };
}

function update(state: ModelState, { bucket: name, key, value: suffix, options }: ModelCall): ModelTransition {
  const { initial, ttlMs, keepTtl, ...sharedOptions } = options;
  const bucket = state.bucket(name);
  const { merge } = bucket.settings;
  skipIf(isLeaderless(bucket) && merge !== 'newest' && (merge !== 'map' || (options.field ?? 'newest') !== 'newest'));
  const { outcome: found } = step(state, callOf('get', name, key, '', sharedOptions));
  if (found.error !== undefined) return { state, outcome: found };
  refuseIf(found.found === false && initial === undefined, 'NOT_FOUND');
  const value = `${found.value ?? initial}${suffix}`;
  const ttlOptions = { ...(ttlMs !== undefined && { ttlMs }), ...(keepTtl !== undefined && { keepTtl }) };
  const writeTransition = step(
    state,
    callOf('put', name, key, value, { ...sharedOptions, ...ttlOptions, keepLifetime: true }),
  );
  return writeTransition.outcome.error === undefined
    ? { ...writeTransition, outcome: { ...writeTransition.outcome, value } }
    : writeTransition;
}

function dispatch(state: ModelState, call: ModelCall): ModelTransition {
  const { op, bucket, options, keys = [] } = call;
  refuseIf(withParts(call).some(({ mistake }) => mistake !== undefined));
  const isAborted = options.signal !== undefined && options.signal !== 'live';
  // It is unspecified which of two refusals comes first.
  skipIf(isAborted && step(state, withoutOption(call, 'signal')).outcome.error?.code === 'BAD_REQUEST');
  refuseIf(isAborted, 'CLOSED');
  if (adminOps.includes(op)) return atomically(state, (next) => administer(next, call));
  if (findOps.includes(op)) return { state, outcome: find(state.bucket(bucket), call) };
  if (['scan', 'keys', 'count'].includes(op)) return { state, outcome: scan(state.bucket(bucket), call) };
  if (op === 'txn' || op === 'transact') {
    checkTransaction(state, call);
    return applyOnce(state, call, (next) =>
      op === 'txn' ? runTransaction(next, state, call) : runFunction(next, call),
    );
  }
  if (op === 'update') return updateOnce(state, call);
  if (op === 'deletePrefix') return deletePrefix(state, call);
  const singleOp = singleOps[op];
  return singleOp === undefined ? applyToKey(state, call) : applyToKeys(state, call, singleOp, keys);
}

/** Throws `unmodelled` if the model has no prediction. */
export function step(state: ModelState, call: ModelCall): ModelTransition {
  try {
    return dispatch(state, call);
  } catch (refusal) {
    if (refusal instanceof ModelRefusal) return { state, outcome: refusal.outcome };
    throw refusal;
  }
}

/** The reads that show the complete state of a key. */
export function readsOfKey(state: ModelState, name: string, key: string): readonly ModelCall[] {
  const bucket = state.buckets.get(name);
  if (bucket === undefined) return [];
  const { merge = 'siblings', history = 1 } = bucket.settings;
  const readCall = (op: ModelOp, options = {}): ModelCall => callOf(op, name, key, '', options);
  if (!isLeaderless(bucket)) {
    const options = { consistency: 'linearizable' };
    return [readCall('get', options), ...(history > 1 ? [readCall('history', options)] : [])];
  }
  if (merge === 'set') return [readCall('get'), readCall('members')];
  if (merge !== 'map') return [readCall('get')];
  return [
    ...['newest', 'counter', 'flag'].map((field) => readCall('get', { field })),
    readCall('members', { field: 'set' }),
  ];
}

/** The reads that show what a call has changed, or might have changed by mistake. `state` is that before the call. */
export function readsAfter(state: ModelState, call: ModelCall): readonly ModelCall[] {
  const { op, bucket: name, key, options } = call;
  const bucket = state.buckets.get(name);
  if (readOps.includes(op)) return [];
  if (adminOps.includes(op)) return [callOf('buckets', '')];
  if (bucket === undefined) return [];
  if (call.parts !== undefined) {
    return call.parts.filter(isWrite).flatMap((part) => readsOfKey(state, part.options.inBucket ?? name, part.key));
  }
  const isLeaseWrite = ['grant', 'renew', 'revoke'].includes(op);
  const isTouched = (candidateKey: string): boolean =>
    isLeaseWrite
      ? bucket.entries.get(candidateKey)?.lease === key
      : candidateKey.startsWith(key) && currentVersionOf(bucket, candidateKey) !== undefined;
  const keys = isLeaseWrite || op === 'deletePrefix' ? liveKeys(bucket).filter(isTouched) : (call.keys ?? [key]);
  const leases = [
    isLeaseWrite ? key : options.lease,
    ...keys.map((candidateKey) => bucket.entries.get(candidateKey)?.lease),
  ];
  return [
    ...keys.flatMap((candidateKey) => readsOfKey(state, name, candidateKey)),
    ...[...new Set(leases)].flatMap((lease) => (lease === undefined ? [] : [callOf('lease', name, lease)])),
  ];
}
