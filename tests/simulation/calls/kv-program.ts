/** A program that uses `ringraft/kv`, over a stand-in for a connection of `nats`. */
import { isRingraftError, RingraftError } from '../../../src/base/index.js';
import { Kvm } from '../../../src/client/nats-kv/index.js';
import type { KV, NatsConnection, NatsHeaders } from '../../../src/client/nats-kv/types.js';
import type { Endpoint } from '../network.js';
import { type Context, storeTimeoutMs } from './context.js';
import { conditional, deleteIntent, drawCondition, putIntent, type ScriptedCall, shows } from './intents.js';
import type { Intent, Target } from './ledger.js';
import { record } from './recording.js';

class NatsError extends Error {
  constructor(readonly code: 'TIMEOUT' | '503') {
    super(code);
  }
}

function headersOf(given: Readonly<Record<string, string>>): NatsHeaders {
  const values = new Map(Object.entries(given));
  return {
    get: (name) => values.get(name) ?? '',
    set: (name, value) => void values.set(name, value),
    delete: (name) => void values.delete(name),
    keys: () => [...values.keys()],
  };
}

const connectionOn = (bus: Endpoint): NatsConnection => ({
  request: (subject, payload = '', { timeout, headers } = { timeout: 1000 }) =>
    new Promise((resolve, reject) => {
      const replyTo = bus.newInbox();
      const timer = bus.life.clock.after(timeout, () => {
        subscription.unsubscribe();
        reject(new NatsError('TIMEOUT'));
      });
      const subscription = bus.subscribe('client', replyTo, (message) => {
        subscription.unsubscribe();
        timer.cancel();
        if (message.noResponders) reject(new NatsError('503'));
        else resolve({ data: message.payload, ...(message.headers && { headers: headersOf(message.headers) }) });
      });
      const sent = headers && { headers: Object.fromEntries(headers.keys().map((name) => [name, headers.get(name)])) };
      bus.publish('client', subject, Buffer.from(payload), { replyTo, ...sent });
    }),
});

/** An error of the NATS client does not say whether the call happened. */
function rethrowCause(error: unknown): never {
  if (error instanceof NatsError) throw new RingraftError('TIMEOUT', `NATS: ${error.code}`, { happened: 'unknown' });
  throw error instanceof Error && isRingraftError(error.cause) ? error.cause : error;
}

/** In an ordered bucket even the delete of a missing key writes a marker. */
const markerIntent: Intent = { text: 'delete', effect: () => ({ value: undefined }) };

export class KvProgram {
  private constructor(
    private readonly context: Context,
    private readonly buckets: ReadonlyMap<string, KV>,
  ) {}

  static async open(context: Context, bus: Endpoint): Promise<KvProgram> {
    const kvm = new Kvm(connectionOn(bus));
    const buckets = new Map<string, KV>();
    for (const name of context.buckets) buckets.set(name, await kvm.open(name, { timeout: storeTimeoutMs }));
    return new KvProgram(context, buckets);
  }

  call(targets: readonly Target[]): void {
    for (const target of targets) {
      const kind = this.context.world.pick(['get', 'get', 'put', 'put', 'put', 'delete'] as const);
      this.context.spawn(kind, this[kind](this.buckets.get(target.bucket) as KV, target));
    }
  }

  run({ target, put, limits: { timeout } }: ScriptedCall): Promise<void> {
    const kv = this.buckets.get(target.bucket) as KV;
    if (put === undefined) return this.get(kv, target);
    const limits = timeout === undefined ? {} : { timeout };
    const access = this.context.ledger.begin(target, put);
    const call = kv.put(target.key, put.value, limits).catch(rethrowCause);
    return record(this.context, access, call, { fits: (revision, _, after) => revision === after.revision, limits });
  }

  private get(kv: KV, target: Target): Promise<void> {
    const access = this.context.ledger.begin(target, { text: 'get' });
    const call = kv
      .get(target.key)
      .then(
        (entry) => (entry?.operation === 'PUT' ? { value: entry.string(), revision: entry.revision } : undefined),
        rethrowCause,
      );
    return record(this.context, access, call, { fits: shows, limits: {} });
  }

  private delete(kv: KV, target: Target): Promise<void> {
    const access = this.context.ledger.begin(target, target.bucket === 'ordered' ? markerIntent : deleteIntent);
    return record(this.context, access, kv.delete(target.key).catch(rethrowCause), { fits: () => true, limits: {} });
  }

  private put(kv: KV, target: Target): Promise<void> {
    const { context } = this;
    const intent = putIntent(context, target);
    const condition = context.world.chance(0.3) ? drawCondition(context, target) : undefined;
    const { ifAbsent, ifRevision } = condition?.options ?? {};
    const { timeout } = context.limits();
    const limits = timeout === undefined || ifAbsent ? {} : { timeout };
    const access = context.ledger.begin(target, condition === undefined ? intent : conditional(intent, condition));
    const reused = Buffer.from(intent.value);
    const options = { ...limits, ...(ifRevision !== undefined && { previousSeq: ifRevision }) };
    const call = ifAbsent ? kv.create(target.key, reused) : kv.put(target.key, reused, options);
    reused.fill('9');
    return record(context, access, call.catch(rethrowCause), {
      fits: (revision, _, after) => revision === after.revision,
      limits,
      condition,
    });
  }
}
