/**
 * A random run of the model. Coordinators execute transactions and crash at any step, messages are delayed and
 * duplicated, users retry requests, shards resolve abandoned transactions, and clients read and write concurrently.
 * Each activity yields wherever another one may interleave.
 */
import { type Random, randomBetween, seededRandom } from '../../../../../src/base/index.js';
import type { HistoryRecord, KeyOperation, TransactionInput } from '../../../../../src/tools/linearizability/index.js';
import { Ledger } from './ledger.js';
import type { Entry, Part } from './plans.js';
import { randomTransaction } from './requests.js';
import type { Rules } from './rules.js';
import { type Attempt, type Decided, maxSkew, type Prepared, Shard } from './shard.js';

type Activity = Generator<undefined, void, undefined>;
type Request = { readonly id: number; readonly input: TransactionInput; readonly since: number };

const shardCount = 3;
/** Keys that begin with `e` expire. */
const allKeys = ['a0', 'b0', 'a1', 'e1', 'a2', 'e2'];
const shardOf = (key: string): number => Number(key.slice(1));
/** How long a user waits and retries. */
const patience = 60;

export class Run {
  private readonly random: Random;
  private readonly shards: readonly Shard[];
  private readonly ledger = new Ledger();
  private activities: Activity[] = [];
  /** Duplicated steps, which may arrive at any time. */
  private copies: (() => unknown)[] = [];
  private requests: Request[] = [];
  private now = 0;
  private lastId = 0;
  /** A subset of the keys, so that each one sees more contention. */
  private readonly keys: readonly string[];
  /** The frequency of each kind of activity, which varies between runs. */
  private readonly often: Readonly<Record<'requests' | 'reads' | 'writes' | 'care', number>>;

  constructor(
    seed: number,
    private readonly rules: Rules,
  ) {
    this.random = seededRandom(seed);
    const count = this.between(3, allKeys.length);
    this.keys = [...allKeys].sort(() => this.between(0, 2) - 1).slice(0, count);
    const often = (): number => this.between(1, 8);
    this.often = { requests: often(), reads: often(), writes: often(), care: often() };
    this.shards = Array.from({ length: shardCount }, () => {
      const ahead = this.between(0, maxSkew - 1);
      return new Shard(
        rules,
        () => this.now + ahead,
        (key, value) => this.ledger.end(key, value),
      );
    });
  }

  private readonly between = (min: number, max: number): number => randomBetween(this.random, min, max);
  private readonly chance = (percent: number): boolean => this.between(1, 100) <= percent;
  private readonly pick = <T>(list: readonly T[]): T => list[this.between(0, list.length - 1)] as T;
  private readonly homeOf = (key: string): Shard => this.shards[shardOf(key)] as Shard;

  /** Runs the model and returns the history that users observed. */
  play(steps = 120): readonly HistoryRecord[] {
    for (let step = 0; step < steps; step++) {
      this.ledger.stamp++;
      if (this.chance(30)) this.now++;
      this.happen();
    }
    this.settleAll();
    return this.ledger.history;
  }

  private happen(): void {
    const { requests, reads, writes, care } = this.often;
    let left = this.between(1, 100);
    const isNow = (percent: number): boolean => {
      left -= percent;
      return left <= 0 && left > -percent;
    };
    if (isNow(requests)) this.sendRequest(this.newRequest());
    else if (isNow(2) && this.requests.length > 0) this.sendRequest(this.pick(this.requests));
    else if (isNow(reads)) this.activities.push(this.read(this.pick(this.keys)));
    else if (isNow(2)) this.activities.push(this.readTogether(this.keys.slice(0, 2)));
    else if (isNow(writes)) this.activities.push(this.write(this.pick(this.keys)));
    else if (isNow(care)) this.lookAfter(this.pick(this.shards));
    else if (isNow(4) && this.copies.length > 0) this.pick(this.copies)();
    else if (isNow(1) && this.chance(20)) this.outlive();
    else if (this.activities.length > 0) this.goOn(this.between(0, this.activities.length - 1));
  }

  private goOn(at: number): void {
    const activity = this.activities[at] as Activity;
    if (this.chance(3) || activity.next().done === true) this.activities.splice(at, 1);
  }

  private newRequest(): Request {
    const id = ++this.lastId;
    const request = { id, input: randomTransaction(this.keys, id, this.between), since: this.now };
    this.ledger.begin(id, request.input);
    this.requests.push(request);
    return request;
  }

  private sendRequest(request: Request): void {
    this.activities.push(this.coordinate(request));
  }

  /** The part of each shard. The primary shard, which has the first write, comes first. */
  private partsOf({ comparisons, thenDo, elseDo }: TransactionInput): ReadonlyMap<Shard, Part> {
    const all = [...thenDo, ...elseDo];
    const home = all.find(({ op }) => op !== 'get') ?? all[0];
    const shards = new Set([home, ...all, ...comparisons].map((each) => this.homeOf((each as { key: string }).key)));
    const placed = (operations: readonly KeyOperation[], shard: Shard) =>
      operations
        .map((operation, place) => ({ place, operation }))
        .filter(({ operation }) => this.homeOf(operation.key) === shard);
    return new Map(
      [...shards].map((shard) => [
        shard,
        {
          comparisons: comparisons.filter(({ key }) => this.homeOf(key) === shard),
          thenDo: placed(thenDo, shard),
          elseDo: placed(elseDo, shard),
        },
      ]),
    );
  }

  /** Executes a step, and may schedule a duplicate of it. */
  private send<T>(step: () => T): T {
    if (this.chance(25)) this.copies.push(step);
    return step();
  }

  private *coordinate(request: Request): Activity {
    const [[home, own], ...others] = [...this.partsOf(request.input)] as [[Shard, Part], ...[Shard, Part][]];
    while (this.now - request.since < patience) {
      yield;
      if (others.length === 0) {
        const response = this.send(() => home.transact(request.id, own));
        yield;
        if (response === undefined) continue;
        this.ledger.tell(request.id, response);
        return;
      }
      const attempt = { id: ++this.lastId, request: request.id, home };
      const response = yield* this.attempt(attempt, own, new Map(others));
      if (response === 'aborted') continue;
      return;
    }
  }

  private *attempt(
    attempt: Attempt,
    own: Part,
    others: ReadonlyMap<Shard, Part>,
  ): Generator<undefined, Decided | 'aborted', undefined> {
    const { home } = attempt;
    const prepared = new Map<Shard, Prepared>();
    let response: Decided | 'aborted' = 'aborted';
    for (const [shard, part] of others) {
      const told = this.send(() => shard.prepare(attempt, part));
      yield;
      if (told !== 'blocked') prepared.set(shard, told);
    }
    if (prepared.size === others.size) {
      response = this.send(() => home.decide(attempt, own, prepared));
      yield;
      if (response !== 'aborted') this.ledger.tell(attempt.request, response);
    }
    const branch = response === 'aborted' ? undefined : home.branchFor(attempt, response);
    if (!this.rules.forgetsLast) home.forget(attempt);
    for (const shard of others.keys()) {
      yield;
      this.send(() => shard.finish(attempt, branch));
    }
    yield;
    home.forget(attempt);
    return response;
  }

  private *read(key: string): Activity {
    const tell = this.ledger.read([key]);
    tell([(yield* this.get(key))?.value ?? null]);
  }

  private *get(key: string): Generator<undefined, Entry | undefined, undefined> {
    const shard = this.homeOf(key);
    yield;
    let wasAbsent = false;
    for (let isInformed = false; ; isInformed = true) {
      const lock = shard.locks.get(key);
      const entry = shard.read(key);
      // A transaction that locked the key after the query was undecided when this read began. But the old value may
      // have expired since, and have been replaced before it did.
      const isSure = isInformed && (entry !== undefined || wasAbsent || !this.rules.asksAgainAfterEnds);
      if (lock === undefined || isSure || !this.rules.readsAskHome) {
        yield;
        return entry;
      }
      const { attempt } = lock;
      yield;
      const branch = attempt.home.decisionFor(attempt);
      yield;
      if (branch !== undefined) shard.finish(attempt, branch);
      wasAbsent = entry === undefined;
      yield;
    }
  }

  /** A key with the same revision in two reads did not change between them. */
  private *readTogether(some: readonly string[]): Activity {
    const tell = this.ledger.read(some);
    const first: (Entry | undefined)[] = [];
    for (const key of some) first.push(yield* this.get(key));
    for (const [at, key] of some.entries()) {
      const second = this.rules.readsTwice ? yield* this.get(key) : first[at];
      if (second === undefined || second.revision !== first[at]?.revision) return;
    }
    tell(first.map((entry) => entry?.value ?? null));
  }

  private *write(key: string): Activity {
    const id = ++this.lastId;
    const value = this.chance(15) ? `text ${id}` : `${100 * id}`;
    const operation = { op: 'put', key, value } as const;
    this.ledger.begin(id, { comparisons: [], thenDo: [operation], elseDo: [] });
    for (;;) {
      yield;
      const part = { comparisons: [], thenDo: [{ place: 0, operation }], elseDo: [] };
      const response = this.homeOf(key).transact(id, part);
      if (response === undefined) continue;
      yield;
      this.ledger.tell(id, response);
      return;
    }
  }

  /** Resolves the transactions that coordinators may have abandoned. */
  private lookAfter(shard: Shard): void {
    const [lock] = shard.locks.values();
    const [decided] = shard.decisions;
    if (lock !== undefined) this.activities.push(this.settle(shard, lock.attempt));
    if (decided !== undefined) this.activities.push(this.finishOthers(shard, ...decided));
  }

  private *settle(shard: Shard, attempt: Attempt): Activity {
    yield;
    const branch = attempt.home.abort(attempt);
    yield;
    shard.finish(attempt, branch);
  }

  private *finishOthers(
    home: Shard,
    attempt: Attempt,
    { branch, others }: { readonly branch: 'then' | 'else'; readonly others: readonly Shard[] },
  ): Activity {
    for (const shard of others) {
      yield;
      shard.finish(attempt, branch);
    }
    yield;
    home.forget(attempt);
  }

  /**
   * Simulates a shard outage that outlasts every retention period. No message, stalled process or user retry is delayed
   * that long.
   */
  private outlive(): void {
    this.activities = [];
    this.clearUp();
    this.now += 1000;
    this.copies = [];
    this.requests = [];
    for (const shard of this.shards) shard.outlive();
  }

  /**
   * Settles the open requests while nothing is in flight: a request that no shard knows has not happened, and never
   * will.
   */
  private clearUp(): void {
    this.ledger.clearUp((request) =>
      this.shards.map((shard) => shard.outcomeOf(request)).find((known) => known !== undefined),
    );
  }

  /**
   * Runs all activities to their end, retries requests with unknown outcomes, and resolves all abandoned transactions.
   */
  private settleAll(): void {
    this.now += patience;
    for (const request of this.requests) {
      if (!this.ledger.isAnswered(request.id)) this.sendRequest({ ...request, since: Number.POSITIVE_INFINITY });
    }
    const isLeft = (): boolean => this.shards.some(({ locks, decisions }) => locks.size + decisions.size > 0);
    for (let round = 0; round < 5000 && (this.activities.length > 0 || isLeft()); round++) {
      this.ledger.stamp++;
      if (this.chance(5)) this.lookAfter(this.pick(this.shards));
      this.activities = this.activities.filter((activity) => this.chance(50) || activity.next().done !== true);
    }
    const locked = this.shards.flatMap((shard) => [...shard.locks.keys()]);
    if (locked.length > 0) throw new Error(`${locked} are locked for ever`);
    this.clearUp();
    this.ledger.stamp++;
    this.ledger.read(this.keys)(this.keys.map((key) => this.homeOf(key).read(key)?.value ?? null));
  }
}
