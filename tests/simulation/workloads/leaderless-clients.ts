/**
 * The clients of leaderless buckets. They use a few hot keys and any running node, and pass causal contexts from one
 * node to another. Each read is checked against its context (`leaderless-reads.ts`). Each write is recorded for the
 * final checks.
 */
import { type Random, randomBetween } from '../../../src/base/index.js';
import { type CausalContext, decodeCausalContext } from '../../../src/node/leaderless/crdt/causal-context.js';
import { covers, type VersionVector } from '../../../src/node/leaderless/crdt/version-vector.js';
import { keyNameOf } from '../../../src/node/leaderless/replicas/object-key.js';
import {
  ConsistencyLevel,
  decodeMergeMetadata,
  defaultMergeRequest,
  type EditPart,
  encodeEdit,
  encodeMergeRequest,
  errorCodeOf,
  isEditRepeatable,
  type MapBucket,
  type MergeMetadata,
  type Operation,
  OperationKind,
  type OperationResult,
} from '../../../src/protocol/wire/index.js';
import { putOperation } from '../../support/builders/put-operation.js';
import {
  describeWrite,
  formatContext,
  type LeaderlessLedger,
  type RecordedWrite,
  seenBy,
} from '../checkers/leaderless-ledger.js';
import { type LeaderlessReadView, validateRead } from '../checkers/leaderless-reads.js';
import { Violation } from '../checkers/raft-checks.js';
import type { SimNode } from '../world/sim-node.js';
import type { SimWorld } from '../world/world.js';

export type LeaderlessLoadOptions = {
  readonly clients: number;
  readonly keys: number;
  readonly thinkMs: number;
  /** No write has a TTL, because watchers get no expiry events. */
  readonly hasNoTtls?: boolean;
};

export type LeaderlessClientsDeps = {
  readonly world: SimWorld;
  readonly nodes: () => readonly SimNode[];
  readonly ledger: LeaderlessLedger;
  readonly buckets: readonly MapBucket[];
  readonly trace: (node: string, event: string, fields?: Readonly<Record<string, unknown>>) => void;
  /** The range of all nodes' wall clocks. */
  readonly wallClockRange: () => { readonly earliestMs: number; readonly latestMs: number };
  /** Whether every replica has received every write. */
  readonly isSettled: () => boolean;
  /** Whether the node has had no fault since that time. */
  readonly wasHealthy: (node: SimNode, sinceMs: number) => boolean;
};

/** An acknowledged write. */
export type AcknowledgedWrite = { readonly write: RecordedWrite; readonly atMs: number; readonly replicaCount: number };

type OperationSpec = {
  readonly kind: OperationKind;
  readonly field?: string;
  readonly value?: string | Buffer;
  readonly ttlMs?: number;
  readonly context?: Buffer;
  readonly level?: ConsistencyLevel;
};

type CoordinatorResponse = {
  readonly result: OperationResult;
  readonly metadata: MergeMetadata;
  readonly node: SimNode;
};

/** A healthy node responds within this time: it may query peers four times in a row, for one second each. */
const maxResponseMs = 4500;
const attemptTimeoutMs = 600;
const maxAttempts = 4;

const K = OperationKind;
type WriteChoices = readonly (readonly [OperationKind, string?])[];
const mapWrites: WriteChoices = [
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
const writesByBucket: Readonly<Record<string, WriteChoices>> = {
  siblings: [[K.Put], [K.Put], [K.Put], [K.Delete], [K.Touch]],
  strict: [[K.Put], [K.Put], [K.Delete]],
  newest: [[K.Put], [K.Put], [K.Put], [K.Delete], [K.Touch]],
  counter: [[K.Increment], [K.Increment], [K.Increment], [K.Increment], [K.Delete]],
  set: [[K.Add], [K.Add], [K.Remove], [K.Add], [K.Remove], [K.Delete], [K.Edit], [K.Edit]],
  flag: [[K.Enable], [K.Disable], [K.Enable], [K.Disable], [K.Delete]],
  map: mapWrites,
  carts: [...mapWrites, ...Array.from({ length: 6 }, () => [K.Increment, 'visits'] as const)],
};

const setMembers = ['red', 'green', 'blue'];

const ttlKinds: ReadonlySet<OperationKind> = new Set([K.Put, K.Touch, K.Add, K.Enable, K.Edit]);

/** Whether the error can be retried at another node. */
const isTransient = ({ code, maybeHappened }: OperationResult): boolean =>
  !maybeHappened && ['NOT_LEADER', 'BUSY', 'NO_LEADER'].includes(errorCodeOf(code) ?? '');

export class LeaderlessClients {
  readonly acknowledged: AcknowledgedWrite[] = [];
  /** The number of checked reads. */
  readCount = 0;
  private readonly random: Random;
  /** The context of the last read of each key, by any client. */
  private readonly contexts = new Map<string, Buffer>();
  /** Attempts that are waiting for a node's response. */
  private readonly pendingAttempts = new Set<{ readonly node: SimNode; readonly process: SimNode['process'] }>();
  private isStopped = false;
  private runningLoops = 0;
  private lastRequestId = 0;
  private values = 0;

  constructor(
    private readonly deps: LeaderlessClientsDeps,
    private readonly options: LeaderlessLoadOptions,
  ) {
    this.random = deps.world.fork();
  }

  start(): void {
    for (let clientIndex = 0; clientIndex < this.options.clients; clientIndex++)
      void this.loop().catch((error) => this.deps.world.fail(error));
  }

  stop(): void {
    this.isStopped = true;
  }

  get isIdle(): boolean {
    return this.runningLoops === 0;
  }

  /** Whether any attempt is still waiting for a response. */
  get hasPendingAttempts(): boolean {
    return [...this.pendingAttempts].some(({ node, process }) => node.process === process);
  }

  private chance(share: number): boolean {
    return randomBetween(this.random, 0, 999) < 1000 * share;
  }

  private pick<T>(choices: readonly T[]): T {
    return choices[randomBetween(this.random, 0, choices.length - 1)] as T;
  }

  private wait(ms: number): Promise<void> {
    return new Promise((resolve) => void this.deps.world.schedule(ms, resolve));
  }

  private async loop(): Promise<void> {
    this.runningLoops++;
    while (!this.isStopped) {
      await this.wait(randomBetween(this.random, 1, this.options.thinkMs));
      const bucket = this.pick(this.deps.buckets.filter(({ ttlMs }) => ttlMs === 0 || this.options.hasNoTtls !== true));
      const key = `key-${randomBetween(this.random, 1, this.options.keys)}`;
      if (this.chance(0.4)) await this.read(bucket, key, this.pick([undefined, undefined, ConsistencyLevel.One]));
      // Only writes of the same millisecond can have equal timestamps.
      else if (bucket.name === 'newest' && this.chance(0.5))
        await Promise.all([this.write(bucket, key), this.write(bucket, key)]);
      else await this.write(bucket, key);
    }
    this.runningLoops--;
  }

  private async write(bucket: MapBucket, key: string): Promise<void> {
    const [kind, field = ''] = this.pick(writesByBucket[bucket.name] ?? []);
    const name = `${bucket.name} ${key}`;
    const lastContext = this.contexts.get(name);
    const editParts = kind === K.Edit ? this.editOf(bucket) : undefined;
    const isIncrement = editParts?.some((part) => part.kind === K.Increment) ?? kind === K.Increment;
    const context = kind !== K.Touch && !isIncrement && this.chance(0.5) ? lastContext : undefined;
    const mayHaveTtl = ttlKinds.has(kind) && !isIncrement;
    const hasTtl = this.options.hasNoTtls !== true && (kind === K.Touch || (mayHaveTtl && this.chance(0.3)));
    const ttlMs = hasTtl ? this.pick([100, 1000, 5000, 600_000, 600_000]) : 0;
    const value = editParts === undefined ? this.valueOf(kind) : encodeEdit(editParts);
    const spec = { kind, field, value, ttlMs, ...(context === undefined ? {} : { context }) };
    const acknowledgedBefore = this.acknowledged.length;
    const response = await this.send(bucket, key, spec);
    if (response === undefined) return;
    if (bucket.merging?.isStrict === true && kind === K.Delete && context === undefined) {
      this.checkStrictDelete(this.nameOf(bucket, key), this.acknowledged.slice(0, acknowledgedBefore), response);
    }
    const { ledger, world } = this.deps;
    const hadSeen = context === undefined ? () => false : seenBy(decodeContext(bucket, key, context));
    const hasSeen = seenBy(decodeContext(bucket, key, response.metadata.context));
    const newWrites = ledger
      .writesOf(this.nameOf(bucket, key))
      .filter((recorded) => hasSeen(recorded) && !hadSeen(recorded));
    if (newWrites.length === 0) return;
    const write = newWrites.filter(({ node }) => node === response.node.id).at(-1);
    const isExpectedWrite =
      kind === K.Edit ? write?.change.edits !== undefined : write?.change.kind === kind && write.change.field === field;
    // The context of an increment covers all counts in its total.
    const coversOtherWrites = newWrites.some(
      ({ actor, counter }) => actor !== write?.actor || counter !== write.counter,
    );
    if ((coversOtherWrites && !isIncrement) || write === undefined || !isExpectedWrite) {
      throw new Violation(
        'answer',
        `${response.node.id} answered a write of ${name} with the context of something else`,
      );
    }
    this.acknowledged.push({ write, atMs: world.nowMs, replicaCount: response.metadata.copies });
    if (this.chance(0.3)) this.contexts.set(name, Buffer.from(response.metadata.context));
  }

  /** Every value that was acknowledged before the delete began has been replaced, by it or by another write. */
  private checkStrictDelete(
    name: string,
    earlierWrites: readonly AcknowledgedWrite[],
    { node }: CoordinatorResponse,
  ): void {
    for (const { write } of earlierWrites) {
      const { entry, replacedBy, forgottenBy } = write;
      if (write.name !== name || entry === undefined || replacedBy.length > 0 || forgottenBy.size > 0) continue;
      if (entry.expiresAtMs > 0 && entry.expiresAtMs <= this.deps.wallClockRange().latestMs) continue;
      throw new Violation('overlap', `a strict delete at ${node.id} met its quorum, and left ${describeWrite(write)}`);
    }
  }

  private nameOf({ id: bucketId }: MapBucket, key: string): string {
    return keyNameOf({ bucketId, key: Buffer.from(key) });
  }

  /** One change for each member of a set, and for about half of the other fields of a map. */
  private editOf({ name, merging }: MapBucket): readonly EditPart[] {
    const part = (kind: OperationKind, field: string, ...values: string[]): EditPart => ({
      kind,
      field: Buffer.from(field),
      values: values.map((value) => Buffer.from(value)),
    });
    const isMap = merging?.kind === 'map';
    const editParts = setMembers
      .filter(() => this.chance(isMap ? 0.5 : 0.9))
      .map((member) => part(this.pick([K.Add, K.Add, K.Remove]), isMap ? 'tags' : '', member));
    for (const field of isMap ? ['name', 'visits', 'open'].filter(() => this.chance(0.5)) : []) {
      const [kind] = this.pick((writesByBucket[name] ?? []).filter(([, writtenField]) => writtenField === field));
      editParts.push(
        kind === K.Put || kind === K.Increment ? part(kind, field, this.valueOf(kind)) : part(kind, field),
      );
    }
    return editParts;
  }

  private valueOf(kind: OperationKind): string {
    if (kind === K.Increment) return this.pick(['1', '2', '10', '-1']);
    if (kind === K.Add || kind === K.Remove) return this.pick(setMembers);
    if (kind !== K.Put) return '';
    return `v${++this.values}`.padEnd(this.chance(0.1) ? 1500 : 1, 'x');
  }

  /** Reads a key and checks the result. If `node` is given, only that node is tried. */
  async read(bucket: MapBucket, key: string, level: ConsistencyLevel | undefined, node?: SimNode): Promise<void> {
    const name = this.nameOf(bucket, key);
    const acknowledgedBefore = this.acknowledged.length;
    // Take the time before the read: a value that has expired afterwards may still have been live when the node read
    // it.
    const { earliestMs } = this.deps.wallClockRange();
    const response = await this.send(bucket, key, { kind: K.Get, ...(level === undefined ? {} : { level }) }, node);
    if (response === undefined) return;
    this.readCount++;
    const context = this.deps.ledger.seenByRead(response.result.requestId);
    this.checkRead(bucket, key, response, { context, earliestMs });
    this.contexts.set(`${bucket.name} ${key}`, Buffer.from(response.metadata.context));
    const isStrictQuorumRead = bucket.merging?.isStrict === true && level !== ConsistencyLevel.One;
    if (isStrictQuorumRead && !response.metadata.isOverlapping)
      throw new Violation('overlap', `a strict read of ${bucket.name} ${key} at ${response.node.id} has no overlap`);
    if (!response.metadata.isOverlapping) return;
    for (const { write } of this.acknowledged.slice(0, acknowledgedBefore)) {
      if (write.name !== name || covers(context, write.actor, write.counter)) continue;
      const description = `${bucket.name} ${key} at ${response.node.id}`;
      throw new Violation('overlap', `a read of ${description} says that all shows, and lacks ${describeWrite(write)}`);
    }
  }

  private checkRead(
    bucket: MapBucket,
    key: string,
    { result, metadata, node }: CoordinatorResponse,
    { context, earliestMs }: { readonly context: VersionVector; readonly earliestMs: number },
  ): void {
    const { ledger, wallClockRange, trace, isSettled } = this.deps;
    const merge = bucket.merging?.kind ?? 'siblings';
    const writes = ledger.writesOf(this.nameOf(bucket, key));
    const returnedValues = result.found ? (metadata.values.length > 0 ? metadata.values : [result.value]) : [];
    const texts = returnedValues.map((value) => value.toString().slice(0, 60));
    const responseContext = decodeContext(bucket, key, metadata.context);
    trace(node.id, `${bucket.id}/${key} holds [${texts}] for who has seen ${formatContext(responseContext)}`);
    const isSeen = ({ actor, counter }: RecordedWrite): boolean => covers(context, actor, counter);
    const isInContext = seenBy(responseContext);
    const problem = validateRead(merge, viewOf(bucket, result, metadata), {
      writes,
      isSeen,
      isInContext,
      isSettled: isSettled(),
      latestMs: wallClockRange().latestMs,
      earliestMs,
    });
    if (problem !== undefined) throw new Violation('read', `${bucket.name} ${key} at ${node.id}: ${problem}`);
  }

  /** Tries one node after another, as clients do. Returns undefined if none reported success. */
  private async send(
    bucket: MapBucket,
    key: string,
    spec: OperationSpec,
    onlyNode?: SimNode,
  ): Promise<CoordinatorResponse | undefined> {
    for (let attempt = 0; attempt < maxAttempts; attempt++) {
      const servingNodes = this.deps.nodes().filter(({ isServing }) => isServing);
      const node = onlyNode ?? (servingNodes.length === 0 ? undefined : this.pick(servingNodes));
      const result = node === undefined ? undefined : await this.attempt(node, bucket, key, spec);
      if (node === undefined || (result !== undefined && isTransient(result))) {
        await this.wait(20);
        continue;
      }
      if (result === undefined) {
        // The write may have been counted already.
        if (spec.kind === K.Increment || (Buffer.isBuffer(spec.value) && !isEditRepeatable(spec.value))) break;
        continue;
      }
      const code = errorCodeOf(result.code);
      if (code === undefined) {
        const metadata = decodeMergeMetadata(result.merged);
        if (metadata === undefined)
          throw new Violation('answer', `${node.id} answered as if ${bucket.name} had leaders`);
        return { result, metadata, node };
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
    { kind, field = '', value = '', ttlMs = 0, context, level = ConsistencyLevel.Default }: OperationSpec,
  ): Promise<OperationResult | undefined> {
    const { world, wasHealthy, trace } = this.deps;
    const { process, host } = node;
    const requestId = ++this.lastRequestId;
    const operation: Operation = putOperation({
      requestId,
      kind,
      bucketId: bucket.id,
      key: Buffer.from(key),
      value: Buffer.from(value),
      sequence: 0,
      ttlMs,
      level,
      merging: encodeMergeRequest({ ...defaultMergeRequest, field: Buffer.from(field), context }),
    });
    const sentAtMs = world.nowMs;
    const isResponseLost = this.chance(0.03);
    const attempt = { node, process };
    this.pendingAttempts.add(attempt);
    return new Promise((resolve) => {
      const batch = { clientId: 'leadless', ackedBelow: 0, mapEpoch: host?.localMap.current.epoch ?? 0 };
      process?.run(() =>
        host?.localChannel.take({ ...batch, operations: [operation] }, ({ results }) => {
          this.pendingAttempts.delete(attempt);
          if (!isResponseLost) resolve(results[0]);
        }),
      );
      world.schedule(attemptTimeoutMs, () => resolve(undefined));
      world.schedule(maxResponseMs, () => {
        if (!this.pendingAttempts.delete(attempt) || node.process !== process || !wasHealthy(node, sentAtMs)) return;
        trace(node.id, 'did not answer', { requestId });
        const description = `${bucket.name} ${key}, operation ${kind}`;
        world.fail(
          new Violation('availability', `${node.id} has not answered for ${maxResponseMs} ms: ${description}`),
        );
      });
    });
  }
}

const decodeContext = ({ id: bucketId }: MapBucket, key: string, context: Buffer): CausalContext =>
  decodeCausalContext(context, { bucketId, key: Buffer.from(key) });

/** Converts a result into the checker's `LeaderlessReadView`. */
function viewOf(
  { name, merging }: MapBucket,
  { found, value }: OperationResult,
  { values }: MergeMetadata,
): LeaderlessReadView {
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
