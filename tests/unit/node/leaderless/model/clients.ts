/**
 * Clients of the model. They read from one or two replicas and write to any node, often with a causal context from
 * another node. Each write is recorded with the writes that it had seen.
 */
import { type Random, randomBetween } from '../../../../../src/base/index.js';
import {
  type CausalContext,
  contextAfterWrite,
  contextOf,
} from '../../../../../src/node/leaderless/crdt/causal-context.js';
import { emptyObject, mergeObjects } from '../../../../../src/node/leaderless/crdt/crdt-object.js';
import { type CrdtEntry, EntryKind } from '../../../../../src/node/leaderless/crdt/entry.js';
import { isVisible } from '../../../../../src/node/leaderless/crdt/expiry.js';
import {
  emptyVector,
  joinVectors,
  type VersionVector,
} from '../../../../../src/node/leaderless/crdt/version-vector.js';
import { isRefusal } from '../../../../../src/node/leaderless/replicas/replica-state.js';
import { OperationKind } from '../../../../../src/protocol/wire/index.js';
import type { Write } from './ledger.js';
import { brief, type ModelNode, type World } from './node.js';
import { drawOperation, isMeant, type ModelKey, type ModelOperation } from './writes.js';

/** What a client knows of a key: the causal context that it received, and what that context stands for. */
type Knowledge = {
  readonly key: ModelKey;
  readonly context: CausalContext;
  /** The entries that the client was shown. */
  readonly entries: readonly CrdtEntry[];
  /** The writes behind those entries, and the writes that the replicas knew to be replaced. */
  readonly writes: ReadonlySet<Write>;
  readonly isRead: boolean;
};

const maxValueBytes = 1_000_000;
const noWrites: ReadonlySet<Write> = new Set();

export class Clients {
  private readonly known: Knowledge[] = [];

  constructor(
    private readonly world: World,
    private readonly random: Random,
  ) {}

  private chance(percent: number): boolean {
    return randomBetween(this.random, 1, 100) <= percent;
  }

  /** Reads and merges the replicas. Read repair may give the result to each of them, if it is durable. */
  read(key: ModelKey, copies: readonly ModelNode[]): void {
    const { ledger } = this.world;
    let object = emptyObject;
    let seenDots: VersionVector = emptyVector;
    for (const node of copies) {
      if (node.copy === undefined) continue;
      const theirs = node.copy.seenDotsOf(key.key);
      object = mergeObjects(object, seenDots, node.objectOf(key.key), theirs);
      seenDots = joinVectors(seenDots, theirs);
    }
    const entries = object.entries.filter((entry) => copies.some((node) => isVisible(entry, node.wallMs)));
    const received = ledger.all.filter((write) => write.key === key && copies.some((node) => node.has(write)));
    const writes = withReplaced([...received, ...entries.flatMap((entry) => ledger.shownBy(entry, key))]);
    this.known.push({ key, context: contextOf(object, seenDots), entries, writes, isRead: true });

    const isLasting = (node: ModelNode): boolean =>
      node.isDurable && node.copy?.hasDotsOf(key.key, node.objectOf(key.key)) === true;
    const isShared = this.world.shared?.has(key.key.bucketId) === true;
    if (this.chance(50) || isShared || !copies.every(isLasting)) return;
    const dots = object.entries.flatMap(({ actor, number }) => [actor, number]);
    for (const node of copies) {
      node.receive({ oldestUs: 0, parcel: { seenDots, items: [{ key: key.key, dots, object }] } });
    }
  }

  /** Makes a random write. Returns a description of a violation, or undefined. */
  write(node: ModelNode, usual: ModelKey, isRemoved: (key: ModelKey) => boolean): string | undefined {
    const { ledger, rules, trace } = this.world;
    const known = this.chance(25) ? this.known.at(-randomBetween(this.random, 1, 4)) : undefined;
    const key = known?.key ?? usual;
    if (isRemoved(key)) return undefined;
    const operation = drawOperation(this.random, key.merge, () => String(ledger.all.length));
    const { kind, field, hasTimeToLive } = operation;
    const amount = kind === OperationKind.Increment ? ledger.nextAmount() : 0;
    const value = amount > 0 ? Buffer.from(String(amount)) : operation.value;
    const copy = node.open();
    const nowMs = node.wallMs;
    const own = node.objectOf(key.key).entries.filter((entry) => isVisible(entry, nowMs));
    const expiresAtMs = hasTimeToLive ? nowMs + randomBetween(this.random, 1, 20_000) : 0;
    const context = known === undefined ? undefined : rules.readContext(known.context);
    const change = { kind, field, value, expiresAtMs, context, maxBytes: maxValueBytes };
    const timeUs = node.nextUs();
    const written = copy.write(key.key, key.merge, change, nowMs, timeUs);
    trace(() => {
      const outcome = isRefusal(written) ? written.message : brief(written.object);
      return `n${node.id} ${key.name} ${kind} ${field} ${value} ${known ? 'with context' : ''} -> ${outcome}`;
    });
    if (isRefusal(written)) return undefined;

    const { here, replaces, mayReplace } = this.replacedBy(operation, key, own, known);
    if (written.dots.length === 0) return here.length > 0 ? 'nothing was done, and there was something' : undefined;
    const [actor, number] = written.dots as [number, number];
    const mine = written.object.entries.filter((entry) => entry.actor === actor && entry.number === number);
    const isRegister = (entry: CrdtEntry): boolean => entry.kind === EntryKind.Register;
    const write: Write = {
      actor,
      number,
      key,
      field,
      amount,
      replaces,
      mayReplace,
      registers: new Map(mine.filter(isRegister).map((entry) => [entry.field, entry])),
      hasEntry: mine.some(({ isDeleted }) => !isDeleted),
      expires: hasTimeToLive,
      isCertain: false,
      isEffective: true,
      holders: new Set(),
    };
    if ([...replaces, ...mayReplace].some((old) => isOlder(write, old)))
      return 'a write is older than what it had seen';
    ledger.add(write);
    node.note(write);
    node.noteLeaving(key.key, written.dots, timeUs);
    if (this.chance(50)) {
      const entries = [...(known?.entries ?? []), ...mine.filter(({ isDeleted }) => !isDeleted)];
      const writes = new Set([...(known?.writes ?? []), write]);
      this.known.push({ key, context: contextAfterWrite(known?.context, written), entries, writes, isRead: false });
    }
    return undefined;
  }

  /**
   * The writes that an operation must replace: among those on its node (`here`), and among those that its writer had
   * seen elsewhere.
   */
  private replacedBy(
    operation: ModelOperation,
    key: ModelKey,
    own: readonly CrdtEntry[],
    known: Knowledge | undefined,
  ) {
    const { ledger } = this.world;
    const writesOf = (entries: readonly CrdtEntry[]): readonly Write[] =>
      entries.filter((entry) => isMeant(operation, key.merge, entry)).flatMap((entry) => ledger.shownBy(entry, key));
    if (known === undefined) {
      const here = writesOf(own);
      return { here, replaces: new Set(here), mayReplace: noWrites };
    }
    const { dots, counts } = known.context;
    const isTold = ({ kind, actor, number }: CrdtEntry): boolean => kind !== EntryKind.Count && dots.has(actor, number);
    const here = writesOf(own.filter(isTold)).filter((write) => known.writes.has(write));
    const elsewhere = writesOf(known.entries);
    // For a write that covers the whole key, the node remembers to replace writes that have not arrived yet, provided
    // that the context comes from a read.
    const isAboutAll = key.merge === 'siblings' || key.merge === 'newest' || key.merge === 'flag';
    const isRemembered = known.isRead && isAboutAll && operation.kind !== OperationKind.Touch;
    const replaces = new Set([...here, ...writesOf(counts), ...(isRemembered ? elsewhere : [])]);
    return { here, replaces, mayReplace: new Set(elsewhere) };
  }
}

/** The given writes and, transitively, all that they replaced. */
function withReplaced(writes: readonly Write[]): ReadonlySet<Write> {
  const all = new Set(writes);
  for (const write of all) for (const old of write.replaces) all.add(old);
  return all;
}

function isOlder(write: Write, old: Write): boolean {
  for (const [field, { timeUs }] of old.registers) {
    const own = write.registers.get(field);
    if (own !== undefined && own.timeUs <= timeUs) return true;
  }
  return false;
}
