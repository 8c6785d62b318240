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
import { assert } from '../../base/index.js';
import { forcedOrder } from './forced-order.js';
import { encodeFact, type KeyFact, type Model, type TimedOperation } from './model.js';
import { TriedConfigurations } from './tried-configurations.js';

export type SearchResult<Operation> = {
  readonly verdict: 'linearizable' | 'impossible' | 'gave up';
  /**
   * The longest order found. For a linearizable history it is complete, except for unknown operations that did not
   * happen.
   */
  readonly longestOrder: readonly Operation[];
  readonly steps: number;
};

/** Looks for a linearization, trying at most `maxSteps` configurations. */
export function search<State, Operation extends TimedOperation>(
  operations: readonly Operation[],
  model: Model<State, Operation>,
  maxSteps: number,
): SearchResult<Operation> {
  return new LinearizationSearch(operations, model).run(maxSteps);
}

/**
 * Set if the last operation linearized has an unknown outcome: the state before it. Nothing has observed its effect yet
 * (rule 3).
 */
type UnobservedWrite<State> = { readonly stateBefore: State } | undefined;

type Frame<State> = {
  readonly operation: number;
  readonly state: State;
  readonly stateId: number;
  readonly unobserved: UnobservedWrite<State>;
  readonly isForced: boolean;
};

const head = 0;
const none = -1;

/** The search state is mutable and indexed by small integers, because this is the hot path. */
class LinearizationSearch<State, Operation extends TimedOperation> {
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
  private readonly previousTwin: Int32Array;
  private readonly isUsed: Uint8Array;
  /** One bit for each unknown operation, set while it is linearized. */
  private readonly usedBits: Uint16Array;

  private readonly isRead: Uint8Array;
  /** Each operation's write set and read set, as ids of facts. A `KeyFact` states that one key holds one value. */
  private readonly writtenFacts: (readonly number[])[] = [];
  private readonly neededFacts: (readonly number[])[] = [];
  /** For each fact id, the number of remaining operations that store it, and that need it. */
  private readonly writerCounts: number[] = [];
  private readonly readerCounts: number[] = [];
  private readonly factIds = new Map<string, number>();
  /** For each key, the id of its wildcard fact. */
  private readonly wildcardFactIds: number[] = [];
  /** For each state id, the fact that holds for each key. Filled lazily. */
  private readonly factsByState: (readonly number[])[] = [];

  /**
   * For each operation, its forced successors and the number of its remaining forced predecessors. Both are empty for a
   * single key.
   */
  private readonly successors: number[][] = [];
  private readonly predecessorCounts: number[] = [];
  private isContradictory = false;

  private readonly stateIds = new Map<string, number>();
  private readonly triedConfigurations = new TriedConfigurations();
  private readonly stack: Frame<State>[] = [];
  private longestOrder: readonly Operation[] = [];

  private state: State;
  private stateId: number;
  private unobserved: UnobservedWrite<State>;
  private nextState: State | undefined;

  constructor(
    operations: readonly Operation[],
    private readonly model: Model<State, Operation>,
  ) {
    const sortedByCall = [...operations].sort((a, b) => a.invoked - b.invoked);
    const completed = sortedByCall.filter((operation) => operation.completed !== Number.POSITIVE_INFINITY);
    this.operations = [
      ...completed,
      ...sortedByCall.filter((operation) => operation.completed === Number.POSITIVE_INFINITY),
    ];
    this.completedCount = completed.length;
    const count = this.operations.length;
    [this.callAt, this.returnAt, this.previousTwin] = [
      new Int32Array(count),
      new Int32Array(count),
      new Int32Array(count),
    ];
    [this.isRead, this.isUsed] = [new Uint8Array(count), new Uint8Array(count)];
    this.usedBits = new Uint16Array(Math.ceil((count - this.completedCount) / 16));
    this.end = count + this.completedCount + 1;
    this.next = new Int32Array(this.end + 1);
    this.previous = new Int32Array(this.end + 1);
    this.callOf = new Int32Array(this.end + 1).fill(none);
    this.state = model.init();
    this.stateId = this.stateIdOf(this.state);
    this.linkEvents();
    this.findTwins();
    this.readFootprints();
    this.applyForcedOrder();
  }

  run(maxSteps: number): SearchResult<Operation> {
    let steps = 0;
    const result = (verdict: SearchResult<Operation>['verdict']) => ({
      verdict,
      longestOrder: this.longestOrder,
      steps,
    });
    if (this.isContradictory || this.needsUnwrittenValue()) return result('impossible');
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
        this.updateLongestOrder();
        return result('gave up');
      }
      steps++;
      after = this.linearize(operation, forced !== none) ? none : this.backtrack();
      if (after === none && this.stack.length === 0) return result('impossible');
    }
    this.longestOrder = this.currentOrder();
    return result('linearizable');
  }

  /** At equal timestamps, calls sort before returns, so that such operations are concurrent. */
  private linkEvents(): void {
    const events = this.operations.flatMap((record, operation) => [
      { timestamp: record.invoked, operation, isReturn: false },
      { timestamp: record.completed, operation, isReturn: true },
    ]);
    events.sort((a, b) =>
      a.timestamp === b.timestamp ? Number(a.isReturn) - Number(b.isReturn) : a.timestamp - b.timestamp,
    );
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
    const latestByInput = new Map<string, number>();
    for (let index = this.completedCount; index < this.operations.length; index++) {
      const input = JSON.stringify(this.operations[index]?.input);
      this.previousTwin[index] = latestByInput.get(input) ?? none;
      latestByInput.set(input, index);
    }
  }

  private readFootprints(): void {
    const { footprint } = this.model;
    if (footprint === undefined) return;
    for (const index of footprint.values(this.state).keys())
      this.wildcardFactIds.push(this.factId({ keyIndex: index, value: undefined }));
    for (const [index, { input, output }] of this.operations.entries()) {
      const written = footprint.writeSet(input, output);
      const needed = footprint.readSet(input, output).filter(({ value }) => value !== undefined);
      this.isRead[index] = Number(written.length === 0);
      this.writtenFacts.push(written.map((fact) => this.factId(fact)));
      this.neededFacts.push(needed.map((fact) => this.factId(fact)));
      this.adjustCounts(index, 1);
    }
  }

  private applyForcedOrder(): void {
    const { footprint } = this.model;
    const initialValues = footprint?.values(this.state) ?? [];
    if (footprint === undefined || initialValues.length < 2) return;
    const edges = forcedOrder(this.operations, footprint, initialValues);
    this.isContradictory = edges === undefined;
    for (const _ of this.operations) {
      this.successors.push([]);
      this.predecessorCounts.push(0);
    }
    for (const [earlier, later] of edges ?? []) {
      this.successors[earlier]?.push(later);
      this.predecessorCounts[later] = (this.predecessorCounts[later] as number) + 1;
    }
  }

  private factId(fact: KeyFact): number {
    const encodedFact = encodeFact(fact);
    let id = this.factIds.get(encodedFact);
    if (id === undefined) {
      id = this.factIds.size;
      this.factIds.set(encodedFact, id);
      this.writerCounts.push(0);
      this.readerCounts.push(0);
    }
    return id;
  }

  private factsOf(state: State, stateId: number): readonly number[] {
    const cachedFacts = this.factsByState[stateId];
    if (cachedFacts !== undefined) return cachedFacts;
    const values = this.model.footprint?.values(state) ?? [];
    const facts = values.map((value, keyIndex) => this.factId({ keyIndex, value }));
    this.factsByState[stateId] = facts;
    return facts;
  }

  /** Whether some operation needs a value that is neither initial nor stored by any operation. */
  private needsUnwrittenValue(): boolean {
    const { footprint } = this.model;
    if (footprint === undefined) return false;
    const initialFacts = this.factsOf(this.state, this.stateId);
    return this.operations.some(({ input, output }) =>
      footprint.readSet(input, output).some((fact) => {
        const id = this.factId(fact);
        return fact.value !== undefined && initialFacts[fact.keyIndex] !== id && !this.canBeRestored(id, fact.keyIndex);
      }),
    );
  }

  /** Whether a remaining operation may store this fact at this key. */
  private canBeRestored(fact: number, keyIndex: number): boolean {
    return this.writerCounts[fact] !== 0 || this.writerCounts[this.wildcardFactIds[keyIndex] as number] !== 0;
  }

  /** Whether the last step overwrote a value that a remaining operation needs and none can restore (rule 5). */
  private losesNeededValue(stateBefore: State, stateIdBefore: number): boolean {
    if (this.stateId === stateIdBefore || this.model.footprint === undefined) return false;
    const currentFacts = this.factsOf(this.state, this.stateId);
    return this.factsOf(stateBefore, stateIdBefore).some(
      (fact, keyIndex) =>
        fact !== currentFacts[keyIndex] && this.readerCounts[fact] !== 0 && !this.canBeRestored(fact, keyIndex),
    );
  }

  private adjustCounts(operation: number, delta: number): void {
    if (this.model.footprint === undefined) return;
    for (const successor of this.successors[operation] ?? [])
      this.predecessorCounts[successor] = (this.predecessorCounts[successor] as number) + delta;
    for (const fact of this.writtenFacts[operation] as readonly number[])
      this.writerCounts[fact] = (this.writerCounts[fact] ?? 0) + delta;
    for (const fact of this.neededFacts[operation] as readonly number[])
      this.readerCounts[fact] = (this.readerCounts[fact] ?? 0) + delta;
  }

  private stateIdOf(state: State): number {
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

  /** Whether the operation is possible now. If so, `nextState` is set to the resulting state. */
  private fits(operation: number): boolean {
    if ((this.predecessorCounts[operation] ?? 0) > 0) return false;
    const { input, output } = this.operations[operation] as Operation;
    this.nextState = this.model.step(this.state, input, output);
    if (this.nextState === undefined || this.unobserved === undefined) return this.nextState !== undefined;
    const stateWithout = this.model.step(this.unobserved.stateBefore, input, output);
    return stateWithout === undefined || this.stateIdOf(stateWithout) !== this.stateIdOf(this.nextState);
  }

  private changesState(): boolean {
    return this.nextState !== this.state && this.stateIdOf(this.nextState as State) !== this.stateId;
  }

  private findRead(barrier: number): number {
    for (let position = this.next[head] as number; position < barrier; position = this.next[position] as number) {
      const operation = this.callOf[position] as number;
      if (this.isRead[operation] && this.fits(operation)) return operation;
    }
    return none;
  }

  /** The first candidate that fits, among those that come after `after` in the search order. */
  private findNext(after: number, barrier: number): number {
    const isInList = after < this.completedCount;
    if (isInList) {
      let index = this.next[after === none ? head : (this.callAt[after] as number)] as number;
      for (; index < barrier; index = this.next[index] as number) {
        const operation = this.callOf[index] as number;
        if (this.fits(operation)) return operation;
      }
    }
    for (let index = isInList ? this.completedCount : after + 1; index < this.operations.length; index++) {
      if ((this.callAt[index] as number) > barrier) break;
      const twinIndex = this.previousTwin[index] as number;
      if (this.isUsed[index] || (twinIndex !== none && !this.isUsed[twinIndex])) continue;
      if (this.fits(index) && this.changesState()) return index;
    }
    return none;
  }

  /** Linearizes the operation that `fits` just accepted. Returns false if this is a dead end. */
  private linearize(operation: number, isForced: boolean): boolean {
    const { state, stateId, unobserved } = this;
    this.stack.push({ operation, state, stateId, unobserved, isForced });
    this.state = this.nextState as State;
    this.stateId = this.stateIdOf(this.state);
    this.unobserved = operation < this.completedCount ? undefined : { stateBefore: state };
    this.adjustCounts(operation, -1);
    if (operation < this.completedCount) this.unlink(operation);
    else this.setUsed(operation, 1);
    if (this.losesNeededValue(state, stateId)) return false;
    return this.triedConfigurations.add(this.configurationKey(), this.usedBits);
  }

  /**
   * Undoes operations up to and including the last one that was a choice, and returns it. Returns `none` if no choice
   * is left.
   */
  private backtrack(): number {
    this.updateLongestOrder();
    for (let frame = this.stack.pop(); frame !== undefined; frame = this.stack.pop()) {
      const { operation } = frame;
      ({ state: this.state, stateId: this.stateId, unobserved: this.unobserved } = frame);
      this.adjustCounts(operation, 1);
      if (operation < this.completedCount) this.relink(operation);
      else this.setUsed(operation, 0);
      if (!frame.isForced) return operation;
    }
    return none;
  }

  private updateLongestOrder(): void {
    if (this.stack.length > this.longestOrder.length) this.longestOrder = this.currentOrder();
  }

  private currentOrder(): Operation[] {
    return this.stack.map(({ operation }) => this.operations[operation] as Operation);
  }

  private unlink(operation: number): void {
    for (const position of [this.callAt[operation] as number, this.returnAt[operation] as number]) {
      this.next[this.previous[position] as number] = this.next[position] as number;
      this.previous[this.next[position] as number] = this.previous[position] as number;
    }
  }

  private relink(operation: number): void {
    for (const position of [this.returnAt[operation] as number, this.callAt[operation] as number]) {
      this.next[this.previous[position] as number] = position;
      this.previous[this.next[position] as number] = position;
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
  private configurationKey(): string {
    let text = `${this.stateId}:`;
    for (let position = this.next[head] as number; position !== this.end; position = this.next[position] as number) {
      const operation = this.callOf[position] as number;
      if (operation === none) break;
      text += String.fromCharCode(operation >>> 16, operation & 0xffff);
    }
    return text;
  }
}
