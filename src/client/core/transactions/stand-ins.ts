/**
 * Stand-ins: the transactions as which single-key calls and `getTogether` run in a mixed batch (calls/mixed-batches.ts).
 *
 * Invariants:
 * 1. A stand-in has the order, the deadline and the outcome of its call.
 * 2. Once a stand-in is sent, later calls may take effect, so its call cannot be repeated in its usual form. Whatever
 *    would refuse only the stand-in must show beforehand, in `findUnfitCalls`.
 */
import { bytesToMapKey, isRingraftError, RingraftError } from '../../../base/index.js';
import { accessesOf, type Call, CallState, type KeyAccess, writesAnyKey } from '../calls/call.js';
import { KeyCall, unorderedOption } from '../key-call.js';
import { toBytes } from '../operation-builder.js';
import { noOptions } from '../options/accepted-options.js';
import { maxItemsPerTransactionList } from './fields.js';
import type { GetTogetherCall } from './get-together-call.js';
import { maxStandInBytes } from './key-transaction.js';
import { withoutOperationLabel } from './results.js';
import { probeOption, TransactionCall } from './transaction-call.js';
import type { TransactionRequest, TransactionResult } from './types.js';

type BatchCall = KeyCall | GetTogetherCall | TransactionCall;

/** What a transport can find out about the bucket of a key. The methods reject if they get no answer. */
export type BucketTraits = {
  keepsCallOrder(access: KeyAccess, timeoutMs: number): Promise<boolean>;
  isOrdered(access: KeyAccess, timeoutMs: number): Promise<boolean>;
};

/** Returns the call itself if it is a transaction, and otherwise its stand-in. */
export function asTransaction(batchCall: Call): TransactionCall {
  const call = batchCall as BatchCall;
  if (call instanceof TransactionCall) return call;
  const standIn = new TransactionCall(
    call.bucket,
    call.toTransaction() as TransactionRequest,
    noOptions,
    call.timeoutMs,
    (result) => call.succeedAsTransaction(result),
    (error) => call.fail(errorOfStandIn(call, error)),
  );
  const { writer, sequence, needsFence, deadlineMs, traceparent } = call;
  Object.assign(standIn, { writer, sequence, needsFence, deadlineMs, traceparent, isInMixedBatch: true });
  call.transportHandle = {
    cancel() {
      const happened = standIn.transportHandle?.cancel() ?? 'no';
      standIn.state = CallState.Settled;
      return writesAnyKey(call) ? happened : 'no';
    },
  };
  return standIn;
}

function errorOfStandIn(call: Call, error: Error): Error {
  if (!isRingraftError(error)) return error;
  const { code, fields } = error;
  const isWrite = writesAnyKey(call);
  if (!isWrite && code === 'TOO_LARGE')
    return new RingraftError('BUSY', 'the values grew too large for the batch that was to read them; retry');
  const message = withoutOperationLabel(error.message);
  return new RingraftError(code, message, { happened: isWrite ? error.happened : 'no', fields, cause: error });
}

const keyIdOf = ({ bucket, key }: Pick<KeyAccess, 'bucket' | 'key'>): string => `${bucket} ${bytesToMapKey(key)}`;

/**
 * Reads the keys of the stand-ins in transactions. That shows whether the login, the bucket and the cluster permit
 * transactions on them, and how large their values are. If that fails, all calls are unfit.
 */
export async function findUnfitCalls(
  calls: readonly Call[],
  timeoutMs: number,
  traits: BucketTraits,
  submit: (probe: Call) => void,
): Promise<readonly Call[]> {
  const replacedCalls = calls.filter((call) => !call.isTransaction);
  const keys = [...new Map(replacedCalls.flatMap(accessesOf).map((access) => [keyIdOf(access), access])).values()];
  const options = { timeoutMs, [unorderedOption]: true, [probeOption]: true };
  const probes: Promise<TransactionResult>[] = [];
  for (let start = 0; start < keys.length; start += maxItemsPerTransactionList) {
    const gets = keys
      .slice(start, start + maxItemsPerTransactionList)
      .map(({ bucket, key }) => ({ op: 'get', bucket, key: Buffer.from(key) }) as const);
    const { bucket } = keys[start] as KeyAccess;
    probes.push(
      new Promise((...settle) => submit(new TransactionCall(bucket, { do: gets }, options, timeoutMs, ...settle))),
    );
  }
  try {
    const [keepsOrder, orderedCreates, probeResults] = await Promise.all([
      traits.keepsCallOrder(accessesOf(calls[0] as Call)[0] as KeyAccess, timeoutMs),
      findOrderedCreates(calls, timeoutMs, traits),
      Promise.all(probes),
    ]);
    if (!keepsOrder) return calls;
    const outcomes = probeResults.flatMap(({ results }) => results);
    const valueBytes = new Map(outcomes.map((outcome) => [keyIdOf(outcome), outcome.value?.length ?? 0]));
    const largeReads = calls.filter(
      (call) => estimateReadBytes(call as BatchCall, valueBytes) > maxStandInBytes && !call.isTransaction,
    );
    return [...orderedCreates, ...largeReads];
  } catch {
    return calls;
  }
}

const isCreate = (call: Call): call is KeyCall =>
  call instanceof KeyCall && (call.options.ifAbsent === true || call.options.ifRevision === 0);

/** An ordered bucket stores with a version whether its write expected no key, which a stand-in does not convey. */
async function findOrderedCreates(calls: readonly Call[], timeoutMs: number, traits: BucketTraits): Promise<Call[]> {
  const creates = calls.filter(isCreate);
  const onePerBucket = new Map(creates.map((call) => [call.bucket, call]));
  const orderedBuckets = await Promise.all(
    Array.from(onePerBucket, async ([bucket, call]) =>
      (await traits.isOrdered(call, timeoutMs)) ? bucket : undefined,
    ),
  );
  return creates.filter(({ bucket }) => orderedBuckets.includes(bucket));
}

/** Returns the size of the values that the call may read, and raises `valueBytes` by what it may write. */
function estimateReadBytes(call: BatchCall, valueBytes: Map<string, number>): number {
  const request = call instanceof TransactionCall ? call.request : call.toTransaction();
  let readBytes = 0;
  for (const work of [...(request?.do ?? []), ...(request?.else ?? [])]) {
    const keyId = keyIdOf({ bucket: work.bucket ?? call.bucket, key: toBytes(work.key, 'key') });
    const bytes = valueBytes.get(keyId) ?? 0;
    if (work.op === 'get') readBytes += bytes + keyId.length;
    else if (work.op === 'put') valueBytes.set(keyId, Math.max(bytes, Buffer.byteLength(work.value)));
    else if (work.op === 'append') valueBytes.set(keyId, bytes + Buffer.byteLength(work.value));
  }
  return readBytes;
}
