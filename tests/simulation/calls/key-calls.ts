/** The single-key and bulk calls of a store. Each method makes its call before it first waits. */
import { isRingraftError, messageOf } from '../../../src/base/index.js';
import type { Bucket } from '../../../src/client/sdk/bucket.js';
import { bytes, text } from '../../../src/client/sdk/codecs.js';
import { PartlyFailedError } from '../../../src/client/sdk/multi-key-writes.js';
import type { Store } from '../../../src/client/sdk/store.js';
import { Violation } from '../checks.js';
import type { Context, Limits } from './context.js';
import {
  appendIntent,
  type Condition,
  conditional,
  deleteIntent,
  drawCondition,
  exists,
  incrIntent,
  isAppendable,
  isCounter,
  putIntent,
  type ScriptedCall,
  shows,
  touchIntent,
} from './intents.js';
import type { Access, Intent, Target } from './ledger.js';
import { type Fits, record, recordFailure } from './recording.js';

type Options = Limits & Condition['options'] & { readonly requestId?: string };
type Send<Result> = (bucket: Bucket<string>, options: Options) => Promise<Result>;

const hasRevision: Fits<{ readonly revision: number }> = ({ revision }, _, after) => revision === after.revision;
const saysFound: Fits<{ readonly found: boolean }> = ({ found }, before) => found === exists(before);

export class KeyCalls {
  constructor(
    private readonly context: Context,
    private readonly store: Store,
  ) {}

  private bucket(name: string): Bucket<string> {
    return this.store.bucket(name, { codec: text });
  }

  get(target: Target, limits = this.context.limits()): Promise<void> {
    const access = this.context.ledger.begin(target, { text: 'get' });
    return record(this.context, access, this.bucket(target.bucket).get(target.key, limits), { fits: shows, limits });
  }

  run({ target, limits, put, hasRequestId, requestId, otherKeys }: ScriptedCall): Promise<void> {
    if (put === undefined) return this.get(target, limits);
    const { context } = this;
    const bucket = this.bucket(target.bucket);
    const options = { ...limits, requestId: hasRequestId ? `id-${context.ledger.nextNumber()}` : requestId };
    const form = `${otherKeys ? ' in a transaction' : ''}${options.requestId ? ` as ${options.requestId}` : ''}`;
    const access = context.ledger.begin(target, { ...put, text: put.text + form });
    if (otherKeys === undefined)
      return record(context, access, bucket.put(target.key, put.value, options), { fits: hasRevision, limits });
    const transaction = bucket.transaction();
    for (const key of [target.key, ...otherKeys]) transaction.put(key, put.value);
    return record(context, access, transaction.run(options), { fits: () => true, limits });
  }

  private write<Result>(target: Target, intent: Intent, send: Send<Result>, fits: Fits<Result>): Promise<void> {
    const { context } = this;
    const { world, ledger } = context;
    const condition = world.chance(0.15) ? drawCondition(context, target) : undefined;
    const id = world.chance(0.25) ? { requestId: `id-${ledger.nextNumber()}` } : undefined;
    const whole = condition === undefined ? intent : conditional(intent, condition);
    const attempt = (): Promise<void> => {
      const limits = context.limits();
      const access = ledger.begin(target, { ...whole, text: id ? `${whole.text} as ${id.requestId}` : whole.text });
      const options = { ...limits, ...condition?.options, ...id };
      const call = send(this.bucket(target.bucket), options);
      // The program reuses its options object.
      Object.assign(options, { ifRevision: 1 });
      return record(context, access, call, { fits, limits, condition });
    };
    const first = attempt();
    if (id !== undefined && intent.marker !== undefined && condition === undefined && world.chance(0.5))
      context.spawn('a repeat', (world.chance(0.5) ? first : world.sleep(context.delayMs())).then(attempt));
    return first;
  }

  put(target: Target): Promise<void> {
    const intent = putIntent(this.context, target, this.context.world.chance(0.03) ? 17_000 : 0);
    return this.write(target, intent, (bucket, options) => bucket.put(target.key, intent.value, options), hasRevision);
  }

  /** Overwrites the buffers of the key and the value as soon as the method has returned. */
  putFromBuffer(target: Target): Promise<void> {
    const intent = putIntent(this.context, target);
    const send: Send<{ readonly revision: number }> = (_, options) => {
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
  modify(target: Target): Promise<void> {
    const { key } = target;
    if (isCounter(target)) {
      const intent = incrIntent(this.context);
      const fits: Fits<{ value: number }> = ({ value }, _, after) => String(value) === after.value;
      return this.write(target, intent, (bucket, options) => bucket.incr(key, intent.by, options), fits);
    }
    if (!isAppendable(target)) return this.put(target);
    const intent = appendIntent(this.context);
    return this.write(target, intent, (bucket, options) => bucket.append(key, intent.marker, options), hasRevision);
  }

  touch(target: Target): Promise<void> {
    return this.write(target, touchIntent, (bucket, options) => bucket.touch(target.key, '1h', options), saysFound);
  }

  delete(target: Target): Promise<void> {
    return this.write(target, deleteIntent, (bucket, options) => bucket.delete(target.key, options), saysFound);
  }

  getdel(target: Target): Promise<void> {
    const fits: Fits<{ value: string } | undefined> = (result, before) => result?.value === before.value;
    const intent = { ...deleteIntent, text: 'getdel' };
    return this.write(target, intent, (bucket, options) => bucket.getdel(target.key, options), fits);
  }

  private async recordMany<Result>(
    accesses: readonly Access[],
    call: Promise<Result[]>,
    fits: Fits<Result>,
    limits: Limits,
  ): Promise<void> {
    const { context } = this;
    const succeed = (access: Access, result: Result): void =>
      context.ledger.succeed(access, result, (before, after) => fits(result, before, after));
    try {
      const results = await call;
      for (const [at, access] of accesses.entries()) succeed(access, results[at] as Result);
    } catch (error) {
      for (const [at, access] of accesses.entries()) {
        const outcome = error instanceof PartlyFailedError ? error.outcomes[at] : undefined;
        if (outcome?.ok === true) succeed(access, outcome.result);
        else recordFailure(context, [access], outcome?.error ?? error, limits);
      }
    }
  }

  readMany(method: 'getMany' | 'getTogether', bucket: string, keys: readonly string[]): Promise<void> {
    const limits = this.context.limits();
    const accesses = keys.map((key) => this.context.ledger.begin({ bucket, key }, { text: method }));
    const reused = [...keys];
    const call = this.bucket(bucket)
      [method](reused, limits)
      .then((entries) => {
        const at = entries.findIndex((entry, index) => entry !== undefined && entry.key !== keys[index]);
        if (at < 0) return entries;
        throw this.context.ledger.violation('result', accesses[at] as Access, `has the key ${entries[at]?.key}`);
      });
    reused.reverse();
    return this.recordMany(accesses, call, shows, limits);
  }

  putMany(bucket: string, keys: readonly string[], limits = this.context.limits(), padding = 0): Promise<void> {
    const accesses: Access[] = [];
    const pairs = keys.map((key) => {
      const intent = putIntent(this.context, { bucket, key }, padding);
      accesses.push(this.context.ledger.begin({ bucket, key }, { ...intent, text: `${intent.text} in bulk` }));
      return [key, intent.value] as const;
    });
    return this.recordMany(accesses, this.bucket(bucket).putMany(pairs, limits), hasRevision, limits);
  }

  deleteMany(bucket: string, keys: readonly string[]): Promise<void> {
    const limits = this.context.limits();
    const intent = { ...deleteIntent, text: 'delete in bulk' };
    const accesses = keys.map((key) => this.context.ledger.begin({ bucket, key }, intent));
    return this.recordMany(accesses, this.bucket(bucket).deleteMany(keys, limits), saysFound, limits);
  }

  /** A call that must be refused, and must not take another call with it. */
  async mistake({ bucket, key }: Target): Promise<void> {
    const { client, world } = this.context;
    const mistakes = [{ bucket, key: `${key}\ud83d`, code: 'BAD_REQUEST' }];
    if (client !== 'direct') mistakes.push({ bucket: 'default', key, code: 'DENIED' });
    for (const denied of client === 'limited' ? ['other.key', `"${key}"`, `\\${key}`] : [])
      mistakes.push({ bucket, key: denied, code: 'DENIED' });
    const mistake = world.pick(mistakes);
    const what = `a put of ${JSON.stringify(mistake.key)} in ${mistake.bucket}`;
    const outcome = await this.bucket(mistake.bucket)
      .put(mistake.key, '1')
      .then(
        () => 'success',
        (error: unknown) => error,
      );
    if (!isRingraftError(outcome)) throw new Violation('result', `${what} ends with ${messageOf(outcome)}`);
    if (outcome.code !== mistake.code) this.context.excuse(what, outcome);
  }
}
