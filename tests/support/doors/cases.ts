/**
 * The cases that a run must cover: for each API, operation and option, a call that shows the option's effect, and
 * malformed calls. The model decides whether a call shows the effect: without the option its outcome, or the state
 * afterwards, would differ.
 */
import { type Door, isPositional, knownIn, optionsTaken } from './door.js';
import { type Generator, missingBucket, wordsOf } from './generator.js';
import { readsAfter } from './model.js';
import { predicted, type Session } from './session.js';
import type { State } from './state.js';
import {
  adminOps,
  type Call,
  callOf,
  changed,
  findOps,
  keyOps,
  leaseOps,
  type Mistake,
  type Op,
  type Option,
  type OptionType,
  type Outcome,
  optionsOf,
  optionTypes,
  without,
  withParts,
} from './vocabulary.js';

const badNumbers = ['banana', Number.NaN, -1, null, []];

const mistypedValues: Readonly<Record<OptionType, readonly unknown[]>> = {
  flag: ['banana', 7, null],
  count: [...badNumbers, 1.5],
  amount: ['banana', Number.NaN, 1.5, null],
  fraction: badNumbers,
  duration: badNumbers,
  bytes: [7, null, {}],
  text: [7, null, {}],
  word: ['banana', 7, null],
  signal: ['banana', null, {}],
  callback: ['banana', null],
  operand: [undefined, new Date(Number.NaN), Number.NaN, []],
  any: [],
};

const isOpenBound = (option: Option, value: unknown): boolean =>
  value === undefined && option !== 'eq' && option !== 'equals';

/** Options that change what a call writes or returns. Every operation that does not take one must refuse it. */
const foreignOptions: readonly Option[] = [
  'ifAbsent',
  'ifRevision',
  'ifValue',
  'ttlMs',
  'keepTtl',
  'purge',
  'lease',
  'revision',
  'limit',
  'prefix',
  'filter',
];

/**
 * Options that change no result while all replicas are healthy. Their calls must be accepted. `outage.ts` shows the effect of
 * `timeoutMs`, and the adapters take their results from the callbacks.
 */
function isInvisible(door: Door, op: Op, option: Option): boolean {
  if (option === 'available') return !optionsOf(op).includes('maxStalenessMs');
  if (option === 'strict') return ['add', 'remove', 'contains', 'members', 'edit', 'enable', 'disable'].includes(op);
  if (option === 'consistency') return op === 'findRank' || (omitsLevel(door, op) && findOps.includes(op));
  return ['timeoutMs', 'stallTimeoutMs', 'withOver', 'onLevel', 'onMore'].includes(option);
}

/** Options whose only effect, with one replica of each key, is that some calls are refused, or no longer refused. */
function isSeenByRefusal(op: Op, option: Option): boolean {
  if (['readQuorum', 'writeQuorum', 'maxStalenessMs'].includes(option)) return true;
  if (option === 'snapshot') return true;
  if (option === 'strict') return !adminOps.includes(op);
  if (option === 'context') return !['put', 'del', 'remove', 'edit', 'disable'].includes(op);
  if (option === 'consistency') return ['members', 'contains'].includes(op);
  return op === 'changeBucket' && (option === 'merge' || option === 'ordered');
}

/**
 * The generator has no valid value for these: a page token comes from an earlier call, and a context belongs to one
 * key.
 */
const isNeverAccepted = (op: Op, option: Option | undefined): boolean =>
  option === 'afterToken' || (option === 'context' && op.endsWith('Many'));

/** The outcome of a call, and what the reads after it show. */
function observed(state: State, call: Call, reads: readonly Call[], omitted: readonly string[]): string | undefined {
  const next = predicted(state, call);
  if (next === undefined) return undefined;
  const outcome = Object.entries(next.outcome).filter(([name]) => !omitted.includes(name));
  const after = reads.map((read) => predicted(next.state, read)?.outcome);
  // The model's names for new revisions and contexts say nothing about the cluster's.
  return JSON.stringify([outcome, after], (name, value) => {
    if (name === 'revision' && value > state.clock) return 'new';
    return name === 'context' ? undefined : value;
  });
}

function shakingWrites(op: Op): readonly Op[] {
  if (op === 'createBucket') return ['removeBucket'];
  if (op.endsWith('Bucket')) return ['createBucket', 'createBucket', 'createBucket', 'createBucket', 'removeBucket'];
  if (op.endsWith('Index')) return ['createIndex', 'dropIndex', 'put', 'del'];
  if (leaseOps.includes(op)) return ['grant', 'revoke'];
  return ['put', 'put', 'put', 'del', 'grant', 'add', 'enable', 'incr'];
}

const maxDraws = 60;
const maxShakes = 1000;

export type Case = () => Promise<unknown>;

export class Cases {
  constructor(
    private readonly session: Session,
    private readonly generator: Generator,
    private readonly doors: readonly Door[],
    /** Changes the state when no call of the wanted kind can be found. */
    private readonly helpers: readonly Door[],
  ) {}

  /** Whether the API supports all operations and options of a call that has no injected mistake yet. */
  private canSay(door: Door, call: Call): boolean {
    const hasAll = ({ op, options }: Call): boolean =>
      door.ops.includes(op) &&
      Object.keys(options).every((option) => optionsTaken(door, op).includes(option as Option));
    return withParts(call).every(hasAll) && call.parts?.length !== 0 && door.canSay?.(call) !== false;
  }

  private codeOf(call: Call): unknown {
    const next = predicted(this.session.state, call);
    return next === undefined ? 'unmodelled' : next.outcome.error?.code;
  }

  private tryToDraw(door: Door, draw: () => Call, isGood: (call: Call) => boolean): Call | undefined {
    for (let draws = 0; draws < maxDraws; draws++) {
      const call = draw();
      if (this.canSay(door, call) && this.codeOf(call) !== 'unmodelled' && isGood(call)) return call;
    }
    return undefined;
  }

  /** A write that succeeds, in a bucket where the calls of `draw` go. */
  private async shake({ op, bucket }: Call): Promise<void> {
    const { generator } = this;
    const writes = shakingWrites(op);
    for (let draws = 0; draws < 20; draws++) {
      const write = generator.pick(writes);
      const door = this.helpers.find(({ ops }) => ops.includes(write)) as Door;
      const call = generator.call(door, write, undefined, bucket);
      const next = this.canSay(door, call) ? predicted(this.session.state, call)?.outcome : undefined;
      if (next === undefined || next.error !== undefined || next.found === false) continue;
      await this.session.run({ door, call });
      return;
    }
  }

  private async search(door: Door, what: string, draw: () => Call, isGood: (call: Call) => boolean): Promise<Call> {
    for (let shakes = 0; shakes < maxShakes; shakes++) {
      const call = this.tryToDraw(door, draw, isGood);
      if (call !== undefined) return call;
      await this.shake(draw());
    }
    throw new Error(`${door.name}: the generator finds no call for ${what}`);
  }

  private accepted(door: Door, op: Op, option?: Option): Promise<Call> {
    const draw = (): Call => this.generator.call(door, op, option);
    const isGood = (call: Call): boolean => this.codeOf(call) === undefined && hasOption(call, op, option);
    return this.search(door, `${op} that is accepted with ${option}`, draw, isGood);
  }

  /** A call with the option that the client cannot complete without a node. */
  remote(door: Door, op: Op, option: Option): Promise<Call> {
    const isGood = (call: Call): boolean => {
      const { error, count, items, found } = predicted(this.session.state, call)?.outcome ?? {};
      return error === undefined && count !== 0 && (items as unknown[])?.length !== 0 && found !== false;
    };
    return this.search(door, `${op} that needs a node`, () => this.generator.call(door, op, option), isGood);
  }

  private isNoticed(door: Door, call: Call, op: Op, option: Option): boolean {
    const { state } = this.session;
    const reads = readsAfter(state, call);
    const omitted = door.omits?.(call.op) ?? [];
    const dropped = changed(call, op, (focus) => without(focus, option));
    const other = observed(state, dropped, reads, omitted);
    return other !== undefined && other !== observed(state, call, reads, omitted);
  }

  private async effect(door: Door, op: Op, option: Option, word?: unknown): Promise<void> {
    const draw = (): Call => {
      const call = this.generator.call(door, op, option);
      return word === undefined ? call : changed(call, op, (focus) => withValue(focus, option, word));
    };
    const mayBeRefused = isSeenByRefusal(op, option) || (option === 'consistency' && omitsLevel(door, op));
    const isGood = (call: Call): boolean =>
      (mayBeRefused || this.codeOf(call) !== 'BAD_REQUEST') && this.isNoticed(door, call, op, option);
    await this.session.run({ door, call: await this.search(door, `the effect of ${option} on ${op}`, draw, isGood) });
  }

  /** Sends a call with a request id through any API, changes its bucket, and sends it again. */
  private async repetition(door: Door, op: Op): Promise<void> {
    const { session, generator } = this;
    for (let attempts = 0; attempts < maxShakes; attempts++) {
      const draw = (): Call => generator.call(door, op, 'requestId');
      const isGood = (call: Call): boolean => !['BAD_REQUEST', 'CLOSED'].includes(String(this.codeOf(call)));
      const call = await this.search(door, `${op} with a request id`, draw, isGood);
      await session.run({ door: generator.pick(this.doors.filter((other) => this.canSay(other, call))), call });
      await this.shake(call);
      if (this.codeOf(call) === 'unmodelled') continue;
      const isNoticed = this.isNoticed(door, call, op, 'requestId');
      await session.run({ door, call });
      if (isNoticed) return;
    }
    throw new Error(`${door.name}: no repetition of ${op} depends on its request id`);
  }

  private async nextPage(door: Door): Promise<void> {
    const { session } = this;
    const nextOf = (call: Call): unknown => predicted(session.state, call)?.outcome.next;
    const draw = (): Call => this.generator.call(door, 'find', 'limit');
    const call = await this.search(door, 'a find with several pages', draw, (each) => nextOf(each) !== undefined);
    await session.run({ door, call });
    await session.run({ door, call: withValue(call, 'afterToken', nextOf(call)) });
  }

  private async mistaken(door: Door, op: Op, mistake: Mistake): Promise<Outcome | undefined> {
    const { option, type } = mistake;
    const base = await this.accepted(door, op, type === 'foreign' || isNeverAccepted(op, option) ? undefined : option);
    const call = changed(base, op, (focus) => {
      if (option === undefined) return { ...focus, options: op === 'find.where' ? {} : focus.options, mistake };
      // A foreign flag that is false asks for nothing. A field is left without a condition only if the wrong one is alone.
      const value = optionTypes[option] === 'flag' || this.generator.valueOf(focus, option);
      const { options } = option in focus.options ? focus : withValue(focus, option, value);
      return { ...focus, options: op === 'find.where' ? { [option]: options[option] } : options, mistake };
    });
    return door.canSay?.(call) === false ? undefined : this.session.run({ door, call });
  }

  /**
   * The options of other operations that the product lists for this one. Fails on a name that the adapter's tables
   * lack.
   */
  private async listedForeign(door: Door, op: Op): Promise<readonly Option[]> {
    const refusal = await this.mistaken(door, op, { type: 'unknown' });
    const hasNames = optionsTaken(door, op).some((option) => !isPositional(door.names(op)[option] ?? ''));
    const isListed = refusal !== undefined && door.isNameless !== true && hasNames;
    const listed = (await door.accepted?.(op)) ?? (isListed ? knownIn(refusal) : []);
    const bucket = callOf(op, '');
    if (listed === undefined) this.session.fail(door, bucket, `the refusal does not list the options of ${op}`);
    const names = Object.entries(door.names(op)) as [Option, string][];
    const own = [...(door.ownNames?.(op) ?? []), ...optionsTaken(door, op).map((option) => door.names(op)[option])];
    return (listed ?? [])
      .map((name) => name.replace(/-?B64$/, ''))
      .filter((name) => !own.includes(name))
      .flatMap((name) => {
        const options = names.filter(([, each]) => each === name).map(([option]) => option);
        if (options.length === 0)
          this.session.fail(door, bucket, `${op} has the option ${name}, which the test does not know`);
        return options.slice(-1);
      });
  }

  private foreignTo(door: Door, op: Op, candidates: readonly Option[]): Option[] {
    const names = door.names(op);
    const taken = [...optionsTaken(door, op), ...(door.ignores?.(op) ?? [])].map((option) => names[option]);
    const unavailable = [...taken, ...(door.ownNames?.(op) ?? [])];
    return [...new Set(candidates)].filter((option) => {
      const name = names[option];
      return name !== undefined && !isPositional(name) && !unavailable.includes(name);
    });
  }

  private mistakesIn(door: Door, op: Op, option: Option): Mistake[] {
    const values = mistypedValues[optionTypes[option]].filter(
      (value) => door.canMistype(op, option, value) && !isOpenBound(option, value),
    );
    const mistyped = values.map((value): Mistake => ({ type: 'mistyped', option, value }));
    return isPositional(door.names(op)[option] ?? '') ? mistyped : [{ type: 'misspelt', option }, ...mistyped];
  }

  /** The calls that show an option's effect. */
  private effects(door: Door, op: Op, option: Option): Case[] {
    if (option === 'requestId') return [() => this.repetition(door, op)];
    if (option === 'afterToken') return [() => this.nextPage(door)];
    if (isInvisible(door, op, option)) return [];
    return (wordsOf(op, option) ?? [undefined]).map((word) => () => this.effect(door, op, option, word));
  }

  private async runAccepted(door: Door, op: Op, option: Option): Promise<void> {
    await this.session.run({ door, call: await this.accepted(door, op, option) });
  }

  /** Any call that the model has a prediction for. */
  private async runAny(door: Door, op: Op): Promise<void> {
    const call = await this.search(
      door,
      op,
      () => this.generator.call(door, op),
      () => true,
    );
    await this.session.run({ door, call });
  }

  private async runInMissingBucket(door: Door): Promise<void> {
    const call = await this.accepted(
      door,
      this.generator.pick(door.ops.filter((op) => keyOps.includes(op) || op === 'txn')),
    );
    const parts = call.parts?.map((part) => ({ ...part, bucket: missingBucket }));
    await this.session.run({ door, call: { ...call, bucket: missingBucket, ...(parts && { parts }) } });
  }

  private twoConditions(door: Door, op: Op): Case[] {
    const pair = this.generator
      .shuffled(optionsTaken(door, op).filter((option) => /^(if|has)/.test(option)))
      .slice(0, 2);
    const addBoth = (focus: Call): Call =>
      pair.reduce(
        (call, option) => withValue(call, option, option === 'ifAbsent' || this.generator.valueOf(call, option)),
        focus,
      );
    const run = async (): Promise<void> => {
      const call = changed(await this.accepted(door, op), op, addBoth);
      if (this.canSay(door, call) && this.codeOf(call) !== 'unmodelled') await this.session.run({ door, call });
    };
    return pair.length === 2 ? [run] : [];
  }

  /** The cases of an API: every option's effect, every mistake in a `find` condition, and `percent` of the rest. */
  async of(door: Door, percent: number): Promise<Case[]> {
    const cases: Case[] = [() => this.runInMissingBucket(door)];
    for (const op of door.ops) {
      const taken = optionsTaken(door, op);
      const foreign = [...(await this.listedForeign(door, op)), ...(optionsOf(op).length > 0 ? foreignOptions : [])];
      const mistakes = [
        ...taken.flatMap((option) => this.mistakesIn(door, op, option)),
        ...this.foreignTo(door, op, foreign).map((option): Mistake => ({ type: 'foreign', option })),
      ];
      const others: Case[] = [
        ...mistakes.map((mistake) => () => this.mistaken(door, op, mistake)),
        ...taken
          .filter((option) => !isNeverAccepted(op, option))
          .map((option) => () => this.runAccepted(door, op, option)),
        ...this.twoConditions(door, op),
        ...taken.map(() => () => this.runAny(door, op)),
      ];
      const effects = taken.flatMap((option) => this.effects(door, op, option));
      const isAlways = op === 'find.where' && door.accepted === undefined;
      cases.push(
        ...(effects.length > 0 ? effects : [() => this.runAny(door, op)]),
        ...others.filter(() => isAlways || this.generator.chance(percent)),
      );
    }
    return cases;
  }
}

const withValue = (call: Call, option: Option, value: unknown): Call => ({
  ...call,
  options: { ...call.options, [option]: value },
});

const hasOption = (call: Call, op: Op, option: Option | undefined): boolean =>
  option === undefined || withParts(call).some((part) => part.op === op && option in part.options);

const omitsLevel = (door: Door, op: Op): boolean => door.omits?.(op).includes('consistency') === true;
