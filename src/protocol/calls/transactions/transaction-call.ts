/** A transaction with a checked and captured request. */
import { areBytesEqual, concatLists, distinctItems } from '../../../base/index.js';
import type { TransactionScope } from '../../wire/index.js';
import { Call, type KeyAccess, keyIdOfAccess } from '../call.js';
import { unorderedOption } from '../key-call.js';
import { toBytes } from '../operation-builder.js';
import type { Key } from '../types.js';
import type { TransactionOptions, TransactionRequest, TransactionResult } from './types.js';

const partOverheadBytes = 32;

/** The number of transactions of a batch that are in progress at once, and that one request to a node may carry. */
export const maxPipelinedTransactions = 512;

/** The internal option with which a node marks the transactions of an application's request. */
export const forwardedOption = Symbol('forwarded');
type Forwardable = { readonly [forwardedOption]?: { readonly isResent: boolean } };

/** The internal option of a transaction that only tests whether transactions are possible. */
export const probeOption = Symbol('probe');

type KeyedPart = { readonly bucket?: string | undefined; readonly key: Key; readonly value?: Key | undefined };

const isWriteAccess = ({ isWrite }: KeyAccess): boolean => isWrite;
const hasSameKey = (left: KeyAccess, right: KeyAccess): boolean =>
  left.bucket === right.bucket && areBytesEqual(left.key, right.key);

/** A transaction's keys can change between the attempts of one request, so its id alone names it. */
export const transactionIdempotencyKey = (requestId: string): string => ` ${requestId}`;

export class TransactionCall extends Call {
  readonly access: readonly KeyAccess[];
  readonly bytes: number;
  /** The limits that a node sets for a request of the NATS API. See `ForwardedTransaction`. */
  maxJsonBytes = 0;
  allowedScope: TransactionScope | undefined = undefined;
  /** @internal The key prefix that the request's subject names in each bucket. A bucket without one may be missing. */
  subjectPrefixes: ReadonlyMap<string, Buffer> | undefined = undefined;
  /** @internal Whether a node has derived the request id from a sequence of a session. */
  hasSessionId = false;
  /** @internal Called when it begins to wait for an earlier copy, and again if it must then run itself. */
  onMergeChange: ((isMerged: boolean) => void) | undefined = undefined;

  constructor(
    readonly bucket: string,
    readonly request: TransactionRequest,
    readonly options: TransactionOptions & Forwardable,
    timeoutMs: number,
    private readonly resolve: (result: TransactionResult) => void,
    protected readonly reject: (error: Error) => void,
  ) {
    super(timeoutMs);
    let bytes = 0;
    const accessOf = (part: KeyedPart, isWrite: boolean): KeyAccess => {
      const key = toBytes(part.key, 'key');
      bytes += key.length + (part.value?.length ?? 0) + partOverheadBytes;
      return { bucket: part.bucket ?? bucket, key, isWrite };
    };
    const compared = (request.if ?? []).map((comparison) => accessOf(comparison, false));
    const used = concatLists(request.do ?? [], request.else ?? []).map((part) => accessOf(part, part.op !== 'get'));
    // The last access of a key counts, and that must be its write if it has one.
    const writesLast = used.every(isWriteAccess) ? used : concatLists(used, used.filter(isWriteAccess));
    this.access =
      unorderedOption in options ? [] : distinctItems(concatLists(compared, writesLast), hasSameKey, keyIdOfAccess);
    this.bytes = bytes;
  }

  override get isTransaction(): boolean {
    return true;
  }

  override get idempotencyKey(): string | undefined {
    const { requestId } = this.options;
    return requestId === undefined ? undefined : transactionIdempotencyKey(requestId);
  }

  /** Does nothing if the call is settled. */
  succeed(result: TransactionResult): void {
    if (this.isSettled) return;
    this.resolve(result);
    this.settle(undefined);
  }
}
