/**
 * Fake nodes that serve `kv.watch` from a list of changes. They have resume tokens and heartbeats, and can be killed.
 */
import { type Clock, type RingraftError, seededRandom } from '../../../src/base/index.js';
import { WatchClient } from '../../../src/client/api/index.js';
import { Bucket } from '../../../src/client/sdk/bucket.js';
import { type Codec, text } from '../../../src/client/sdk/codecs.js';
import type { GetResult } from '../../../src/protocol/calls/index.js';
import type { BusMessage, BusSubscription } from '../../../src/protocol/transport/index.js';
import { decodePublicRequest, encodePublicResponse, type ResetReason } from '../../../src/protocol/wire/index.js';
import { VirtualClock, wallStartMs } from '../virtual-clock.js';
import { LocalBus } from './local-bus.js';
import { stubClient } from './stubs.js';

export type FakeWatchEvent = {
  readonly op: 'put' | 'del' | 'expire';
  readonly key: string;
  readonly value?: Buffer;
  readonly revision: number;
  readonly expiresAtMs?: number;
};

/** The state that all nodes share. */
export class WatchedKeys {
  readonly changes: FakeWatchEvent[] = [];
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

  private add(change: FakeWatchEvent): void {
    this.changes.push(change);
    for (const listener of [...this.listeners]) listener();
  }

  onChange(listener: () => void): () => void {
    this.listeners.add(listener);
    return () => this.listeners.delete(listener);
  }

  /** Forgets the changes, so that every watcher has to start over. */
  invalidateTokens(): void {
    this.generation++;
  }

  /** Removes all keys, and reuses their revisions. */
  rollBack(): void {
    this.changes.length = 0;
    this.revision = 0;
    this.resetReason = 'diverged';
    this.invalidateTokens();
  }

  /** The newest change of each key. An initial listing leaves out deleted keys. */
  since(revision: number, prefix: string): readonly FakeWatchEvent[] {
    const newestByKey = new Map<string, FakeWatchEvent>();
    for (const change of this.changes) {
      if (change.revision <= revision || !change.key.startsWith(prefix)) continue;
      newestByKey.delete(change.key);
      newestByKey.set(change.key, change);
    }
    return [...newestByKey.values()].filter(({ op }) => revision > 0 || op === 'put');
  }

  get lastRevision(): number {
    return this.revision;
  }
}

type FakeWatchRequest = {
  readonly prefix?: Uint8Array;
  readonly since?: string;
  readonly timeoutMs?: number;
  readonly fresh?: boolean;
  readonly beat?: string;
};

type ReceivedWatchRequest = { readonly prefix: string; readonly since: string | undefined; readonly fresh: boolean };

export class WatchNode {
  /** The requests that this node received. */
  readonly received: ReceivedWatchRequest[] = [];
  /** The number of waiting requests, by their heartbeat subject. */
  private readonly waitingCounts = new Map<string, number>();
  private readonly cleanups: (() => void)[] = [];
  private readonly subscriptions: readonly BusSubscription[];
  private isDead = false;
  private isHung = false;
  sendsHeartbeats = true;
  sendsDescriptions = true;
  descriptionCount = 0;
  /** How long the client's machine, whose monotonic clock the node shares, was suspended. */
  suspendedMs = 0;
  /** The maximum number of events in a response. */
  maxEvents = 1000;
  /** Whether the last response was to a request that had to wait. */
  lastResponseWaited = false;
  /** While set, requests get this error. */
  error: string | undefined;

  constructor(
    private readonly bus: LocalBus,
    private readonly clock: Clock,
    private readonly keys: WatchedKeys,
    private readonly name: string,
    /** Whether the node lacks the endpoint `watch-at`, so that requests cannot name it. */
    private readonly isUnaddressable = false,
  ) {
    const receive = (message: BusMessage): void => this.receive(message);
    this.subscriptions = [
      bus.subscribe('client', 'kv.watch.>', receive, { queue: 'kv' }),
      ...(isUnaddressable
        ? []
        : [
            bus.subscribe(
              'client',
              'kv.watch-at.>',
              (message) => message.headers?.['Kv-Node'] === name && receive(message),
            ),
          ]),
      bus.subscribe('client', '$SRV.INFO.ringraft', ({ replyTo }) => this.sendServiceInfo(replyTo as string)),
    ];
    this.scheduleHeartbeat();
  }

  private sendServiceInfo(replyTo: string): void {
    if (this.isHung) return;
    const names = this.isUnaddressable ? ['watch'] : ['watch', 'watch-at'];
    const endpoints = names.map((name) => ({ name, subject: `kv.${name}.>` }));
    const information = { metadata: { cluster: 'test', node: this.name }, endpoints };
    this.bus.publish('client', replyTo, Buffer.from(JSON.stringify(information)));
  }

  get waitingCount(): number {
    return [...this.waitingCounts.values()].reduce((sum, count) => sum + count, 0);
  }

  /** The node's wall clock is right, whatever a test does to the client's. */
  private sendDescription(replyTo: string): void {
    this.descriptionCount++;
    if (this.isHung || !this.sendsDescriptions) return;
    const description = { nowMs: wallStartMs + this.suspendedMs + Math.floor(this.clock.nowMs()) };
    this.bus.publish('client', replyTo, Buffer.from(JSON.stringify({ description })));
  }

  private receive(message: BusMessage): void {
    if (message.payload.includes('"describe":true')) {
      this.sendDescription(message.replyTo as string);
      return;
    }
    const request: FakeWatchRequest = decodePublicRequest('KvWatchRequest', message.payload);
    const { prefix, since, timeoutMs, fresh, beat } = request;
    const watchRequest = {
      prefix: Buffer.from(prefix ?? '').toString(),
      since: since ?? undefined,
      fresh: fresh === true,
    };
    this.received.push(watchRequest);
    if (this.isHung) return;
    const replyTo = message.replyTo as string;
    if (this.error !== undefined) {
      const headers = { 'Nats-Service-Error': `${this.error}: no`, 'Nats-Service-Error-Code': '500' };
      this.bus.publish('client', replyTo, Buffer.alloc(0), { headers });
      return;
    }
    this.serveWatch(watchRequest, replyTo, timeoutMs as number, beat as string);
  }

  private serveWatch(watchRequest: ReceivedWatchRequest, replyTo: string, timeoutMs: number, beat: string): void {
    const [generation, sinceRevision] = (watchRequest.since ?? `${this.keys.generation}-0`).split('-').map(Number) as [
      number,
      number,
    ];
    const isReset = (): boolean => generation !== this.keys.generation;
    const respond = (hasWaited: boolean): void => {
      this.lastResponseWaited = hasWaited;
      const from = isReset() ? 0 : sinceRevision;
      const pendingEvents = this.keys.since(from, watchRequest.prefix);
      const events = pendingEvents.slice(0, this.maxEvents);
      const isComplete = events.length === pendingEvents.length;
      const revision = isComplete ? this.keys.lastRevision : (events.at(-1)?.revision ?? 0);
      const payload = encodePublicResponse('KvWatchAnswer', {
        events: events.map(({ key, ...rest }) => ({ ...rest, key: Buffer.from(key) })),
        since: `${this.keys.generation}-${revision}`,
        caughtUp: isComplete,
        reset: isReset(),
        resetReason: isReset() ? this.keys.resetReason : undefined,
      });
      this.bus.publish('client', replyTo, payload, { headers: { 'Content-Type': 'application/protobuf' } });
    };
    if (
      watchRequest.since === undefined ||
      isReset() ||
      watchRequest.fresh ||
      this.keys.since(sinceRevision, watchRequest.prefix).length > 0
    ) {
      respond(false);
      return;
    }
    this.waitingCounts.set(beat, (this.waitingCounts.get(beat) ?? 0) + 1);
    const endWait = (): void => {
      timer.cancel();
      unsubscribe();
      this.waitingCounts.set(beat, (this.waitingCounts.get(beat) as number) - 1);
      if (!this.isDead) respond(true);
    };
    const unsubscribe = this.keys.onChange(() => {
      if (this.keys.since(sinceRevision, watchRequest.prefix).length > 0) endWait();
    });
    const timer = this.clock.after(timeoutMs, endWait);
    this.cleanups.push(() => {
      timer.cancel();
      unsubscribe();
    });
  }

  private scheduleHeartbeat(): void {
    this.clock.after(500, () => {
      if (this.isDead) return;
      for (const [subject, waiting] of this.waitingCounts) {
        if (waiting === 0 || !this.sendsHeartbeats) continue;
        this.bus.publish('client', subject, Buffer.from(JSON.stringify({ node: this.name, waiting })));
      }
      this.scheduleHeartbeat();
    });
  }

  /** The node still receives requests, but sends nothing. */
  hang(): void {
    this.isHung = true;
    this.sendsHeartbeats = false;
    for (const cleanup of this.cleanups) cleanup();
  }

  /** New requests go to other nodes. */
  leave(): void {
    for (const subscription of this.subscriptions) subscription.unsubscribe();
  }

  /** Like SIGKILL: no client is notified. */
  kill(): void {
    this.isDead = true;
    for (const subscription of this.subscriptions) subscription.unsubscribe();
    for (const cleanup of this.cleanups) cleanup();
  }
}

/** A bucket of strings whose watches these nodes serve. Its other operations have no responder. */
export function watchedBucket(valueCodec: Codec<string> = text, keyCodec: Codec<string> = text) {
  const clock = new VirtualClock();
  const bus = new LocalBus(clock);
  const keys = new WatchedKeys();
  /** Values that were too long for a response. */
  const longValues = new Map<string, GetResult>();
  const client = stubClient({ get: async (_, key) => longValues.get(String(key)) });
  const prefix = async (): Promise<string> => 'kv';
  const failureCodes: string[] = [];
  const onFailing = ({ code }: RingraftError): void => void failureCodes.push(code);
  const watcher = new WatchClient({ bus, clock, random: seededRandom(5), prefix, keyClient: client, onFailing });
  const bucket = new Bucket('default', { keyClient: client, watcher, timeoutMs: 5000, valueCodec, keyCodec });
  const start = (name: string, isUnaddressable = false): WatchNode =>
    new WatchNode(bus, clock, keys, name, isUnaddressable);
  return { clock, bus, keys, longValues, failureCodes, watcher, bucket, start };
}
