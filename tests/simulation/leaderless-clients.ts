/**
 * The clients of leaderless buckets. They use a few hot keys and any running node, and pass causal contexts from one
 * node to another. Each read is checked against its context (`leaderless-judge.ts`). Each write is recorded for the
 * final checks.
 */
import { type Random, randomBetween } from '../../src/base/index.js';
import { type CausalContext, decodeCausalContext } from '../../src/node/leaderless/crdt/causal-context.js';
import { covers, type VersionVector } from '../../src/node/leaderless/crdt/version-vector.js';
import { nameOf } from '../../src/node/leaderless/replicas/object-key.js';
import {
  ConsistencyLevel,
  codeOf,
  decodeMergeFacts,
  type EditPart,
  encodeEdit,
  encodeMergeRequest,
  isEditRepeatable,
  type MapBucket,
  type MergeFacts,
  type Operation,
  OperationKind,
  type OperationResult,
  plainMergeRequest,
} from '../../src/protocol/wire/index.js';
import { putOperation } from '../support/put-operation.js';
import { Violation } from './checks.js';
import { faultIn, type View } from './leaderless-judge.js';
import { type Deed, describe, type Ledger, seenBy, showContext } from './leaderless-ledger.js';
import type { SimNode } from './sim-node.js';
import type { World } from './world.js';

export type LoadOptions = {
  readonly clients: number;
  readonly keys: number;
  readonly thinkMs: number;
  /** No write has a TTL, because watchers get no expiry events. */
  readonly areLasting?: boolean;
};

export type ClientsParts = {
  readonly world: World;
  readonly nodes: () => readonly SimNode[];
  readonly ledger: Ledger;
  readonly buckets: readonly MapBucket[];
  readonly trace: (node: string, what: string, fields?: Readonly<Record<string, unknown>>) => void;
  /** The range of all nodes' wall clocks. */
  readonly wall: () => { readonly earliestMs: number; readonly latestMs: number };
  /** Whether every replica has received every write. */
  readonly isSettled: () => boolean;
  /** Whether the node has had no fault since that time. */
  readonly wasWell: (node: SimNode, sinceMs: number) => boolean;
};

/** An acknowledged write. */
export type Acknowledged = { readonly deed: Deed; readonly atMs: number; readonly copies: number };

type Wish = {
  readonly kind: OperationKind;
  readonly field?: string;
  readonly value?: string | Buffer;
  readonly ttlMs?: number;
  readonly context?: Buffer;
  readonly level?: ConsistencyLevel;
};

type Answer = { readonly result: OperationResult; readonly facts: MergeFacts; readonly node: SimNode };

/** A healthy node responds within this time: it may query peers four times in a row, for one second each. */
const maxAnswerMs = 4500;
const attemptMs = 600;
const maxAttempts = 4;

const K = OperationKind;
type Writes = readonly (readonly [OperationKind, string?])[];
const mapWrites: Writes = [
  [K.Put, 'name'],
  [K.Put, 'name'],
  [K.Increment, 'visits'],
  [K.Add, 'tags'],
  [K.Remove, 'tags'],
  [K.Enable, 'open'],
  [K.Disable, 'open'],
  [K.Delete, 'name'],
  [K.Delete, 'visits'],
  [K.Delete, 'tags'],
  [K.Delete],
  [K.Edit],
  [K.Edit],
];
/** The write operations for each kind of bucket. Common ones are drawn more often. */
const writes: Readonly<Record<string, Writes>> = {
  siblings: [[K.Put], [K.Put], [K.Put], [K.Delete], [K.Touch]],
  strict: [[K.Put], [K.Put], [K.Delete]],
  newest: [[K.Put], [K.Put], [K.Put], [K.Delete], [K.Touch]],
  counter: [[K.Increment], [K.Increment], [K.Increment], [K.Increment], [K.Delete]],
  set: [[K.Add], [K.Add], [K.Remove], [K.Add], [K.Remove], [K.Delete], [K.Edit], [K.Edit]],
  flag: [[K.Enable], [K.Disable], [K.Enable], [K.Disable], [K.Delete]],
  map: mapWrites,
  carts: [...mapWrites, ...Array.from({ length: 6 }, () => [K.Increment, 'visits'] as const)],
};

const members = ['red', 'green', 'blue'];

const takesTtl: ReadonlySet<OperationKind> = new Set([K.Put, K.Touch, K.Add, K.Enable, K.Edit]);

/** Whether the error can be retried at another node. */
const isPassing = ({ code, maybeHappened }: OperationResult): boolean =>
  !maybeHappened && ['NOT_LEADER', 'BUSY', 'NO_LEADER'].includes(codeOf(code) ?? '');

export class LeaderlessClients {
  readonly acknowledged: Acknowledged[] = [];
  /** The number of checked reads. */
  reads = 0;
  private readonly random: Random;
  /** The context of the last read of each key, by any client. */
  private readonly contexts = new Map<string, Buffer>();
  /** Attempts that are waiting for a node's response. */
  private readonly owed = new Set<{ readonly node: SimNode; readonly life: SimNode['life'] }>();
  private isStopped = false;
  private running = 0;
  private requests = 0;
  private values = 0;

  constructor(
    private readonly parts: ClientsParts,
    private readonly options: LoadOptions,
  ) {
    this.random = parts.world.fork();
  }

  start(): void {
    for (let at = 0; at < this.options.clients; at++) void this.loop().catch((error) => this.parts.world.fail(error));
  }

  stop(): void {
    this.isStopped = true;
  }

  get isIdle(): boolean {
    return this.running === 0;
  }

  /** Whether any attempt is still waiting for a response. */
  get isOwed(): boolean {
    return [...this.owed].some(({ node, life }) => node.life === life);
  }

  private chance(share: number): boolean {
    return randomBetween(this.random, 0, 999) < 1000 * share;
  }

  private pick<T>(choices: readonly T[]): T {
    return choices[randomBetween(this.random, 0, choices.length - 1)] as T;
  }

  private wait(ms: number): Promise<void> {
    return new Promise((resolve) => void this.parts.world.at(ms, resolve));
  }

  private async loop(): Promise<void> {
    this.running++;
    while (!this.isStopped) {
      await this.wait(randomBetween(this.random, 1, this.options.thinkMs));
      const bucket = this.pick(
        this.parts.buckets.filter(({ ttlMs }) => ttlMs === 0 || this.options.areLasting !== true),
      );
      const key = `key-${randomBetween(this.random, 1, this.options.keys)}`;
      if (this.chance(0.4)) await this.read(bucket, key, this.pick([undefined, undefined, ConsistencyLevel.One]));
      // Only writes of the same millisecond can have equal timestamps.
      else if (bucket.name === 'newest' && this.chance(0.5))
        await Promise.all([this.write(bucket, key), this.write(bucket, key)]);
      else await this.write(bucket, key);
    }
    this.running--;
  }

  private async write(bucket: MapBucket, key: string): Promise<void> {
    const [kind, field = ''] = this.pick(writes[bucket.name] ?? []);
    const name = `${bucket.name} ${key}`;
    const known = this.contexts.get(name);
    const parts = kind === K.Edit ? this.editOf(bucket) : undefined;
    const isTotal = parts?.some((part) => part.kind === K.Increment) ?? kind === K.Increment;
    const context = kind !== K.Touch && !isTotal && this.chance(0.5) ? known : undefined;
    const mayHaveTtl = takesTtl.has(kind) && !isTotal;
    const mayEnd = this.options.areLasting !== true && (kind === K.Touch || (mayHaveTtl && this.chance(0.3)));
    const ttlMs = mayEnd ? this.pick([100, 1000, 5000, 600_000, 600_000]) : 0;
    const value = parts === undefined ? this.valueOf(kind) : encodeEdit(parts);
    const wish = { kind, field, value, ttlMs, ...(context === undefined ? {} : { context }) };
    const before = this.acknowledged.length;
    const answer = await this.ask(bucket, key, wish);
    if (answer === undefined) return;
    if (bucket.merging?.isStrict === true && kind === K.Delete && context === undefined) {
      this.judgeStrictDelete(this.nameOf(bucket, key), this.acknowledged.slice(0, before), answer);
    }
    const { ledger, world } = this.parts;
    const hadSeen = context === undefined ? () => false : seenBy(contextFrom(bucket, key, context));
    const hasSeen = seenBy(contextFrom(bucket, key, answer.facts.context));
    const news = ledger.of(this.nameOf(bucket, key)).filter((one) => hasSeen(one) && !hadSeen(one));
    if (news.length === 0) return;
    const deed = news.filter(({ node }) => node === answer.node.id).at(-1);
    const isIt =
      kind === K.Edit ? deed?.change.edits !== undefined : deed?.change.kind === kind && deed.change.field === field;
    // The context of an increment covers all counts in its total.
    const hasOthers = news.some(({ actor, number }) => actor !== deed?.actor || number !== deed.number);
    if ((hasOthers && !isTotal) || deed === undefined || !isIt) {
      throw new Violation('answer', `${answer.node.id} answered a write of ${name} with the context of something else`);
    }
    this.acknowledged.push({ deed, atMs: world.nowMs, copies: answer.facts.copies });
    if (this.chance(0.3)) this.contexts.set(name, Buffer.from(answer.facts.context));
  }

  /** Every value that was acknowledged before the delete began has been replaced, by it or by another write. */
  private judgeStrictDelete(name: string, earlier: readonly Acknowledged[], { node }: Answer): void {
    for (const { deed } of earlier) {
      const { entry, replacedBy, forgottenBy } = deed;
      if (deed.name !== name || entry === undefined || replacedBy.length > 0 || forgottenBy.size > 0) continue;
      if (entry.expiresAtMs > 0 && entry.expiresAtMs <= this.parts.wall().latestMs) continue;
      throw new Violation('overlap', `a strict delete at ${node.id} met its quorum, and left ${describe(deed)}`);
    }
  }

  private nameOf({ id: bucketId }: MapBucket, key: string): string {
    return nameOf({ bucketId, key: Buffer.from(key) });
  }

  /** One change for each member of a set, and for about half of the other fields of a map. */
  private editOf({ name, merging }: MapBucket): readonly EditPart[] {
    const part = (kind: OperationKind, field: string, ...values: string[]): EditPart => ({
      kind,
      field: Buffer.from(field),
      values: values.map((value) => Buffer.from(value)),
    });
    const isMap = merging?.kind === 'map';
    const parts = members
      .filter(() => this.chance(isMap ? 0.5 : 0.9))
      .map((member) => part(this.pick([K.Add, K.Add, K.Remove]), isMap ? 'tags' : '', member));
    for (const field of isMap ? ['name', 'visits', 'open'].filter(() => this.chance(0.5)) : []) {
      const [kind] = this.pick((writes[name] ?? []).filter(([, its]) => its === field));
      parts.push(kind === K.Put || kind === K.Increment ? part(kind, field, this.valueOf(kind)) : part(kind, field));
    }
    return parts;
  }

  private valueOf(kind: OperationKind): string {
    if (kind === K.Increment) return this.pick(['1', '2', '10', '-1']);
    if (kind === K.Add || kind === K.Remove) return this.pick(members);
    if (kind !== K.Put) return '';
    return `v${++this.values}`.padEnd(this.chance(0.1) ? 1500 : 1, 'x');
  }

  /** Reads a key and checks the result. If `node` is given, only that node is tried. */
  async read(bucket: MapBucket, key: string, level: ConsistencyLevel | undefined, node?: SimNode): Promise<void> {
    const name = this.nameOf(bucket, key);
    const before = this.acknowledged.length;
    // Take the time before the read: a value that has expired afterwards may still have been live when the node read
    // it.
    const { earliestMs } = this.parts.wall();
    const answer = await this.ask(bucket, key, { kind: K.Get, ...(level === undefined ? {} : { level }) }, node);
    if (answer === undefined) return;
    this.reads++;
    const context = this.parts.ledger.seenByRead(answer.result.requestId);
    this.judge(bucket, key, answer, { context, earliestMs });
    this.contexts.set(`${bucket.name} ${key}`, Buffer.from(answer.facts.context));
    if (!answer.facts.isOverlapping) return;
    for (const { deed } of this.acknowledged.slice(0, before)) {
      if (deed.name !== name || covers(context, deed.actor, deed.number)) continue;
      const what = `${bucket.name} ${key} at ${answer.node.id}`;
      throw new Violation('overlap', `a read of ${what} says that all shows, and lacks ${describe(deed)}`);
    }
  }

  private judge(
    bucket: MapBucket,
    key: string,
    { result, facts, node }: Answer,
    { context, earliestMs }: { readonly context: VersionVector; readonly earliestMs: number },
  ): void {
    const { ledger, wall, trace, isSettled } = this.parts;
    const merge = bucket.merging?.kind ?? 'siblings';
    const deeds = ledger.of(this.nameOf(bucket, key));
    const shown = result.found ? (facts.values.length > 0 ? facts.values : [result.value]) : [];
    const texts = shown.map((value) => value.toString().slice(0, 60));
    const told = contextFrom(bucket, key, facts.context);
    trace(node.id, `${bucket.id}/${key} holds [${texts}] for who has seen ${showContext(told)}`);
    const isSeen = ({ actor, number }: Deed): boolean => covers(context, actor, number);
    const isTold = seenBy(told);
    const fault = faultIn(merge, viewOf(bucket, result, facts), {
      deeds,
      isSeen,
      isTold,
      isSettled: isSettled(),
      latestMs: wall().latestMs,
      earliestMs,
    });
    if (fault !== undefined) throw new Violation('read', `${bucket.name} ${key} at ${node.id}: ${fault}`);
  }

  /** Tries one node after another, as clients do. Returns undefined if none reported success. */
  private async ask(bucket: MapBucket, key: string, wish: Wish, only?: SimNode): Promise<Answer | undefined> {
    for (let attempt = 0; attempt < maxAttempts; attempt++) {
      const there = this.parts.nodes().filter(({ isServing }) => isServing);
      const node = only ?? (there.length === 0 ? undefined : this.pick(there));
      const result = node === undefined ? undefined : await this.attempt(node, bucket, key, wish);
      if (node === undefined || (result !== undefined && isPassing(result))) {
        await this.wait(20);
        continue;
      }
      if (result === undefined) {
        // The write may have been counted already.
        if (wish.kind === K.Increment || (Buffer.isBuffer(wish.value) && !isEditRepeatable(wish.value))) break;
        continue;
      }
      const code = codeOf(result.code);
      if (code === undefined) {
        const facts = decodeMergeFacts(result.merged);
        if (facts === undefined) throw new Violation('answer', `${node.id} answered as if ${bucket.name} had leaders`);
        return { result, facts, node };
      }
      if (code === 'CONFLICT' || code === 'NO_QUORUM' || code === 'DISK_FULL') return undefined;
      // The ledger checks this refusal.
      if (code === 'TOO_LARGE' && bucket.merging?.kind === 'map') return undefined;
      throw new Violation('answer', `${node.id} answered ${code}: ${result.message}`);
    }
    return undefined;
  }

  private attempt(
    node: SimNode,
    bucket: MapBucket,
    key: string,
    { kind, field = '', value = '', ttlMs = 0, context, level = ConsistencyLevel.Default }: Wish,
  ): Promise<OperationResult | undefined> {
    const { world, wasWell, trace } = this.parts;
    const { life, host } = node;
    const requestId = ++this.requests;
    const operation: Operation = putOperation({
      requestId,
      kind,
      bucketId: bucket.id,
      key: Buffer.from(key),
      value: Buffer.from(value),
      sequence: 0,
      ttlMs,
      level,
      merging: encodeMergeRequest({ ...plainMergeRequest, field: Buffer.from(field), context }),
    });
    const askedMs = world.nowMs;
    const isLost = this.chance(0.03);
    const attempt = { node, life };
    this.owed.add(attempt);
    return new Promise((resolve) => {
      const batch = { clientId: 'leadless', ackedBelow: 0, mapEpoch: host?.maps.current.epoch ?? 0 };
      life?.run(() =>
        host?.door.take({ ...batch, operations: [operation] }, ({ results }) => {
          this.owed.delete(attempt);
          if (!isLost) resolve(results[0]);
        }),
      );
      world.at(attemptMs, () => resolve(undefined));
      world.at(maxAnswerMs, () => {
        if (!this.owed.delete(attempt) || node.life !== life || !wasWell(node, askedMs)) return;
        trace(node.id, 'did not answer', { requestId });
        const what = `${bucket.name} ${key}, operation ${kind}`;
        world.fail(new Violation('availability', `${node.id} has not answered for ${maxAnswerMs} ms: ${what}`));
      });
    });
  }
}

const contextFrom = ({ id: bucketId }: MapBucket, key: string, context: Buffer): CausalContext =>
  decodeCausalContext(context, { bucketId, key: Buffer.from(key) });

/** Converts a result into the checker's `View`. */
function viewOf({ name, merging }: MapBucket, { found, value }: OperationResult, { values }: MergeFacts): View {
  const merge = merging?.kind;
  if (!found || (merge === 'flag' && value.toString() === 'false')) return new Map();
  if (merge === 'map') return new Map(Object.entries(JSON.parse(value.toString())).map(([f, v]) => [f, mapView(v)]));
  if (merge === 'counter') return new Map([['', Number(value)]]);
  if (merge === 'set') return new Map([['', values.map(String)]]);
  if (merge === undefined) throw new Error(`${name} has leaders`);
  return new Map([['', (values.length > 0 ? values : [value]).map(String)]]);
}

function mapView(value: unknown): readonly string[] | number {
  if (typeof value === 'number') return value;
  return Array.isArray(value) ? value.map(String) : [String(value)];
}
