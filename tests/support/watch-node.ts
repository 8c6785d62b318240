/**
 * Fake nodes that serve `kv.watch` from a list of changes. They have resume tokens and heartbeats, and can be killed.
 */
import { type Clock, type RingraftError, seededRandom } from '../../src/base/index.js';
import { Watcher } from '../../src/client/api/index.js';
import type { GetResult, Key, KeyClient } from '../../src/client/core/index.js';
import { Bucket } from '../../src/client/sdk/bucket.js';
import { type Codec, text } from '../../src/client/sdk/codecs.js';
import type { BusMessage, BusSubscription } from '../../src/protocol/transport/index.js';
import { decodePublicRequest, encodePublicAnswer, type ResetReason } from '../../src/protocol/wire/index.js';
import { LocalBus } from './local-bus.js';
import { VirtualClock } from './virtual-clock.js';

export type Told = {
  readonly op: 'put' | 'del' | 'expire';
  readonly key: string;
  readonly value?: Buffer;
  readonly revision: number;
  readonly expiresAtMs?: number;
};

/** The state that all nodes share. */
export class WatchedKeys {
  readonly changes: Told[] = [];
  private readonly listeners = new Set<() => void>();
  /** Tokens of another generation are invalid. */
  generation = 1;
  resetReason: ResetReason | undefined;
  private revision = 0;

  put(key: string, value: string, expiresAtMs?: number): void {
    this.putBytes(key, Buffer.from(value), expiresAtMs);
  }

  putBytes(key: string, value: Buffer, expiresAtMs = 0): void {
    this.add({ op: 'put', key, value, revision: ++this.revision, ...(expiresAtMs > 0 ? { expiresAtMs } : {}) });
  }

  /** Puts a value that is too long for a response. */
  putLong(key: string): void {
    this.add({ op: 'put', key, revision: ++this.revision });
  }

  remove(key: string): void {
    this.add({ op: 'del', key, revision: ++this.revision });
  }

  private add(change: Told): void {
    this.changes.push(change);
    for (const listener of [...this.listeners]) listener();
  }

  onChange(listener: () => void): () => void {
    this.listeners.add(listener);
    return () => this.listeners.delete(listener);
  }

  /** Forgets the changes, so that every watcher has to start over. */
  forget(): void {
    this.generation++;
  }

  /** Removes all keys, and reuses their revisions. */
  rollBack(): void {
    this.changes.length = 0;
    this.revision = 0;
    this.resetReason = 'diverged';
    this.forget();
  }

  /** The newest change of each key. An initial listing leaves out deleted keys. */
  since(revision: number, prefix: string): readonly Told[] {
    const newest = new Map<string, Told>();
    for (const change of this.changes) {
      if (change.revision <= revision || !change.key.startsWith(prefix)) continue;
      newest.delete(change.key);
      newest.set(change.key, change);
    }
    return [...newest.values()].filter(({ op }) => revision > 0 || op === 'put');
  }

  get last(): number {
    return this.revision;
  }
}

type Request = {
  readonly prefix?: Uint8Array;
  readonly since?: string;
  readonly timeoutMs?: number;
  readonly fresh?: boolean;
  readonly beat?: string;
};

type Asked = { readonly prefix: string; readonly since: string | undefined; readonly fresh: boolean };

export class WatchNode {
  /** The requests that this node received. */
  readonly asked: Asked[] = [];
  /** The number of waiting requests, by their heartbeat subject. */
  private readonly waiting = new Map<string, number>();
  private readonly ends: (() => void)[] = [];
  private readonly subscriptions: readonly BusSubscription[];
  private isDead = false;
  private isHung = false;
  beats = true;
  /** The maximum number of events in a response. */
  maxEvents = 1000;
  /** Whether the last response was to a request that had to wait. */
  lastWaited = false;
  /** While set, requests get this error. */
  error: string | undefined;

  constructor(
    private readonly bus: LocalBus,
    private readonly clock: Clock,
    private readonly keys: WatchedKeys,
    private readonly name: string,
    /** Whether this is a node of an older release, which requests cannot name. */
    private readonly isOlder = false,
  ) {
    const receive = (message: BusMessage): void => this.receive(message);
    this.subscriptions = [
      bus.subscribe('client', 'kv.watch.>', receive, { queue: 'kv' }),
      ...(isOlder
        ? []
        : [
            bus.subscribe(
              'client',
              'kv.watch-at.>',
              (message) => message.headers?.['Kv-Node'] === name && receive(message),
            ),
          ]),
      bus.subscribe('client', '$SRV.INFO.ringraft', ({ replyTo }) => this.tellOfItself(replyTo as string)),
    ];
    this.beatLater();
  }

  private tellOfItself(replyTo: string): void {
    if (this.isHung) return;
    const names = this.isOlder ? ['watch'] : ['watch', 'watch-at'];
    const endpoints = names.map((name) => ({ name, subject: `kv.${name}.>` }));
    const information = { metadata: { cluster: 'test', node: this.name }, endpoints };
    this.bus.publish('client', replyTo, Buffer.from(JSON.stringify(information)));
  }

  get held(): number {
    return [...this.waiting.values()].reduce((sum, waiting) => sum + waiting, 0);
  }

  private receive(message: BusMessage): void {
    const request: Request = decodePublicRequest('KvWatchRequest', message.payload);
    const { prefix, since, timeoutMs, fresh, beat } = request;
    const asked = { prefix: Buffer.from(prefix ?? '').toString(), since: since ?? undefined, fresh: fresh === true };
    this.asked.push(asked);
    if (this.isHung) return;
    const replyTo = message.replyTo as string;
    if (this.error !== undefined) {
      const headers = { 'Nats-Service-Error': `${this.error}: no`, 'Nats-Service-Error-Code': '500' };
      this.bus.publish('client', replyTo, Buffer.alloc(0), { headers });
      return;
    }
    this.answer(asked, replyTo, timeoutMs as number, beat as string);
  }

  private answer(asked: Asked, replyTo: string, timeoutMs: number, beat: string): void {
    const [generation, told] = (asked.since ?? `${this.keys.generation}-0`).split('-').map(Number) as [number, number];
    const isReset = (): boolean => generation !== this.keys.generation;
    const tell = (hasWaited: boolean): void => {
      this.lastWaited = hasWaited;
      const from = isReset() ? 0 : told;
      const all = this.keys.since(from, asked.prefix);
      const events = all.slice(0, this.maxEvents);
      const isWhole = events.length === all.length;
      const revision = isWhole ? this.keys.last : (events.at(-1)?.revision ?? 0);
      const payload = encodePublicAnswer('KvWatchAnswer', {
        events: events.map(({ key, ...rest }) => ({ ...rest, key: Buffer.from(key) })),
        since: `${this.keys.generation}-${revision}`,
        caughtUp: isWhole,
        reset: isReset(),
        resetReason: isReset() ? this.keys.resetReason : undefined,
      });
      this.bus.publish('client', replyTo, payload, { headers: { 'Content-Type': 'application/protobuf' } });
    };
    if (asked.since === undefined || isReset() || asked.fresh || this.keys.since(told, asked.prefix).length > 0) {
      tell(false);
      return;
    }
    this.waiting.set(beat, (this.waiting.get(beat) ?? 0) + 1);
    const end = (): void => {
      timer.cancel();
      forget();
      this.waiting.set(beat, (this.waiting.get(beat) as number) - 1);
      if (!this.isDead) tell(true);
    };
    const forget = this.keys.onChange(() => {
      if (this.keys.since(told, asked.prefix).length > 0) end();
    });
    const timer = this.clock.after(timeoutMs, end);
    this.ends.push(() => {
      timer.cancel();
      forget();
    });
  }

  private beatLater(): void {
    this.clock.after(500, () => {
      if (this.isDead) return;
      for (const [subject, waiting] of this.waiting) {
        if (waiting === 0 || !this.beats) continue;
        this.bus.publish('client', subject, Buffer.from(JSON.stringify({ node: this.name, waiting })));
      }
      this.beatLater();
    });
  }

  /** The node still receives requests, but sends nothing. */
  hang(): void {
    this.isHung = true;
    this.beats = false;
    for (const end of this.ends) end();
  }

  /** New requests go to other nodes. */
  leave(): void {
    for (const subscription of this.subscriptions) subscription.unsubscribe();
  }

  /** Like SIGKILL: no client is notified. */
  kill(): void {
    this.isDead = true;
    for (const subscription of this.subscriptions) subscription.unsubscribe();
    for (const end of this.ends) end();
  }
}

/** A bucket of strings whose watches these nodes serve. Its other operations have no responder. */
export function watchedBucket(valueCodec: Codec<string> = text, keyCodec: Codec<string> = text) {
  const clock = new VirtualClock();
  const bus = new LocalBus(clock);
  const keys = new WatchedKeys();
  /** Values that were too long for a response. */
  const long = new Map<string, GetResult>();
  const client = { get: async (_: string, key: Key) => long.get(String(key)) } as unknown as KeyClient;
  const prefix = async (): Promise<string> => 'kv';
  const troubles: string[] = [];
  const onFailing = ({ code }: RingraftError): void => void troubles.push(code);
  const watcher = new Watcher({ bus, clock, random: seededRandom(5), prefix, keys: client, onFailing });
  const bucket = new Bucket('default', { keys: client, watcher, timeoutMs: 5000, valueCodec, keyCodec });
  const start = (name: string, isOlder = false): WatchNode => new WatchNode(bus, clock, keys, name, isOlder);
  return { clock, bus, keys, long, troubles, watcher, bucket, start };
}
