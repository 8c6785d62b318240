/**
 * One random run of the backup model: transfers between accounts on different shards, a client that writes to one shard
 * after another shard has acknowledged, keys that are created and deleted, leader changes, a cluster that is
 * re-created, and concurrent backups, each based on an earlier one. Every activity yields wherever another one may
 * interleave.
 */
import { type Random, randomBetween, seededRandom } from '../../../../../src/base/index.js';
import type { Rules } from './rules.js';
import { type Asked, type Node, Shard } from './shard.js';
import type { Command, State } from './state.js';
import { Place } from './storage.js';

type Activity<T = void> = Generator<undefined, T, undefined>;

const shardCount = 3;
const patience = 30;
const holdTime = 12;

export class Run {
  private readonly random: Random;
  private shards: readonly Shard[];
  private readonly place: Place;
  private activities: Activity[] = [];
  private now = 0;
  private lastId = 0;
  /** The last value that was written to all shards, one shard after another. */
  private written = 0;
  private readonly often: Readonly<Record<'transfers' | 'elections' | 'backups', number>>;
  /** The number of backups that completed. */
  backups = 0;

  constructor(
    seed: number,
    private readonly rules: Rules,
  ) {
    this.random = seededRandom(seed);
    this.shards = this.newShards();
    this.place = new Place(rules);
    const often = (max: number): number => this.between(1, max);
    this.often = { transfers: often(10), elections: often(4), backups: often(6) };
  }

  private newShards(): readonly Shard[] {
    return Array.from({ length: shardCount }, () => new Shard(this.rules, () => this.now));
  }

  private readonly between = (min: number, max: number): number => randomBetween(this.random, min, max);
  private readonly pick = <T>(list: readonly T[]): T => list[this.between(0, list.length - 1)] as T;

  play(steps = 300): void {
    this.activities.push(this.writeOn());
    for (let step = 0; step < steps; step++) {
      if (this.between(1, 3) === 1) this.now++;
      for (const shard of this.shards) shard.tick();
      this.happen();
    }
  }

  private happen(): void {
    const { transfers, elections, backups } = this.often;
    const what = this.between(1, 100);
    if (what <= transfers) this.activities.push(this.transfer());
    else if (what <= transfers + elections) this.electIn(this.pick(this.shards));
    else if (what <= transfers + elections + backups) this.activities.push(this.backUp());
    else if (what <= 45) this.pick(this.shards).commit();
    else if (what <= 50) this.change(this.pick(this.shards), `item-${this.between(1, 2)}`);
    else if (what === 51) this.pick(this.shards).state.trim(this.between(1, 3));
    else if (what === 52 && this.between(1, 10) === 1) this.startAnew();
    else if (this.activities.length > 0) this.goOn(this.between(0, this.activities.length - 1));
  }

  /** Re-creates the cluster with the same name and the same backup storage. */
  private startAnew(): void {
    this.shards = this.newShards();
    this.written = 0;
    this.activities = [this.writeOn()];
  }

  /** Changes a key without waiting for the result. */
  private change(shard: Shard, key: string): void {
    const isPut = this.between(0, 1) === 0;
    shard.sendRequest(shard.leader, isPut ? { kind: 'set', key, value: ++this.lastId } : { kind: 'remove', key });
  }

  private goOn(at: number): void {
    if ((this.activities[at] as Activity).next().done === true) this.activities.splice(at, 1);
  }

  private electIn(shard: Shard): void {
    const node = this.pick(shard.nodes);
    if (this.between(0, 1) === 0) shard.notice(node);
    else shard.elect(node, this.between(0, 3));
  }

  /** Usually the current leader, but sometimes a stale guess. */
  private leaderOf(shard: Shard): Node {
    return this.between(0, 5) === 0 ? this.pick(shard.nodes) : shard.leader;
  }

  /** Returns undefined if there was no response. */
  private *sendRequest(shard: Shard, command: Command): Activity<boolean | undefined> {
    yield;
    const asked: Asked = shard.sendRequest(this.leaderOf(shard), command);
    for (let left = patience; left > 0 && asked.outcome === undefined; left--) yield;
    return asked.outcome;
  }

  private *untilAnswered(shard: Shard, command: Command): Activity<boolean> {
    for (;;) {
      const outcome = yield* this.sendRequest(shard, command);
      if (outcome !== undefined) return outcome;
    }
  }

  private *writeOn(): Activity {
    for (let value = 1; ; value++) {
      for (const shard of this.shards) yield* this.untilAnswered(shard, { kind: 'set', key: 'written', value });
      this.written = value;
    }
  }

  private *transfer(): Activity {
    const attempt = ++this.lastId;
    const home = this.pick(this.shards);
    const other = this.pick(this.shards.filter((shard) => shard !== home));
    const prepared = yield* this.sendRequest(other, { kind: 'prepare', attempt, key: 'account', by: 1 });
    const decided =
      prepared === true
        ? yield* this.sendRequest(home, { kind: 'decide', attempt, key: 'account', by: -1 })
        : undefined;
    // Only the primary shard knows the outcome of a request that got no response.
    const isDecided = decided ?? (yield* this.untilAnswered(home, { kind: 'abort', attempt }));
    yield* this.untilAnswered(other, { kind: 'finish', attempt, isDecided });
    yield* this.untilAnswered(home, { kind: 'forget', attempt });
  }

  private *backUp(): Activity {
    const cut = ++this.lastId;
    const before = this.written;
    const held = new Map<Shard, Node>();
    for (const shard of this.shards) {
      yield;
      const node = this.leaderOf(shard);
      if (!shard.holdFor(node, cut, holdTime)) return;
      held.set(shard, node);
      if (!this.rules.waitsForAll && !shard.cut(node, cut)) return;
    }
    for (const [shard, node] of held) {
      yield;
      if (this.rules.waitsForAll && !shard.cut(node, cut)) return;
    }
    for (let left = patience; left > 0; left--) {
      const copies = this.shards.flatMap((shard) => shard.copies.get(cut) ?? []);
      if (copies.length === shardCount) return this.judge(cut, copies, before);
      yield;
    }
  }

  /** `before` is the value that all shards had when the backup began. */
  private judge(cut: number, copies: readonly State[], before: number): void {
    this.backups++;
    if (this.rules.settlesLocks) settle(copies);
    this.place.add(cut, copies, (count) => this.between(0, count - 1));
    const total = copies.reduce((sum, { values }) => sum + (values.get('account') ?? 0), 0);
    if (total !== 0) throw new Error(`a backup has ${total} more than there ever was`);
    const chain = copies.map(({ values }) => values.get('written') ?? 0);
    if (chain.some((value, at) => value > (chain[at - 1] ?? Number.POSITIVE_INFINITY))) {
      throw new Error(`a backup has what was written later, and not what was there before: ${chain}`);
    }
    if (chain.some((value) => value < before)) throw new Error(`a backup lacks ${before}: ${chain}`);
  }
}

/** Applies a transaction in all copies if one copy holds its commit decision, and no other transaction. */
function settle(copies: readonly State[]): void {
  const decided = new Set(copies.flatMap((copy) => [...copy.decided]));
  for (const copy of copies) {
    for (const [attempt, lock] of copy.locks) if (decided.has(attempt)) copy.settle(lock);
    copy.locks.clear();
  }
}
