/** A program that uses `ringraft/kv`, on a simulated bus in place of a connection of `nats`. */
import { isRingraftError } from '../../../src/base/index.js';
import { type KV, Kvm } from '../../../src/client/nats-kv/index.js';
import { kvClientOn } from '../../support/fakes/kv-client.js';
import type { SimEndpoint } from '../world/network.js';
import { type CallsContext, storeTimeoutMs } from './context.js';
import { deleteIntent, drawCondition, matchesState, putIntent, type ScriptedCall, withCondition } from './intents.js';
import type { CallIntent, CallTarget } from './ledger.js';
import { recordCall } from './recording.js';

function rethrowCause(error: unknown): never {
  throw error instanceof Error && isRingraftError(error.cause) ? error.cause : error;
}

/** In an ordered bucket even the delete of a missing key writes a marker. */
const markerIntent: CallIntent = { text: 'delete', effect: () => ({ value: undefined }) };

export class KvProgram {
  private constructor(
    private readonly context: CallsContext,
    private readonly buckets: ReadonlyMap<string, KV>,
  ) {}

  static async open(context: CallsContext, bus: SimEndpoint): Promise<KvProgram> {
    const kvm = new Kvm(kvClientOn(bus));
    const buckets = new Map<string, KV>();
    for (const name of context.buckets) buckets.set(name, await kvm.open(name, { timeout: storeTimeoutMs }));
    return new KvProgram(context, buckets);
  }

  startCalls(targets: readonly CallTarget[]): void {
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
    return recordCall(this.context, access, call, {
      matches: (revision, _, after) => revision === after.revision,
      limits,
    });
  }

  private get(kv: KV, target: CallTarget): Promise<void> {
    const access = this.context.ledger.begin(target, { text: 'get' });
    const call = kv
      .get(target.key)
      .then(
        (entry) => (entry?.operation === 'PUT' ? { value: entry.string(), revision: entry.revision } : undefined),
        rethrowCause,
      );
    return recordCall(this.context, access, call, { matches: matchesState, limits: {} });
  }

  private delete(kv: KV, target: CallTarget): Promise<void> {
    const access = this.context.ledger.begin(target, target.bucket === 'ordered' ? markerIntent : deleteIntent);
    return recordCall(this.context, access, kv.delete(target.key).catch(rethrowCause), {
      matches: () => true,
      limits: {},
    });
  }

  private put(kv: KV, target: CallTarget): Promise<void> {
    const { context } = this;
    const intent = putIntent(context, target);
    const condition = context.world.chance(0.3) ? drawCondition(context, target) : undefined;
    const { ifAbsent, ifRevision } = condition?.options ?? {};
    const { timeout } = context.drawLimits();
    const limits = timeout === undefined || ifAbsent ? {} : { timeout };
    const access = context.ledger.begin(target, condition === undefined ? intent : withCondition(intent, condition));
    const reusedBuffer = Buffer.from(intent.value);
    const options = { ...limits, ...(ifRevision !== undefined && { previousSeq: ifRevision }) };
    const call = ifAbsent ? kv.create(target.key, reusedBuffer) : kv.put(target.key, reusedBuffer, options);
    reusedBuffer.fill('9');
    return recordCall(context, access, call.catch(rethrowCause), {
      matches: (revision, _, after) => revision === after.revision,
      limits,
      condition,
    });
  }
}
