/**
 * Stand-ins: the transactions as which single-key calls and `getTogether` run in a mixed batch (calls/mixed-batches.ts).
 *
 * Invariants:
 * 1. A stand-in has the order, the deadline and the outcome of its call.
 * 2. Once a stand-in is sent, later calls may take effect, so its call cannot be repeated in its usual form. Whatever
 *    would refuse only the stand-in must show beforehand, in `findUnfitCalls`.
 */
import { emptyBytes, isRingraftError, RingraftError } from '../../../base/index.js';
import { accessesOf, type Call, CallState, type KeyAccess, keyIdOfAccess, writesAnyKey } from '../call.js';
import { KeyCall, unorderedOption } from '../key-call.js';
import { methods } from '../methods.js';
import { toBytes } from '../operation-builder.js';
import { noOptions } from '../options/accepted-options.js';
import type { GetResult } from '../types.js';
import { maxItemsPerTransactionList } from './fields.js';
import type { GetTogetherCall } from './get-together-call.js';
import { maxStandInBytes } from './key-transaction.js';
import { withoutOperationLabel } from './results.js';
import { probeOption, TransactionCall } from './transaction-call.js';
import type { TransactionRequest, TransactionResult, TransactionWork } from './types.js';

type BatchCall = KeyCall | GetTogetherCall | TransactionCall;
type BucketKey = Pick<KeyAccess, 'bucket' | 'key'>;
type SubmitProbe = (probe: Call) => void;

/** The largest value that a stand-in may read, and so have stored with its result. */
const maxReadValueBytes = 4096;
/** The gets that find the sizes bypass admission, so their number is limited. */
const maxSizedKeys = 2000;

/** What a transport can find out about the bucket of a key. The method rejects if it gets no response. */
export type BucketTraits = {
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

/** Returns the calls that must not run in a mixed batch. Rejects if any probe fails. */
export async function findUnfitCalls(
  calls: readonly Call[],
  timeoutMs: number,
  traits: BucketTraits,
  submit: SubmitProbe,
): Promise<readonly Call[]> {
  const replacedCalls = calls.filter((call) => !call.isTransaction);
  const readingCalls = replacedCalls.filter((call) => operationsOf(call as BatchCall).some(({ op }) => op === 'get'));
  const [orderedCreates, valueBytes] = await Promise.all([
    findOrderedCreates(calls, timeoutMs, traits),
    readValueSizes(distinctKeysOf(readingCalls), timeoutMs, submit),
    probeTransactions(distinctKeysOf(replacedCalls), timeoutMs, submit),
  ]);
  const largeReads = calls.filter(
    (call) => estimateReadBytes(call as BatchCall, valueBytes) > maxStandInBytes && !call.isTransaction,
  );
  return [...orderedCreates, ...largeReads];
}

/** The keys are copies, because a probe may outlive a call whose key is borrowed from the caller. */
function distinctKeysOf(calls: readonly Call[]): BucketKey[] {
  const accesses = new Map(calls.flatMap(accessesOf).map((access) => [keyIdOfAccess(access), access]));
  return Array.from(accesses.values(), ({ bucket, key }) => ({ bucket, key: Buffer.from(key) }));
}

function operationsOf(call: BatchCall): TransactionWork[] {
  const request = call instanceof TransactionCall ? call.request : call.toTransaction();
  return [...(request?.do ?? []), ...(request?.else ?? [])];
}

/** Rejects unless the login and the bucket permit transactions on the keys. */
function probeTransactions(keys: readonly BucketKey[], timeoutMs: number, submit: SubmitProbe): Promise<unknown> {
  const options = { timeoutMs, [unorderedOption]: true, [probeOption]: true };
  const probes: Promise<TransactionResult>[] = [];
  for (let start = 0; start < keys.length; start += maxItemsPerTransactionList) {
    const request = {
      if: keys.slice(start, start + maxItemsPerTransactionList).map((key) => ({ ...key, revision: 0 })),
    };
    const { bucket } = keys[start] as BucketKey;
    probes.push(
      new Promise((...settle) => submit(new TransactionCall(bucket, request, options, timeoutMs, ...settle))),
    );
  }
  return Promise.all(probes);
}

/** Uses plain gets, because a shard would store what a transaction reads. */
async function readValueSizes(
  keys: readonly BucketKey[],
  timeoutMs: number,
  submit: SubmitProbe,
): Promise<Map<string, number>> {
  const options = { consistency: 'linearizable', available: false, [unorderedOption]: true } as const;
  const sizes = keys.slice(0, maxSizedKeys).map(async ({ bucket, key }) => {
    const entry = await new Promise<GetResult | undefined>((...settle) =>
      submit(new KeyCall(methods.get, bucket, key, emptyBytes, options, timeoutMs, ...settle)),
    );
    return [keyIdOfAccess({ bucket, key }), entry?.value.length ?? 0] as const;
  });
  return new Map(await Promise.all(sizes));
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

/**
 * Returns the size of the values that the call may read, and raises `valueBytes` by what it may write. A value that is
 * too large, or of unknown size, counts as infinite.
 */
function estimateReadBytes(call: BatchCall, valueBytes: Map<string, number>): number {
  let readBytes = 0;
  for (const work of operationsOf(call)) {
    const keyId = keyIdOfAccess({ bucket: work.bucket ?? call.bucket, key: toBytes(work.key, 'key') });
    const bytes = valueBytes.get(keyId) ?? Number.POSITIVE_INFINITY;
    if (work.op === 'get') readBytes += bytes > maxReadValueBytes ? Number.POSITIVE_INFINITY : bytes + keyId.length;
    else if (work.op === 'put') valueBytes.set(keyId, Math.max(bytes, Buffer.byteLength(work.value)));
    else if (work.op === 'append') valueBytes.set(keyId, bytes + Buffer.byteLength(work.value));
  }
  return readBytes;
}
