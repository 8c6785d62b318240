/**
 * The single-key methods, one for each operation in src/protocol/operations. A subclass implements `ask` to run them.
 */
import { checkedOptions, RingraftError } from '../../base/index.js';
import type {
  AppendResult,
  BatchOperation,
  BatchResult,
  Change,
  ContainsResult,
  DeleteResult,
  DoneResult,
  GetResult,
  HistoryResult,
  IncrementResult,
  Key,
  KeyFacts,
  LeaseResult,
  LookUpResult,
  MembersResult,
  OldValueResult,
  PutResult,
  ReadOptions,
  TouchResult,
  WriteOptions,
} from '../../protocol/calls/index.js';
import {
  captureBytes,
  encodeAmount,
  encodeChanges,
  type Method,
  methods,
  noOptions,
  toLookUpResult,
  validateBatchFields,
} from '../../protocol/calls/index.js';
import { toBatchResult, wireValueOf } from './batch.js';

const lookUpMethod: Method<LookUpResult> = { ...methods.get, convert: toLookUpResult };

export const batchMethods = Object.fromEntries(
  Object.entries<Method<unknown>>(methods).map(([op, method]) => [
    op,
    { ...method, convert: (result) => toBatchResult(op as BatchOperation['op'], result) } satisfies Method<BatchResult>,
  ]),
) as { readonly [Name in BatchOperation['op']]: Method<BatchResult> };

/** Adds the TTL to the options, for a method that takes the TTL as an argument. */
function withTtl(
  { name, options: acceptedOptions }: Method<unknown>,
  ttlMs: number | undefined,
  options: WriteOptions,
): WriteOptions {
  const callOptions = checkedOptions(options, acceptedOptions.either);
  if (callOptions.ttlMs !== undefined && callOptions.ttlMs !== ttlMs) {
    throw new RingraftError('BAD_REQUEST', `ttlMs must be passed to ${name} as an argument, not as an option`);
  }
  return ttlMs === undefined ? callOptions : { ...callOptions, ttlMs };
}

export abstract class KeyMethods {
  /** `value` is the operation's argument in wire form, or empty if it has none. */
  protected abstract ask<T>(
    method: Method<T>,
    bucket: string,
    key: Key,
    value: Key,
    options: ReadOptions | WriteOptions,
  ): Promise<T>;

  // Reads a key; undefined if it does not exist.
  //
  // A returned value is a view into the response message: copy a small value if you keep it for long.
  get(bucket: string, key: Key, options: ReadOptions = noOptions): Promise<GetResult | undefined> {
    return this.ask(methods.get, bucket, key, '', options);
  }

  /** Like `get`, but also reports how the read was served when the key does not exist. */
  lookUp(bucket: string, key: Key, options: ReadOptions = noOptions): Promise<LookUpResult> {
    return this.ask(lookUpMethod, bucket, key, '', options);
  }

  /** Reads a key's metadata without its value; undefined if the key does not exist. */
  exists(bucket: string, key: Key, options: ReadOptions = noOptions): Promise<KeyFacts | undefined> {
    return this.ask(methods.exists, bucket, key, '', options);
  }

  /** The retained versions of a key, oldest first, including deletions and expiries; undefined if there are none. */
  async history(bucket: string, key: Key, options: ReadOptions = noOptions): Promise<HistoryResult | undefined> {
    const callOptions = { ...checkedOptions(options, methods.history.options.either) };
    const capturedKey = captureBytes(key, 'key');
    const newestPage = await this.ask(methods.history, bucket, capturedKey, '', callOptions);
    if (newestPage === undefined) return undefined;
    let { versions, more } = newestPage;
    while (more) {
      const revision = (versions[0]?.revision ?? 1) - 1;
      const olderPage = await this.ask(methods.history, bucket, capturedKey, '', { ...callOptions, revision });
      versions = [...(olderPage?.versions ?? []), ...versions];
      more = olderPage?.more === true;
    }
    return { ...newestPage, versions, more };
  }

  put(bucket: string, key: Key, value: Key, options: WriteOptions = noOptions): Promise<PutResult> {
    return this.ask(methods.put, bucket, key, value, options);
  }

  delete(bucket: string, key: Key, options: WriteOptions = noOptions): Promise<DeleteResult> {
    return this.ask(methods.delete, bucket, key, '', options);
  }

  /**
   * Atomically deletes a key and returns its value, so only one of several concurrent callers gets it. `revision` is
   * that of the deletion. Resolves with undefined if the key does not exist.
   */
  getdel(bucket: string, key: Key, options: WriteOptions = noOptions): Promise<OldValueResult | undefined> {
    return this.ask(methods.getdel, bucket, key, '', options);
  }

  /**
   * Adds to an integer stored as decimal text. A missing key counts as 0, and an existing TTL is kept. Rejects with
   * BAD_REQUEST if the value is not an integer or the result would exceed +-(2^53 - 1).
   */
  async incr(bucket: string, key: Key, by = 1, options: WriteOptions = noOptions): Promise<IncrementResult> {
    return this.ask(methods.incr, bucket, key, encodeAmount(by), options);
  }

  /**
   * Appends to a value. A missing key counts as empty, and an existing TTL is kept. TOO_LARGE if the result exceeds the
   * limit.
   */
  append(bucket: string, key: Key, value: Key, options: WriteOptions = noOptions): Promise<AppendResult> {
    return this.ask(methods.append, bucket, key, value, options);
  }

  /** Sets the key's TTL, counted from now; undefined removes the TTL. Like every write, it creates a new revision. */
  async touch(
    bucket: string,
    key: Key,
    ttlMs: number | undefined,
    options: WriteOptions = noOptions,
  ): Promise<TouchResult> {
    return this.ask(methods.touch, bucket, key, '', withTtl(methods.touch, ttlMs, options));
  }

  /**
   * Creates a lease. Its name must have a `{tag}`, which all keys attached to it share (option `lease` of `put`). The
   * attached keys are deleted when the lease is revoked or is not renewed for `ttlMs`. Rejects with CONFLICT if a lease
   * of that name exists.
   */
  async grant(bucket: string, name: Key, ttlMs: number, options: WriteOptions = noOptions): Promise<PutResult> {
    return this.ask(methods.grant, bucket, name, '', withTtl(methods.grant, ttlMs, options));
  }

  /**
   * Restarts the lease's TTL. LEASE_OVER if there is no such lease, or if `ifRevision` is not the revision of its
   * grant.
   */
  renew(bucket: string, name: Key, options: WriteOptions = noOptions): Promise<PutResult> {
    return this.ask(methods.renew, bucket, name, '', options);
  }

  /** Ends a lease. Resolves once all attached keys are deleted. */
  revoke(bucket: string, name: Key, options: WriteOptions = noOptions): Promise<DeleteResult> {
    return this.ask(methods.revoke, bucket, name, '', options);
  }

  /** Describes a lease; undefined if there is no such lease, or if `ifRevision` is not the revision of its grant. */
  lease(
    bucket: string,
    name: Key,
    options: ReadOptions & Pick<WriteOptions, 'ifRevision'> = noOptions,
  ): Promise<LeaseResult | undefined> {
    return this.ask(methods.lease, bucket, name, '', options);
  }

  /** Adds a member to a set. Only leaderless buckets have sets and flags. */
  add(bucket: string, key: Key, member: Key, options: WriteOptions = noOptions): Promise<DoneResult> {
    return this.ask(methods.add, bucket, key, member, options);
  }

  /**
   * Removes a member from a set. It cancels only the additions that the coordinating node, or `context`, has observed.
   */
  remove(bucket: string, key: Key, member: Key, options: WriteOptions = noOptions): Promise<DoneResult> {
    return this.ask(methods.remove, bucket, key, member, options);
  }

  contains(bucket: string, key: Key, member: Key, options: ReadOptions = noOptions): Promise<ContainsResult> {
    return this.ask(methods.contains, bucket, key, member, options);
  }

  /** The members of a set in byte order; empty if the key does not exist. */
  members(bucket: string, key: Key, options: ReadOptions = noOptions): Promise<MembersResult> {
    return this.ask(methods.members, bucket, key, '', options);
  }

  /** Applies many changes to one set or map atomically, in one write. */
  async edit(
    bucket: string,
    key: Key,
    changes: readonly Change[],
    options: WriteOptions = noOptions,
  ): Promise<DoneResult> {
    return this.ask(methods.edit, bucket, key, encodeChanges(changes), options);
  }

  /** Turns a flag on. It wins over a concurrent `disable`. */
  enable(bucket: string, key: Key, options: WriteOptions = noOptions): Promise<DoneResult> {
    return this.ask(methods.enable, bucket, key, '', options);
  }

  disable(bucket: string, key: Key, options: WriteOptions = noOptions): Promise<DoneResult> {
    return this.ask(methods.disable, bucket, key, '', options);
  }

  /** Runs a single operation given in the form that `batch` takes. Rejects if the operation fails. */
  async run(bucket: string, operation: BatchOperation): Promise<BatchResult> {
    const validationError = validateBatchFields(operation);
    if (validationError !== undefined) throw validationError;
    const { op, key, options = noOptions } = operation;
    return this.ask(batchMethods[op], bucket, key, wireValueOf(operation), options);
  }
}
