/**
 * Searches for a linearization of the operations on one key, or on several connected keys. This is Wing and Gong's
 * algorithm, with Lowe's memoization of tried configurations ("Testing for linearizability", 2016).
 *
 * The calls and returns of completed operations form a doubly linked list in timestamp order. The candidates for the
 * next position are the operations whose call precedes the first return. Linearizing one removes its two events. If no
 * candidate fits, the search backtracks and restores the last one. Operations without a return (unknown outcome) stay
 * outside the list. They may be linearized at any time after their call, or never, and are tried last.
 *
 * With several keys, an operation also waits for those that must precede it in every linearization (`forced-order.ts`).
 *
 * Pruning rules, none of which changes a verdict:
 * 1. A completed read-only operation that is possible now is linearized at once, with no backtracking point. In any
 *    order that completes the current one it can be moved here, and all other operations still observe the same states.
 *    (This does not hold for a write that happens to change nothing now, because in a later position it may undo
 *    another write.)
 * 2. An unknown operation that would change nothing is not linearized, because omitting it gives the same order.
 * 3. Neither is an unknown operation whose immediate successor would be possible without it and leave the same state.
 *    Its effect is overwritten unobserved, so it might as well never happen.
 * 4. Among unknown operations with equal inputs, the one called first goes first, because it fits wherever a later one
 *    does.
 * 5. A key's value is not overwritten while some remaining operation needs it and none could restore it.
 */
import { assert } from '../../../src/base/index.js';
import { forcedOrder } from './forced-order.js';
import { type Fact, factText, type Model, type Recorded } from './model.js';
import { Tried } from './tried.js';

export type SearchResult<Operation> = {
  readonly verdict: 'linearizable' | 'impossible' | 'gave up';
  /**
   * The longest order found. For a linearizable history it is complete, except for unknown operations that did not
   * happen.
   */
  readonly longest: readonly Operation[];
  readonly steps: number;
};

/** Looks for a linearization, trying at most `maxSteps` configurations. */
export function search<State, Operation extends Recorded>(
  operations: readonly Operation[],
  model: Model<State, Operation>,
  maxSteps: number,
): SearchResult<Operation> {
  return new Search(operations, model).run(maxSteps);
}

/**
 * Set if the last operation linearized has an unknown outcome: the state before it. Nothing has observed its effect yet
 * (rule 3).
 */
type Unmet<State> = { readonly before: State } | undefined;

type Frame<State> = {
  readonly operation: number;
  readonly state: State;
  readonly stateId: number;
  readonly unmet: Unmet<State>;
  readonly isForced: boolean;
};

const head = 0;
const none = -1;

/** The search state is mutable and indexed by small integers, because this is the hot path. */
class Search<State, Operation extends Recorded> {
  /** The completed operations, then the unknown ones, each part in call order. */
  private readonly operations: readonly Operation[];
  private readonly completedCount: number;
  /** The list positions of each operation's call and return, counted from 1. `end` is one past the last. */
  private readonly callAt: Int32Array;
  private readonly returnAt: Int32Array;
  private readonly end: number;
  private readonly next: Int32Array;
  private readonly previous: Int32Array;
  /** The operation whose call is at each position, or `none` for a return. */
  private readonly callOf: Int32Array;
  /** For each unknown operation, the previous one with the same input (rule 4). */
  private readonly twin: Int32Array;
  private readonly isUsed: Uint8Array;
  /** One bit for each unknown operation, set while it is linearized. */
  private readonly usedBits: Uint16Array;

  private readonly isRead: Uint8Array;
  /** Each operation's write set and read set, as ids of facts. A `Fact` states that one key holds one value. */
  private readonly leaves: (readonly number[])[] = [];
  private readonly needs: (readonly number[])[] = [];
  /** For each fact id, the number of remaining operations that store it, and that need it. */
  private readonly leaving: number[] = [];
  private readonly needing: number[] = [];
  private readonly factIds = new Map<string, number>();
  /** For each key, the id of its wildcard fact. */
  private readonly anything: number[] = [];
  /** For each state id, the fact that holds for each key. Filled lazily. */
  private readonly factsByState: (readonly number[])[] = [];

  /**
   * For each operation, its forced successors and the number of its remaining forced predecessors. Both are empty for a
   * single key.
   */
  private readonly later: number[][] = [];
  private readonly waitsFor: number[] = [];
  private isContradictory = false;

  private readonly stateIds = new Map<string, number>();
  private readonly tried = new Tried();
  private readonly stack: Frame<State>[] = [];
  private longest: readonly Operation[] = [];

  private state: State;
  private stateId: number;
  private unmet: Unmet<State>;
  private found: State | undefined;

  constructor(
    operations: readonly Operation[],
    private readonly model: Model<State, Operation>,
  ) {
    const byCall = [...operations].sort((a, b) => a.invoked - b.invoked);
    const completed = byCall.filter((each) => each.completed !== Number.POSITIVE_INFINITY);
    this.operations = [...completed, ...byCall.filter((each) => each.completed === Number.POSITIVE_INFINITY)];
    this.completedCount = completed.length;
    const count = this.operations.length;
    [this.callAt, this.returnAt, this.twin] = [new Int32Array(count), new Int32Array(count), new Int32Array(count)];
    [this.isRead, this.isUsed] = [new Uint8Array(count), new Uint8Array(count)];
    this.usedBits = new Uint16Array(Math.ceil((count - this.completedCount) / 16));
    this.end = count + this.completedCount + 1;
    this.next = new Int32Array(this.end + 1);
    this.previous = new Int32Array(this.end + 1);
    this.callOf = new Int32Array(this.end + 1).fill(none);
    this.state = model.init();
    this.stateId = this.idOf(this.state);
    this.placeEvents();
    this.findTwins();
    this.readFootprints();
    this.findOrder();
  }

  run(maxSteps: number): SearchResult<Operation> {
    let steps = 0;
    const result = (verdict: SearchResult<Operation>['verdict']) => ({ verdict, longest: this.longest, steps });
    if (this.isContradictory || this.isBeyondReach()) return result('impossible');
    let after = none;
    while (this.next[head] !== this.end) {
      const barrier = this.firstReturn();
      const forced = after === none ? this.findRead(barrier) : none;
      const operation = forced === none ? this.findNext(after, barrier) : forced;
      if (operation === none) {
        after = this.backtrack();
        if (after === none) return result('impossible');
        continue;
      }
      if (steps >= maxSteps) {
        this.keepLongest();
        return result('gave up');
      }
      steps++;
      after = this.linearize(operation, forced !== none) ? none : this.backtrack();
      if (after === none && this.stack.length === 0) return result('impossible');
    }
    this.longest = this.order();
    return result('linearizable');
  }

  /** At equal timestamps, calls sort before returns, so that such operations are concurrent. */
  private placeEvents(): void {
    const events = this.operations.flatMap((each, operation) => [
      { stamp: each.invoked, operation, isReturn: false },
      { stamp: each.completed, operation, isReturn: true },
    ]);
    events.sort((a, b) => (a.stamp === b.stamp ? Number(a.isReturn) - Number(b.isReturn) : a.stamp - b.stamp));
    let last = head;
    let position = head;
    for (const { operation, isReturn } of events) {
      const isCompleted = operation < this.completedCount;
      if (isReturn && !isCompleted) continue;
      position++;
      (isReturn ? this.returnAt : this.callAt)[operation] = position;
      if (!isCompleted) continue;
      if (!isReturn) this.callOf[position] = operation;
      this.next[last] = position;
      this.previous[position] = last;
      last = position;
    }
    assert(position === this.end - 1, 'every event has its place');
    this.next[last] = this.end;
    this.previous[this.end] = last;
  }

  private findTwins(): void {
    const latest = new Map<string, number>();
    for (let at = this.completedCount; at < this.operations.length; at++) {
      const input = JSON.stringify(this.operations[at]?.input);
      this.twin[at] = latest.get(input) ?? none;
      latest.set(input, at);
    }
  }

  private readFootprints(): void {
    const { footprint } = this.model;
    if (footprint === undefined) return;
    for (const at of footprint.values(this.state).keys()) this.anything.push(this.factId({ at, value: undefined }));
    for (const [at, { input, output }] of this.operations.entries()) {
      const left = footprint.leaves(input, output);
      const needed = footprint.needs(input, output).filter(({ value }) => value !== undefined);
      this.isRead[at] = Number(left.length === 0);
      this.leaves.push(left.map((fact) => this.factId(fact)));
      this.needs.push(needed.map((fact) => this.factId(fact)));
      this.count(at, 1);
    }
  }

  private findOrder(): void {
    const { footprint } = this.model;
    const first = footprint?.values(this.state) ?? [];
    if (footprint === undefined || first.length < 2) return;
    const edges = forcedOrder(this.operations, footprint, first);
    this.isContradictory = edges === undefined;
    for (const _ of this.operations) {
      this.later.push([]);
      this.waitsFor.push(0);
    }
    for (const [earlier, later] of edges ?? []) {
      this.later[earlier]?.push(later);
      this.waitsFor[later] = (this.waitsFor[later] as number) + 1;
    }
  }

  private factId(fact: Fact): number {
    const text = factText(fact);
    let id = this.factIds.get(text);
    if (id === undefined) {
      id = this.factIds.size;
      this.factIds.set(text, id);
      this.leaving.push(0);
      this.needing.push(0);
    }
    return id;
  }

  private factsOf(state: State, stateId: number): readonly number[] {
    const known = this.factsByState[stateId];
    if (known !== undefined) return known;
    const values = this.model.footprint?.values(state) ?? [];
    const facts = values.map((value, at) => this.factId({ at, value }));
    this.factsByState[stateId] = facts;
    return facts;
  }

  /** Whether some operation needs a value that is neither initial nor stored by any operation. */
  private isBeyondReach(): boolean {
    const { footprint } = this.model;
    if (footprint === undefined) return false;
    const first = this.factsOf(this.state, this.stateId);
    return this.operations.some(({ input, output }) =>
      footprint.needs(input, output).some((fact) => {
        const id = this.factId(fact);
        return fact.value !== undefined && first[fact.at] !== id && !this.comesBack(id, fact.at);
      }),
    );
  }

  /** Whether a remaining operation may store this fact at this key. */
  private comesBack(fact: number, at: number): boolean {
    return this.leaving[fact] !== 0 || this.leaving[this.anything[at] as number] !== 0;
  }

  /** Whether the last step overwrote a value that a remaining operation needs and none can restore (rule 5). */
  private isLost(before: State, beforeId: number): boolean {
    if (this.stateId === beforeId || this.model.footprint === undefined) return false;
    const now = this.factsOf(this.state, this.stateId);
    return this.factsOf(before, beforeId).some(
      (fact, at) => fact !== now[at] && this.needing[fact] !== 0 && !this.comesBack(fact, at),
    );
  }

  private count(operation: number, by: number): void {
    if (this.model.footprint === undefined) return;
    for (const later of this.later[operation] ?? []) this.waitsFor[later] = (this.waitsFor[later] as number) + by;
    for (const fact of this.leaves[operation] as readonly number[]) this.leaving[fact] = (this.leaving[fact] ?? 0) + by;
    for (const fact of this.needs[operation] as readonly number[]) this.needing[fact] = (this.needing[fact] ?? 0) + by;
  }

  private idOf(state: State): number {
    const key = this.model.key(state);
    let id = this.stateIds.get(key);
    if (id === undefined) {
      id = this.stateIds.size;
      this.stateIds.set(key, id);
    }
    return id;
  }

  private firstReturn(): number {
    let position = this.next[head] as number;
    while (this.callOf[position] !== none) position = this.next[position] as number;
    return position;
  }

  /** Whether the operation is possible now. If so, `found` is set to the resulting state. */
  private fits(operation: number): boolean {
    if ((this.waitsFor[operation] ?? 0) > 0) return false;
    const { input, output } = this.operations[operation] as Operation;
    this.found = this.model.step(this.state, input, output);
    if (this.found === undefined || this.unmet === undefined) return this.found !== undefined;
    const without = this.model.step(this.unmet.before, input, output);
    return without === undefined || this.idOf(without) !== this.idOf(this.found);
  }

  private changes(): boolean {
    return this.found !== this.state && this.idOf(this.found as State) !== this.stateId;
  }

  private findRead(barrier: number): number {
    for (let at = this.next[head] as number; at < barrier; at = this.next[at] as number) {
      const operation = this.callOf[at] as number;
      if (this.isRead[operation] && this.fits(operation)) return operation;
    }
    return none;
  }

  /** The first candidate that fits, among those that come after `after` in the search order. */
  private findNext(after: number, barrier: number): number {
    const isInList = after < this.completedCount;
    if (isInList) {
      let at = this.next[after === none ? head : (this.callAt[after] as number)] as number;
      for (; at < barrier; at = this.next[at] as number) {
        const operation = this.callOf[at] as number;
        if (this.fits(operation)) return operation;
      }
    }
    for (let at = isInList ? this.completedCount : after + 1; at < this.operations.length; at++) {
      if ((this.callAt[at] as number) > barrier) break;
      const twin = this.twin[at] as number;
      if (this.isUsed[at] || (twin !== none && !this.isUsed[twin])) continue;
      if (this.fits(at) && this.changes()) return at;
    }
    return none;
  }

  /** Linearizes the operation that `fits` just accepted. Returns false if this is a dead end. */
  private linearize(operation: number, isForced: boolean): boolean {
    const { state, stateId, unmet } = this;
    this.stack.push({ operation, state, stateId, unmet, isForced });
    this.state = this.found as State;
    this.stateId = this.idOf(this.state);
    this.unmet = operation < this.completedCount ? undefined : { before: state };
    this.count(operation, -1);
    if (operation < this.completedCount) this.lift(operation);
    else this.setUsed(operation, 1);
    if (this.isLost(state, stateId)) return false;
    return this.tried.add(this.place(), this.usedBits);
  }

  /**
   * Undoes operations up to and including the last one that was a choice, and returns it. Returns `none` if no choice
   * is left.
   */
  private backtrack(): number {
    this.keepLongest();
    for (let frame = this.stack.pop(); frame !== undefined; frame = this.stack.pop()) {
      const { operation } = frame;
      ({ state: this.state, stateId: this.stateId, unmet: this.unmet } = frame);
      this.count(operation, 1);
      if (operation < this.completedCount) this.putBack(operation);
      else this.setUsed(operation, 0);
      if (!frame.isForced) return operation;
    }
    return none;
  }

  private keepLongest(): void {
    if (this.stack.length > this.longest.length) this.longest = this.order();
  }

  private order(): Operation[] {
    return this.stack.map(({ operation }) => this.operations[operation] as Operation);
  }

  private lift(operation: number): void {
    for (const at of [this.callAt[operation] as number, this.returnAt[operation] as number]) {
      this.next[this.previous[at] as number] = this.next[at] as number;
      this.previous[this.next[at] as number] = this.previous[at] as number;
    }
  }

  private putBack(operation: number): void {
    for (const at of [this.returnAt[operation] as number, this.callAt[operation] as number]) {
      this.next[this.previous[at] as number] = at;
      this.previous[this.next[at] as number] = at;
    }
  }

  private setUsed(operation: number, value: 0 | 1): void {
    this.isUsed[operation] = value;
    const bit = operation - this.completedCount;
    this.usedBits[bit >> 4] = (this.usedBits[bit >> 4] as number) ^ (1 << (bit & 15));
  }

  /**
   * Lowe's configuration (the linearized set and the state) as a string, without the unknown operations. Every
   * completed operation called after the first remaining return is still remaining, so the remaining calls before that
   * return identify the set.
   */
  private place(): string {
    let text = `${this.stateId}:`;
    for (let at = this.next[head] as number; at !== this.end; at = this.next[at] as number) {
      const operation = this.callOf[at] as number;
      if (operation === none) break;
      text += String.fromCharCode(operation >>> 16, operation & 0xffff);
    }
    return text;
  }
}
