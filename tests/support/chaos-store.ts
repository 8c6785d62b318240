/**
 * An in-memory store that behaves like the real one towards clients, with delays on a virtual clock: it is
 * linearizable, deduplicates by request id, and loses some responses. Each "lie" is an injected fault that occasionally
 * breaks exactly one guarantee.
 */
import {
  bucketId,
  type Clock,
  nodeId,
  pause,
  type Random,
  RingraftError,
  randomBetween,
} from '../../src/base/index.js';
import type {
  Consistency,
  GetResult,
  Key,
  LookUpResult,
  ReadOptions,
  RingraftClient,
  TransactionOptions,
  TransactionRequest,
  TransactionResult,
  TransactionWork,
  WriteOptions,
} from '../../src/client/core/index.js';
import { equalArcs } from '../../src/protocol/ring/index.js';
import { aBucket, aClusterMap, aMapShard } from './maps.js';

export const lies = [
  /** A strong read shows an earlier value. */
  'staleRead',
  /** A write is acknowledged but not applied. */
  'lostWrite',
  /** An increment or an append is applied twice. */
  'doubleApply',
  /** The response stored for a request id is forgotten. */
  'forgottenRequest',
  /** A write that is reported as not applied is applied. */
  'failedYetDone',
  /** A client's read at `one` shows an earlier value than it has seen. */
  'sessionBack',
  /** A compare-and-swap is applied although its condition does not hold. */
  'blindSwap',
  /** The tokens of a list change places. */
  'reordered',
  /** A call does not wait for its client's earlier calls on the key. */
  'overtaking',
  /** Money vanishes. */
  'leakingBank',
  /** An old key loses its value. */
  'forgottenKey',
  /** A read claims to be fresher than it is. */
  'wrongAge',
  /** A part of a transaction is not applied. */
  'halfTransaction',
  /** A watcher misses a change. */
  'silentChange',
  /** A watcher receives an earlier value after the current one. */
  'changeBack',
  /** A lock has two holders. */
  'sharedLock',
  /** A lock is granted with a smaller fencing token than before. */
  'numberBack',
  /** A lease expires although it is renewed. */
  'leaseCutShort',
  /** A free lock is never granted. */
  'stuckLock',
] as const;
export type Lie = (typeof lies)[number];

type Version = {
  readonly value: Buffer | undefined;
  readonly revision: number;
  readonly atMs: number;
  /** Whether the key's TTL expired. */
  readonly isOver?: boolean;
};

export type StoreOptions = {
  readonly clock: Clock;
  readonly random: Random;
  readonly lie?: Lie | undefined;
  /** The percentage of eligible operations that the fault affects. */
  readonly liePercent?: number;
};

const latencyMs = [1, 12] as const;
/** The maximum staleness of a read at `one`. */
const maxAgeMs = 60;

export class ChaosStore {
  /** All versions of each key, oldest first. */
  private readonly keys = new Map<string, Version[]>();
  /** Every change, in order. */
  readonly changes: { readonly key: string; readonly version: Version }[] = [];
  private readonly requests = new Map<string, () => unknown>();
  private revision = 0;
  /** Hosts whose calls get no response. Half of their writes are applied anyway. */
  readonly silent = new Set<string>();
  /** While it is false, no write gets a response. */
  acceptsWrites = true;
  /** How many calls have had to wait for an earlier call on their key. */
  queuedCalls = 0;
  liesTold = 0;

  constructor(private readonly options: StoreOptions) {}

  get clock(): Clock {
    return this.options.clock;
  }

  private between(least: number, most: number): number {
    return randomBetween(this.options.random, least, most);
  }

  lies(lie: Lie): boolean {
    if (this.options.lie !== lie || this.between(1, 100) > (this.options.liePercent ?? 5)) return false;
    this.liesTold++;
    return true;
  }

  versionsOf(key: string): readonly Version[] {
    return this.keys.get(key) ?? [];
  }

  private current(key: string): Version {
    return this.versionsOf(key).at(-1) ?? { value: undefined, revision: 0, atMs: 0 };
  }

  set(key: string, value: Buffer | undefined, isOver = false): number {
    const versions = this.keys.get(key) ?? [];
    this.keys.set(key, versions);
    const version = { value, revision: ++this.revision, atMs: this.clock.nowMs(), isOver };
    versions.push(version);
    this.changes.push({ key, version });
    return this.revision;
  }

  /** The current entries whose keys have the prefix. */
  entries(prefix: string): readonly { readonly key: string; readonly version: Version }[] {
    const keys = [...this.keys.keys()].filter((key) => key.startsWith(prefix));
    return keys
      .map((key) => ({ key, version: this.current(key) }))
      .filter(({ version }) => version.value !== undefined);
  }

  /** The state before the present one. */
  private earlier(key: string): Version {
    return this.versionsOf(key).at(-2) ?? { value: undefined, revision: 0, atMs: 0 };
  }

  /** Simulates a round trip. The operation takes effect between the request and the response. */
  async serve<T>(host: string, isWrite: boolean, timeoutMs: number, act: () => T): Promise<T> {
    await pause(this.clock, this.between(...latencyMs));
    if (this.silent.has(host) || (isWrite && !this.acceptsWrites)) {
      if (isWrite && this.between(0, 1) === 0) act();
      await pause(this.clock, timeoutMs);
      throw new RingraftError('TIMEOUT', 'no answer', { happened: isWrite ? 'unknown' : 'no' });
    }
    const result = act();
    await pause(this.clock, this.between(...latencyMs));
    return result;
  }

  /** A retry with the same request id gets the first response. */
  once<T>(requestId: string | undefined, act: () => T): T {
    if (requestId === undefined) return act();
    const known = this.requests.get(requestId);
    if (known !== undefined && !this.lies('forgottenRequest')) return known() as T;
    let outcome: () => T;
    try {
      const result = act();
      outcome = () => result;
    } catch (error) {
      outcome = () => {
        throw error;
      };
    }
    this.requests.set(requestId, outcome);
    return outcome();
  }

  read(key: string, level: Consistency, seenRevision: number): LookUpResult {
    if (level === 'one') return this.readOne(key, seenRevision);
    const version = this.lies('staleRead') ? this.earlier(key) : this.current(key);
    const isOld = this.lies('forgottenKey') && this.clock.nowMs() - version.atMs > 15_000;
    return answer(isOld ? { ...version, value: undefined, revision: 0 } : version, level, false);
  }

  private readOne(key: string, seenRevision: number): LookUpResult {
    const ageMs = this.between(1, maxAgeMs);
    if (this.lies('sessionBack')) return answer(this.earlier(key), 'one', true);
    const atMs = this.clock.nowMs() - ageMs;
    const asOf = this.versionsOf(key).findLast((version) => version.atMs <= atMs);
    const version = asOf ?? { value: undefined, revision: 0, atMs: 0 };
    if (this.lies('wrongAge')) return { ...answer(this.versionsOf(key)[0] ?? version, 'one', true), stalenessMs: 1 };
    const isBehind = version.revision < seenRevision;
    return { ...answer(isBehind ? this.current(key) : version, 'one', true), stalenessMs: ageMs };
  }

  put(key: string, value: Buffer, { ifAbsent, ifRevision, ifValue, ttlMs }: WriteOptions): { revision: number } {
    const found = this.current(key);
    const holds =
      (ifAbsent !== true || found.value === undefined) &&
      (ifRevision === undefined || found.revision === ifRevision) &&
      (ifValue === undefined || found.value?.equals(ifValue) === true);
    if (!holds && !this.lies('blindSwap')) {
      const revision = found.value === undefined ? 0 : found.revision;
      throw new RingraftError('CONFLICT', 'condition', { fields: { revision } });
    }
    if (this.lies('lostWrite')) return { revision: ++this.revision };
    const text = value.toString();
    const leaks = text.startsWith('{"version"') && this.lies('leakingBank');
    const stored = leaks ? Buffer.from(text.replace(/\[\d+/, (match) => `[${Number(match.slice(1)) + 1}`)) : value;
    const revision = this.set(key, stored);
    if (ttlMs !== undefined) {
      this.clock.after(ttlMs, () => {
        if (this.current(key).revision === revision) this.set(key, undefined, true);
      });
    }
    if (this.lies('failedYetDone')) throw new RingraftError('NO_LEADER', 'nobody');
    return { revision };
  }

  increment(key: string, by: number): { value: number; revision: number } {
    if (this.lies('doubleApply')) this.increment(key, by);
    const value = Number(this.current(key).value?.toString() ?? '0') + by;
    if (this.lies('lostWrite')) return { value, revision: ++this.revision };
    return { value, revision: this.set(key, Buffer.from(String(value))) };
  }

  append(key: string, value: Buffer): { bytes: number; revision: number } {
    const whole = Buffer.concat([this.current(key).value ?? Buffer.alloc(0), value]);
    if (this.lies('lostWrite')) return { bytes: whole.length, revision: ++this.revision };
    const doubled = this.lies('doubleApply') ? Buffer.concat([whole, value]) : whole;
    const parts = whole.toString().split(',').slice(0, -1);
    const isSwapped = parts.length > 2 && this.lies('reordered');
    if (isSwapped) parts.unshift(parts.pop() as string);
    const stored = isSwapped ? Buffer.from(`${parts.join(',')},`) : doubled;
    const revision = this.set(key, stored);
    if (this.lies('failedYetDone')) throw new RingraftError('NO_LEADER', 'nobody');
    return { bytes: whole.length, revision };
  }

  remove(key: string): { found: boolean; revision: number } {
    const found = this.current(key).value !== undefined;
    return { found, revision: found ? this.set(key, undefined) : 0 };
  }

  transact({ if: asked = [], do: first = [], else: second = [] }: TransactionRequest): TransactionResult {
    const numberAt = (key: Key): number => Number(this.current(String(key)).value?.toString());
    // The workload compares only numbers.
    const succeeded = asked.every(({ key, number = 0 }) => numberAt(key) > number);
    const works = succeeded ? first : second;
    if (works.some(({ op, key }) => op === 'incr' && Number.isNaN(numberAt(key)))) {
      throw new RingraftError('BAD_REQUEST', 'no number');
    }
    const left = works.length > 1 && this.lies('halfTransaction') ? works.length - 1 : works.length;
    for (const work of works.slice(0, left)) this.work(work);
    return { succeeded, results: [] };
  }

  private work(work: TransactionWork): void {
    const key = String(work.key);
    const old = this.current(key).value;
    if (work.op === 'put') this.set(key, Buffer.from(work.value as string));
    else if (work.op === 'incr') this.set(key, Buffer.from(String(Number(old?.toString()) + (work.by ?? 1))));
    else if (work.op === 'append')
      this.set(key, Buffer.concat([old ?? Buffer.alloc(0), Buffer.from(work.value as string)]));
  }

  client(host: string): RingraftClient {
    return new StoreClient(this, host) as unknown as RingraftClient;
  }
}

/** The store is a single bucket. Watchers see only this prefix, as if it were the bucket of their own writers. */
export const watchedKeys = 'watch/';

function answer({ value, revision }: Version, consistency: Consistency, maybeStale: boolean): LookUpResult {
  const served = { consistency, maybeStale };
  const item: GetResult | undefined = value === undefined ? undefined : { value, revision, ...served };
  return { item, ...served };
}

const storeNodes = ['n1', 'n2', 'n3'].map(nodeId);
const storeMap = aClusterMap(
  storeNodes,
  equalArcs(4).map(({ shardId, start, end }) => aMapShard({ id: shardId, arcStart: start, arcEnd: end }, storeNodes)),
  { buckets: [aBucket(), aBucket({ id: bucketId(2), name: 'ordered', ordered: true, ringTag: 1 })] },
);

/** The part of the client API that the workloads use. */
class StoreClient {
  private readonly pending = new Set<{ key: Key; isWrite: boolean; result: Promise<unknown> }>();
  private readonly seen = new Map<string, number>();

  constructor(
    private readonly store: ChaosStore,
    private readonly host: string,
  ) {}

  async map() {
    return { map: storeMap, leaders: [] };
  }

  async close(): Promise<void> {}

  private note(key: Key, revision: number): void {
    const name = String(key);
    this.seen.set(name, Math.max(revision, this.seen.get(name) ?? 0));
  }

  /** As in the real client, only reads of one key overlap, and the wait counts against the timeout. */
  private inTurn<T>(key: Key, isWrite: boolean, timeoutMs: number, act: () => T): Promise<T> {
    const { store, host } = this;
    const deadlineMs = store.clock.nowMs() + timeoutMs;
    const serve = () => store.serve(host, isWrite, Math.max(0, deadlineMs - store.clock.nowMs()), act);
    const earlier = [...this.pending].filter((call) => call.key === key && (isWrite || call.isWrite));
    const waits = earlier.length > 0 && !store.lies('overtaking');
    if (waits) store.queuedCalls++;
    const result = waits ? Promise.allSettled(earlier.map((call) => call.result)).then(serve) : serve();
    const call = { key, isWrite, result };
    this.pending.add(call);
    return result.finally(() => this.pending.delete(call));
  }

  async lookUp(_bucket: string, key: Key, options: ReadOptions = {}): Promise<LookUpResult> {
    const { consistency = 'linearizable', timeoutMs = 1000 } = options;
    const seen = this.seen.get(String(key)) ?? 0;
    const result = await this.inTurn(key, false, timeoutMs, () => this.store.read(String(key), consistency, seen));
    this.note(key, result.item?.revision ?? 0);
    return result;
  }

  private async write<T extends { revision: number }>(key: Key, options: WriteOptions, act: () => T): Promise<T> {
    const { timeoutMs = 1000, requestId } = options;
    const result = await this.inTurn(key, true, timeoutMs, () => this.store.once(requestId, act));
    this.note(key, result.revision);
    return result;
  }

  transact(_bucket: string, request: TransactionRequest, { timeoutMs = 1000, requestId }: TransactionOptions = {}) {
    const act = () => this.store.once(requestId, () => this.store.transact(request));
    return this.store.serve(this.host, true, timeoutMs, act);
  }

  async get(bucket: string, key: Key, options: ReadOptions = {}): Promise<GetResult | undefined> {
    return (await this.lookUp(bucket, key, options)).item;
  }

  getTogether(_bucket: string, keys: readonly Key[], { timeoutMs = 1000 }: ReadOptions = {}) {
    const act = () => keys.map((key) => this.store.read(String(key), 'linearizable', 0).item);
    return this.store.serve(this.host, false, timeoutMs, act);
  }

  async *scan(): AsyncGenerator<{ key: Buffer; value: Buffer | undefined; revision: number }> {
    const found = await this.store.serve(this.host, false, 1000, () => this.store.entries(watchedKeys));
    for (const { key, version } of found) yield { key: Buffer.from(key), ...version };
  }

  put(_bucket: string, key: Key, value: Key, options: WriteOptions = {}) {
    return this.write(key, options, () => this.store.put(String(key), Buffer.from(value as string), options));
  }

  delete(_bucket: string, key: Key, options: WriteOptions = {}) {
    return this.write(key, options, () => this.store.remove(String(key)));
  }

  incr(_bucket: string, key: Key, by = 1, options: WriteOptions = {}) {
    return this.write(key, options, () => this.store.increment(String(key), by));
  }

  append(_bucket: string, key: Key, value: Key, options: WriteOptions = {}) {
    return this.write(key, options, () => this.store.append(String(key), Buffer.from(value as string)));
  }
}
