/** The single-key and bulk calls of a store. Each method makes its call before it first waits. */
import { isRingraftError, messageOf } from '../../../src/base/index.js';
import type { Bucket } from '../../../src/client/sdk/bucket.js';
import { bytes, text } from '../../../src/client/sdk/codecs.js';
import { PartlyFailedError } from '../../../src/client/sdk/multi-key-writes.js';
import type { Store } from '../../../src/client/sdk/store.js';
import { Violation } from '../checkers/raft-checks.js';
import type { CallsContext, SimCallLimits } from './context.js';
import {
  appendIntent,
  type DrawnCondition,
  deleteIntent,
  drawCondition,
  exists,
  incrIntent,
  isAppendable,
  isCounter,
  matchesState,
  putIntent,
  type ScriptedCall,
  touchIntent,
  withCondition,
} from './intents.js';
import type { CallIntent, CallTarget, LedgerAccess } from './ledger.js';
import { type ResultMatcher, recordCall, recordFailure } from './recording.js';

type WriteCallOptions = SimCallLimits & DrawnCondition['options'] & { readonly requestId?: string };
type SendWrite<Result> = (bucket: Bucket<string>, options: WriteCallOptions) => Promise<Result>;

const hasRevision: ResultMatcher<{ readonly revision: number }> = ({ revision }, _, after) =>
  revision === after.revision;
const hasCorrectFound: ResultMatcher<{ readonly found: boolean }> = ({ found }, before) => found === exists(before);

export class KeyCalls {
  constructor(
    private readonly context: CallsContext,
    private readonly store: Store,
  ) {}

  private bucket(name: string): Bucket<string> {
    return this.store.bucket(name, { codec: text });
  }

  get(target: CallTarget, limits = this.context.drawLimits()): Promise<void> {
    const access = this.context.ledger.begin(target, { text: 'get' });
    return recordCall(this.context, access, this.bucket(target.bucket).get(target.key, limits), {
      matches: matchesState,
      limits,
    });
  }

  run({ target, limits, put, hasRequestId, requestId, otherKeys }: ScriptedCall): Promise<void> {
    if (put === undefined) return this.get(target, limits);
    const { context } = this;
    const bucket = this.bucket(target.bucket);
    const options = { ...limits, requestId: hasRequestId ? `id-${context.ledger.nextSerial()}` : requestId };
    const textSuffix = `${otherKeys ? ' in a transaction' : ''}${options.requestId ? ` as ${options.requestId}` : ''}`;
    const access = context.ledger.begin(target, { ...put, text: put.text + textSuffix });
    if (otherKeys === undefined)
      return recordCall(context, access, bucket.put(target.key, put.value, options), { matches: hasRevision, limits });
    const transaction = bucket.transaction();
    for (const key of [target.key, ...otherKeys]) transaction.put(key, put.value);
    return recordCall(context, access, transaction.run(options), { matches: () => true, limits });
  }

  private write<Result>(
    target: CallTarget,
    intent: CallIntent,
    send: SendWrite<Result>,
    matches: ResultMatcher<Result>,
  ): Promise<void> {
    const { context } = this;
    const { world, ledger } = context;
    const condition = world.chance(0.15) ? drawCondition(context, target) : undefined;
    const requestIdOption = world.chance(0.25) ? { requestId: `id-${ledger.nextSerial()}` } : undefined;
    const effectiveIntent = condition === undefined ? intent : withCondition(intent, condition);
    const attempt = (): Promise<void> => {
      const limits = context.drawLimits();
      const access = ledger.begin(target, {
        ...effectiveIntent,
        text: requestIdOption ? `${effectiveIntent.text} as ${requestIdOption.requestId}` : effectiveIntent.text,
      });
      const options = { ...limits, ...condition?.options, ...requestIdOption };
      const call = send(this.bucket(target.bucket), options);
      // The program reuses its options object.
      Object.assign(options, { ifRevision: 1 });
      return recordCall(context, access, call, { matches, limits, condition });
    };
    const firstAttempt = attempt();
    if (requestIdOption !== undefined && intent.marker !== undefined && condition === undefined && world.chance(0.5))
      context.spawn(
        'a repeat',
        (world.chance(0.5) ? firstAttempt : world.sleep(context.randomDelayMs())).then(attempt),
      );
    return firstAttempt;
  }

  put(target: CallTarget): Promise<void> {
    const intent = putIntent(this.context, target, this.context.world.chance(0.03) ? 17_000 : 0);
    return this.write(target, intent, (bucket, options) => bucket.put(target.key, intent.value, options), hasRevision);
  }

  /** Overwrites the buffers of the key and the value as soon as the method has returned. */
  putFromBuffer(target: CallTarget): Promise<void> {
    const intent = putIntent(this.context, target);
    const send: SendWrite<{ readonly revision: number }> = (_, options) => {
      const [key, value] = [Buffer.from(target.key), Buffer.from(intent.value)];
      const call = this.store
        .bucket<Buffer, Buffer | string, Buffer>(target.bucket, { codec: bytes, keys: bytes })
        .put(key, value, options);
      key.fill('z', key.length - 1);
      value.fill('9');
      return call;
    };
    return this.write(target, { ...intent, text: `${intent.text} from a reused buffer` }, send, hasRevision);
  }

  /** A write whose result depends on all writes before it. */
  modify(target: CallTarget): Promise<void> {
    const { key } = target;
    if (isCounter(target)) {
      const intent = incrIntent(this.context);
      const matches: ResultMatcher<{ value: number }> = ({ value }, _, after) => String(value) === after.value;
      return this.write(target, intent, (bucket, options) => bucket.incr(key, intent.by, options), matches);
    }
    if (!isAppendable(target)) return this.put(target);
    const intent = appendIntent(this.context);
    return this.write(target, intent, (bucket, options) => bucket.append(key, intent.marker, options), hasRevision);
  }

  touch(target: CallTarget): Promise<void> {
    return this.write(
      target,
      touchIntent,
      (bucket, options) => bucket.touch(target.key, '1h', options),
      hasCorrectFound,
    );
  }

  delete(target: CallTarget): Promise<void> {
    return this.write(target, deleteIntent, (bucket, options) => bucket.delete(target.key, options), hasCorrectFound);
  }

  getdel(target: CallTarget): Promise<void> {
    const matches: ResultMatcher<{ value: string } | undefined> = (result, before) => result?.value === before.value;
    const intent = { ...deleteIntent, text: 'getdel' };
    return this.write(target, intent, (bucket, options) => bucket.getdel(target.key, options), matches);
  }

  private async recordMany<Result>(
    accesses: readonly LedgerAccess[],
    call: Promise<Result[]>,
    matches: ResultMatcher<Result>,
    limits: SimCallLimits,
  ): Promise<void> {
    const { context } = this;
    const succeed = (access: LedgerAccess, result: Result): void =>
      context.ledger.recordSuccess(access, result, (before, after) => matches(result, before, after));
    try {
      const results = await call;
      for (const [index, access] of accesses.entries()) succeed(access, results[index] as Result);
    } catch (error) {
      for (const [index, access] of accesses.entries()) {
        const outcome = error instanceof PartlyFailedError ? error.outcomes[index] : undefined;
        if (outcome?.ok === true) succeed(access, outcome.result);
        else recordFailure(context, [access], outcome?.error ?? error, limits);
      }
    }
  }

  readMany(method: 'getMany' | 'getTogether', bucket: string, keys: readonly string[]): Promise<void> {
    const limits = this.context.drawLimits();
    const accesses = keys.map((key) => this.context.ledger.begin({ bucket, key }, { text: method }));
    const reusedKeys = [...keys];
    const call = this.bucket(bucket)
      [method](reusedKeys, limits)
      .then((entries) => {
        const index = entries.findIndex((entry, index) => entry !== undefined && entry.key !== keys[index]);
        if (index < 0) return entries;
        throw this.context.ledger.violation(
          'result',
          accesses[index] as LedgerAccess,
          `has the key ${entries[index]?.key}`,
        );
      });
    reusedKeys.reverse();
    return this.recordMany(accesses, call, matchesState, limits);
  }

  putMany(bucket: string, keys: readonly string[], limits = this.context.drawLimits(), padding = 0): Promise<void> {
    const accesses: LedgerAccess[] = [];
    const pairs = keys.map((key) => {
      const intent = putIntent(this.context, { bucket, key }, padding);
      accesses.push(this.context.ledger.begin({ bucket, key }, { ...intent, text: `${intent.text} in bulk` }));
      return [key, intent.value] as const;
    });
    return this.recordMany(accesses, this.bucket(bucket).putMany(pairs, limits), hasRevision, limits);
  }

  deleteMany(bucket: string, keys: readonly string[]): Promise<void> {
    const limits = this.context.drawLimits();
    const intent = { ...deleteIntent, text: 'delete in bulk' };
    const accesses = keys.map((key) => this.context.ledger.begin({ bucket, key }, intent));
    return this.recordMany(accesses, this.bucket(bucket).deleteMany(keys, limits), hasCorrectFound, limits);
  }

  /** A call that must be refused, and must not take another call with it. */
  async sendInvalidPut({ bucket, key }: CallTarget): Promise<void> {
    const { clientKind, world } = this.context;
    const invalidPuts = [{ bucket, key: `${key}\ud83d`, code: 'BAD_REQUEST' }];
    if (clientKind !== 'direct') invalidPuts.push({ bucket: 'default', key, code: 'DENIED' });
    for (const deniedKey of clientKind === 'limited' ? ['other.key', `"${key}"`, `\\${key}`] : [])
      invalidPuts.push({ bucket, key: deniedKey, code: 'DENIED' });
    const invalidPut = world.pick(invalidPuts);
    const description = `a put of ${JSON.stringify(invalidPut.key)} in ${invalidPut.bucket}`;
    const outcome = await this.bucket(invalidPut.bucket)
      .put(invalidPut.key, '1')
      .then(
        () => 'success',
        (error: unknown) => error,
      );
    if (!isRingraftError(outcome)) throw new Violation('result', `${description} ends with ${messageOf(outcome)}`);
    if (outcome.code !== invalidPut.code) this.context.assertExplained(description, outcome);
  }
}
