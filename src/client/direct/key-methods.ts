/**
 * What callers can do with one key: a method for each operation that src/protocol/operations describes. How it is carried out is up to
 * whoever extends this (`client.ts`).
 */
import { checkedOptions, RingraftError } from '../../base/index.js';
import { batchResult, valueIn } from './batch.js';
import { encodeChanges } from './edits.js';
import { type Method, methods } from './methods.js';
import { amountOf } from './operation-builder.js';
import { noOptions, wrongField } from './options-taken.js';
import { toLookUpResult } from './outcome.js';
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
} from './types.js';

const lookingUp: Method<LookUpResult> = { ...methods.get, convert: toLookUpResult };

const asData = Object.fromEntries(
  Object.entries<Method<unknown>>(methods).map(([op, method]) => [
    op,
    { ...method, convert: (result) => batchResult(op as BatchOperation['op'], result) } satisfies Method<BatchResult>,
  ]),
) as { readonly [Name in BatchOperation['op']]: Method<BatchResult> };

/** The options of a method that takes the TTL as an argument, with that TTL. */
function withTtl(
  { name, options: taken }: Method<unknown>,
  ttlMs: number | undefined,
  options: WriteOptions,
): WriteOptions {
  const asked = checkedOptions(options, taken.either);
  if (asked.ttlMs !== undefined && asked.ttlMs !== ttlMs) {
    throw new RingraftError('BAD_REQUEST', `${name} takes ttlMs before its options, not in them`);
  }
  return ttlMs === undefined ? asked : { ...asked, ttlMs };
}

export abstract class KeyMethods {
  /** `value`: what a write takes, as it travels; empty where it takes nothing. */
  protected abstract ask<T>(
    method: Method<T>,
    bucket: string,
    key: Key,
    value: Key,
    options: ReadOptions | WriteOptions,
  ): Promise<T>;

  // Keys and values are not copied: leave their bytes alone until the operation is settled. Values read are views of
  // the message they came in: copy a small one that is kept for long.
  get(bucket: string, key: Key, options: ReadOptions = noOptions): Promise<GetResult | undefined> {
    return this.ask(methods.get, bucket, key, '', options);
  }

  /** As `get`; says how it was served where the key is not there, too. */
  lookUp(bucket: string, key: Key, options: ReadOptions = noOptions): Promise<LookUpResult> {
    return this.ask(lookingUp, bucket, key, '', options);
  }

  /** What is known of a key without its value; undefined: there is no such key. */
  exists(bucket: string, key: Key, options: ReadOptions = noOptions): Promise<KeyFacts | undefined> {
    return this.ask(methods.exists, bucket, key, '', options);
  }

  /**
   * What was written under a key and is kept, the newest last, with deletions and the ends of its times to live. undefined: nothing is
   * left of it.
   */
  async history(bucket: string, key: Key, options: ReadOptions = noOptions): Promise<HistoryResult | undefined> {
    const asked = checkedOptions(options, methods.history.options.either);
    const newest = await this.ask(methods.history, bucket, key, '', asked);
    if (newest === undefined) return undefined;
    let { versions, more } = newest;
    while (more) {
      const revision = (versions[0]?.revision ?? 1) - 1;
      const older = await this.ask(methods.history, bucket, key, '', { ...asked, revision });
      versions = [...(older?.versions ?? []), ...versions];
      more = older?.more === true;
    }
    return { ...newest, versions, more };
  }

  put(bucket: string, key: Key, value: Key, options: WriteOptions = noOptions): Promise<PutResult> {
    return this.ask(methods.put, bucket, key, value, options);
  }

  delete(bucket: string, key: Key, options: WriteOptions = noOptions): Promise<DeleteResult> {
    return this.ask(methods.delete, bucket, key, '', options);
  }

  /**
   * The value of a key that is removed in the same step: of several who ask at once one gets it. undefined: there is no such key.
   * `revision` is that of the removal.
   */
  getdel(bucket: string, key: Key, options: WriteOptions = noOptions): Promise<OldValueResult | undefined> {
    return this.ask(methods.getdel, bucket, key, '', options);
  }

  /**
   * Adds to a number, which is decimal text; a key that is not there counts from 0, a time to live stays. BAD_REQUEST when
   * the value is no whole number, or would leave +-(2^53 - 1).
   */
  async incr(bucket: string, key: Key, by = 1, options: WriteOptions = noOptions): Promise<IncrementResult> {
    return this.ask(methods.incr, bucket, key, amountOf(by), options);
  }

  /** Adds to the end of a value; a key that is not there begins empty, a time to live stays. TOO_LARGE beyond the limit. */
  append(bucket: string, key: Key, value: Key, options: WriteOptions = noOptions): Promise<AppendResult> {
    return this.ask(methods.append, bucket, key, value, options);
  }

  /** Gives the key another time to live, from now; undefined: for ever. A new revision, as after every mutation. */
  async touch(
    bucket: string,
    key: Key,
    ttlMs: number | undefined,
    options: WriteOptions = noOptions,
  ): Promise<TouchResult> {
    return this.ask(methods.touch, bucket, key, '', withTtl(methods.touch, ttlMs, options));
  }

  /**
   * Begins a lease. Its name has a `{tag}`, which the keys share that hang on it (`lease` of `put`). They go with it: when nobody has renewed
   * it for `ttlMs`, or when it is revoked. CONFLICT where there is one of that name.
   */
  async grant(bucket: string, name: Key, ttlMs: number, options: WriteOptions = noOptions): Promise<PutResult> {
    return this.ask(methods.grant, bucket, name, '', withTtl(methods.grant, ttlMs, options));
  }

  /** Gives a lease its whole time again. LEASE_OVER where there is none, or, with `ifRevision`, where it is another one. */
  renew(bucket: string, name: Key, options: WriteOptions = noOptions): Promise<PutResult> {
    return this.ask(methods.renew, bucket, name, '', options);
  }

  /** Ends a lease; resolves once nothing is left that hung on it. */
  revoke(bucket: string, name: Key, options: WriteOptions = noOptions): Promise<DeleteResult> {
    return this.ask(methods.revoke, bucket, name, '', options);
  }

  /** undefined: there is no such lease or, with `ifRevision`, it is another one. */
  lease(
    bucket: string,
    name: Key,
    options: ReadOptions & Pick<WriteOptions, 'ifRevision'> = noOptions,
  ): Promise<LeaseResult | undefined> {
    return this.ask(methods.lease, bucket, name, '', options);
  }

  /** Puts a member into a set. Sets and flags are in leaderless buckets alone. */
  add(bucket: string, key: Key, member: Key, options: WriteOptions = noOptions): Promise<DoneResult> {
    return this.ask(methods.add, bucket, key, member, options);
  }

  /** Takes a member out of a set, as far as the node that is asked, or `context`, knows of it. */
  remove(bucket: string, key: Key, member: Key, options: WriteOptions = noOptions): Promise<DoneResult> {
    return this.ask(methods.remove, bucket, key, member, options);
  }

  contains(bucket: string, key: Key, member: Key, options: ReadOptions = noOptions): Promise<ContainsResult> {
    return this.ask(methods.contains, bucket, key, member, options);
  }

  /** In the order of their bytes; none where there is no such key. */
  members(bucket: string, key: Key, options: ReadOptions = noOptions): Promise<MembersResult> {
    return this.ask(methods.members, bucket, key, '', options);
  }

  /** Many changes to one set or map in one write: all of them take effect, or none. Needs feature level 15. */
  async edit(
    bucket: string,
    key: Key,
    changes: readonly Change[],
    options: WriteOptions = noOptions,
  ): Promise<DoneResult> {
    return this.ask(methods.edit, bucket, key, encodeChanges(changes), options);
  }

  /** Turns a flag on. Where others turn it off at the same time it is on. */
  enable(bucket: string, key: Key, options: WriteOptions = noOptions): Promise<DoneResult> {
    return this.ask(methods.enable, bucket, key, '', options);
  }

  disable(bucket: string, key: Key, options: WriteOptions = noOptions): Promise<DoneResult> {
    return this.ask(methods.disable, bucket, key, '', options);
  }

  /** An operation as `batch` takes it, alone: rejects where its outcome would be an error. */
  async run(bucket: string, operation: BatchOperation): Promise<BatchResult> {
    const wrong = wrongField(operation);
    if (wrong !== undefined) throw wrong;
    const { op, key, options = noOptions } = operation;
    return this.ask(asData[op], bucket, key, valueIn(operation), options);
  }
}
