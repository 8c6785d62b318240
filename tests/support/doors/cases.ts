/**
 * The cases that a run must cover: for each API, operation and option, a call that shows the option's effect, and
 * malformed calls. The model decides whether a call shows the effect: without the option its outcome, or the state
 * afterwards, would differ.
 */
import { type Door, isPositional, namesListedIn, supportedOptionsOf } from './door.js';
import { type CallGenerator, enumValuesOf, missingBucket } from './generator.js';
import { readsAfter } from './model.js';
import { type ModelSession, predict } from './session.js';
import type { ModelState } from './state.js';
import {
  adminOps,
  type CallMistake,
  type CallOutcome,
  callOf,
  findOps,
  keyOps,
  leaseOps,
  type ModelCall,
  type ModelOp,
  type OptionName,
  type OptionType,
  optionsOf,
  optionTypes,
  withChangedPart,
  withoutOption,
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

/** Options that change what a call writes or returns. Every operation that does not take one must refuse it. */
const foreignOptions: readonly OptionName[] = [
  'ifAbsent',
  'ifRevision',
  'ifValue',
  'ttlMs',
  'keepTtl',
  'keepLifetime',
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
function isInvisible(door: Door, op: ModelOp, option: OptionName): boolean {
  if (option === 'available') return !optionsOf(op).includes('maxStalenessMs');
  if (option === 'strict') return ['add', 'remove', 'contains', 'members', 'edit', 'enable', 'disable'].includes(op);
  if (option === 'consistency') return op === 'findRank' || (omitsLevel(door, op) && findOps.includes(op));
  return ['timeoutMs', 'stallTimeoutMs', 'withOver', 'onLevel', 'onMore'].includes(option);
}

/** Options whose only effect, with one replica of each key, is that some calls are refused, or no longer refused. */
function showsOnlyAsRefusal(op: ModelOp, option: OptionName): boolean {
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
const isNeverAccepted = (op: ModelOp, option: OptionName | undefined): boolean =>
  option === 'afterToken' || (option === 'context' && op.endsWith('Many'));

/** The outcome of a call, and what the reads after it show. */
function observableResultOf(
  state: ModelState,
  call: ModelCall,
  reads: readonly ModelCall[],
  omittedFields: readonly string[],
): string | undefined {
  const transition = predict(state, call);
  if (transition === undefined) return undefined;
  const outcome = Object.entries(transition.outcome).filter(([name]) => !omittedFields.includes(name));
  const readOutcomes = reads.map((read) => predict(transition.state, read)?.outcome);
  // The model's names for new revisions and contexts say nothing about the cluster's.
  return JSON.stringify([outcome, readOutcomes], (name, value) => {
    if (name === 'revision' && value > state.clock) return 'new';
    return name === 'context' ? undefined : value;
  });
}

function stateChangingOps(op: ModelOp): readonly ModelOp[] {
  if (op === 'createBucket') return ['removeBucket'];
  if (op.endsWith('Bucket')) return ['createBucket', 'createBucket', 'createBucket', 'createBucket', 'removeBucket'];
  if (op.endsWith('Index')) return ['createIndex', 'dropIndex', 'put', 'del'];
  if (leaseOps.includes(op)) return ['grant', 'revoke'];
  return ['put', 'put', 'put', 'del', 'grant', 'add', 'enable', 'incr'];
}

const maxDraws = 60;
const maxStateChanges = 1000;

export type DoorCase = () => Promise<unknown>;

export class DoorCases {
  constructor(
    private readonly session: ModelSession,
    private readonly generator: CallGenerator,
    private readonly doors: readonly Door[],
    /** Changes the state when no call of the wanted kind can be found. */
    private readonly setupDoors: readonly Door[],
  ) {}

  /** Whether the API supports all operations and options of a call that has no injected mistake yet. */
  private canExpress(door: Door, call: ModelCall): boolean {
    const supportsAll = ({ op, options }: ModelCall): boolean =>
      door.ops.includes(op) &&
      Object.keys(options).every((option) => supportedOptionsOf(door, op).includes(option as OptionName));
    return withParts(call).every(supportsAll) && call.parts?.length !== 0 && door.canExpress?.(call) !== false;
  }

  private predictedCodeOf(call: ModelCall): unknown {
    const transition = predict(this.session.state, call);
    return transition === undefined ? 'unmodelled' : transition.outcome.error?.code;
  }

  private tryToDraw(
    door: Door,
    draw: () => ModelCall,
    isSuitable: (call: ModelCall) => boolean,
  ): ModelCall | undefined {
    for (let draws = 0; draws < maxDraws; draws++) {
      const call = draw();
      if (this.canExpress(door, call) && this.predictedCodeOf(call) !== 'unmodelled' && isSuitable(call)) return call;
    }
    return undefined;
  }

  /** A write that succeeds, in a bucket where the calls of `draw` go. */
  private async changeState({ op, bucket }: ModelCall): Promise<void> {
    const { generator } = this;
    const writes = stateChangingOps(op);
    for (let draws = 0; draws < 20; draws++) {
      const write = generator.pick(writes);
      const door = this.setupDoors.find(({ ops }) => ops.includes(write)) as Door;
      const call = generator.call(door, write, undefined, bucket);
      const transition = this.canExpress(door, call) ? predict(this.session.state, call)?.outcome : undefined;
      if (transition === undefined || transition.error !== undefined || transition.found === false) continue;
      await this.session.run({ door, call });
      return;
    }
  }

  private async searchCall(
    door: Door,
    description: string,
    draw: () => ModelCall,
    isSuitable: (call: ModelCall) => boolean,
  ): Promise<ModelCall> {
    for (let stateChanges = 0; stateChanges < maxStateChanges; stateChanges++) {
      const call = this.tryToDraw(door, draw, isSuitable);
      if (call !== undefined) return call;
      await this.changeState(draw());
    }
    throw new Error(`${door.name}: the generator finds no call for ${description}`);
  }

  private acceptedCall(door: Door, op: ModelOp, option?: OptionName): Promise<ModelCall> {
    const draw = (): ModelCall => this.generator.call(door, op, option);
    const isSuitable = (call: ModelCall): boolean =>
      this.predictedCodeOf(call) === undefined && hasOption(call, op, option);
    return this.searchCall(door, `${op} that is accepted with ${option}`, draw, isSuitable);
  }

  /** A call with the option that the client cannot complete without a node. */
  remoteCall(door: Door, op: ModelOp, option: OptionName): Promise<ModelCall> {
    const isSuitable = (call: ModelCall): boolean => {
      const { error, count, items, found } = predict(this.session.state, call)?.outcome ?? {};
      return error === undefined && count !== 0 && (items as unknown[])?.length !== 0 && found !== false;
    };
    return this.searchCall(door, `${op} that needs a node`, () => this.generator.call(door, op, option), isSuitable);
  }

  private hasVisibleEffect(door: Door, call: ModelCall, op: ModelOp, option: OptionName): boolean {
    const { state } = this.session;
    const reads = readsAfter(state, call);
    const omittedFields = door.omittedFields?.(call.op) ?? [];
    const callWithoutOption = withChangedPart(call, op, (focus) => withoutOption(focus, option));
    const resultWithoutOption = observableResultOf(state, callWithoutOption, reads, omittedFields);
    return (
      resultWithoutOption !== undefined && resultWithoutOption !== observableResultOf(state, call, reads, omittedFields)
    );
  }

  private async checkEffect(door: Door, op: ModelOp, option: OptionName, word?: unknown): Promise<void> {
    const draw = (): ModelCall => {
      const call = this.generator.call(door, op, option);
      return word === undefined ? call : withChangedPart(call, op, (focus) => withValue(focus, option, word));
    };
    const mayBeRefused = showsOnlyAsRefusal(op, option) || (option === 'consistency' && omitsLevel(door, op));
    const isSuitable = (call: ModelCall): boolean =>
      (mayBeRefused || this.predictedCodeOf(call) !== 'BAD_REQUEST') && this.hasVisibleEffect(door, call, op, option);
    await this.session.run({
      door,
      call: await this.searchCall(door, `the effect of ${option} on ${op}`, draw, isSuitable),
    });
  }

  /** Sends a call with a request id through any API, changes its bucket, and sends it again. */
  private async checkRetry(door: Door, op: ModelOp): Promise<void> {
    const { session, generator } = this;
    for (let attempts = 0; attempts < maxStateChanges; attempts++) {
      const draw = (): ModelCall => generator.call(door, op, 'requestId');
      const isSuitable = (call: ModelCall): boolean =>
        !['BAD_REQUEST', 'CLOSED'].includes(String(this.predictedCodeOf(call)));
      const call = await this.searchCall(door, `${op} with a request id`, draw, isSuitable);
      await session.run({
        door: generator.pick(this.doors.filter((otherDoor) => this.canExpress(otherDoor, call))),
        call,
      });
      await this.changeState(call);
      if (this.predictedCodeOf(call) === 'unmodelled') continue;
      const isEffectVisible = this.hasVisibleEffect(door, call, op, 'requestId');
      await session.run({ door, call });
      if (isEffectVisible) return;
    }
    throw new Error(`${door.name}: no repetition of ${op} depends on its request id`);
  }

  private async checkNextPage(door: Door): Promise<void> {
    const { session } = this;
    const nextOf = (call: ModelCall): unknown => predict(session.state, call)?.outcome.next;
    const draw = (): ModelCall => this.generator.call(door, 'find', 'limit');
    const call = await this.searchCall(
      door,
      'a find with several pages',
      draw,
      (candidate) => nextOf(candidate) !== undefined,
    );
    await session.run({ door, call });
    await session.run({ door, call: withValue(call, 'afterToken', nextOf(call)) });
  }

  private async runWithMistake(door: Door, op: ModelOp, mistake: CallMistake): Promise<CallOutcome | undefined> {
    const { option, type } = mistake;
    const validCall = await this.acceptedCall(
      door,
      op,
      type === 'foreign' || isNeverAccepted(op, option) ? undefined : option,
    );
    const call = withChangedPart(validCall, op, (focus) => {
      if (option === undefined) return { ...focus, options: op === 'find.where' ? {} : focus.options, mistake };
      // A foreign flag that is false asks for nothing. A field is left without a condition only if the wrong one is alone.
      const value = optionTypes[option] === 'flag' || this.generator.valueOf(focus, option);
      const { options } = option in focus.options ? focus : withValue(focus, option, value);
      // In a transaction, `revision` beside `ifRevision` only gets a warning, since no condition is lost.
      const isAlone =
        op === 'find.where' ||
        (type === 'foreign' && option === 'revision' && op.startsWith('txn.') && 'ifRevision' in options);
      return { ...focus, options: isAlone ? { [option]: options[option] } : options, mistake };
    });
    return door.canExpress?.(call) === false ? undefined : this.session.run({ door, call });
  }

  /**
   * The options of other operations that the product lists for this one. Fails on a name that the adapter's tables
   * lack.
   */
  private async listedForeignOptions(door: Door, op: ModelOp): Promise<readonly OptionName[]> {
    const refusal = await this.runWithMistake(door, op, { type: 'unknown' });
    const hasNames = supportedOptionsOf(door, op).some((option) => !isPositional(door.names(op)[option] ?? ''));
    const isListed = refusal !== undefined && door.hasNumericFields !== true && hasNames;
    const listedNames = (await door.acceptedNames?.(op)) ?? (isListed ? namesListedIn(refusal) : []);
    const placeholderCall = callOf(op, '');
    if (listedNames === undefined)
      this.session.fail(door, placeholderCall, `the refusal does not list the options of ${op}`);
    const names = Object.entries(door.names(op)) as [OptionName, string][];
    const knownNames = [
      ...(door.adapterNames?.(op) ?? []),
      ...supportedOptionsOf(door, op).map((option) => door.names(op)[option]),
    ];
    return (listedNames ?? [])
      .map((name) => name.replace(/-?B64$/, ''))
      .filter((name) => !knownNames.includes(name))
      .flatMap((name) => {
        const options = names.filter(([, spelling]) => spelling === name).map(([option]) => option);
        if (options.length === 0)
          this.session.fail(door, placeholderCall, `${op} has the option ${name}, which the test does not know`);
        return options.slice(-1);
      });
  }

  private foreignOptionsFor(door: Door, op: ModelOp, candidates: readonly OptionName[]): OptionName[] {
    const names = door.names(op);
    const supportedNames = [...supportedOptionsOf(door, op), ...(door.ignoredOptions?.(op) ?? [])].map(
      (option) => names[option],
    );
    const usedNames = [...supportedNames, ...(door.adapterNames?.(op) ?? [])];
    return [...new Set(candidates)].filter((option) => {
      const name = names[option];
      return name !== undefined && !isPositional(name) && !usedNames.includes(name);
    });
  }

  private mistakesIn(door: Door, op: ModelOp, option: OptionName): CallMistake[] {
    const values = mistypedValues[optionTypes[option]].filter((value) => door.canMistype(op, option, value));
    const mistypedMistakes = values.map((value): CallMistake => ({ type: 'mistyped', option, value }));
    return isPositional(door.names(op)[option] ?? '')
      ? mistypedMistakes
      : [{ type: 'misspelt', option }, ...mistypedMistakes];
  }

  /** The calls that show an option's effect. */
  private effectCases(door: Door, op: ModelOp, option: OptionName): DoorCase[] {
    if (option === 'requestId') return [() => this.checkRetry(door, op)];
    if (option === 'afterToken') return [() => this.checkNextPage(door)];
    if (isInvisible(door, op, option)) return [];
    return (enumValuesOf(op, option) ?? [undefined]).map((word) => () => this.checkEffect(door, op, option, word));
  }

  private async runAccepted(door: Door, op: ModelOp, option: OptionName): Promise<void> {
    await this.session.run({ door, call: await this.acceptedCall(door, op, option) });
  }

  /** Any call that the model has a prediction for. */
  private async runAny(door: Door, op: ModelOp): Promise<void> {
    const call = await this.searchCall(
      door,
      op,
      () => this.generator.call(door, op),
      () => true,
    );
    await this.session.run({ door, call });
  }

  private async runInMissingBucket(door: Door): Promise<void> {
    const call = await this.acceptedCall(
      door,
      this.generator.pick(door.ops.filter((op) => keyOps.includes(op) || op === 'txn')),
    );
    const parts = call.parts?.map((part) => ({ ...part, bucket: missingBucket }));
    await this.session.run({ door, call: { ...call, bucket: missingBucket, ...(parts && { parts }) } });
  }

  private twoConditionCases(door: Door, op: ModelOp): DoorCase[] {
    const pair = this.generator
      .shuffled(supportedOptionsOf(door, op).filter((option) => /^(if|has)/.test(option)))
      .slice(0, 2);
    const addBoth = (focus: ModelCall): ModelCall =>
      pair.reduce(
        (call, option) => withValue(call, option, option === 'ifAbsent' || this.generator.valueOf(call, option)),
        focus,
      );
    const run = async (): Promise<void> => {
      const call = withChangedPart(await this.acceptedCall(door, op), op, addBoth);
      if (this.canExpress(door, call) && this.predictedCodeOf(call) !== 'unmodelled')
        await this.session.run({ door, call });
    };
    return pair.length === 2 ? [run] : [];
  }

  /** The cases of an API: every option's effect, every mistake in a `find` condition, and `percent` of the rest. */
  async casesFor(door: Door, percent: number): Promise<DoorCase[]> {
    const cases: DoorCase[] = [() => this.runInMissingBucket(door)];
    for (const op of door.ops) {
      const supportedOptions = supportedOptionsOf(door, op);
      const foreignCandidates = [
        ...(await this.listedForeignOptions(door, op)),
        ...(optionsOf(op).length > 0 ? foreignOptions : []),
      ];
      const mistakes = [
        ...supportedOptions.flatMap((option) => this.mistakesIn(door, op, option)),
        ...this.foreignOptionsFor(door, op, foreignCandidates).map(
          (option): CallMistake => ({ type: 'foreign', option }),
        ),
      ];
      const optionalCases: DoorCase[] = [
        ...mistakes.map((mistake) => () => this.runWithMistake(door, op, mistake)),
        ...supportedOptions
          .filter((option) => !isNeverAccepted(op, option))
          .map((option) => () => this.runAccepted(door, op, option)),
        ...this.twoConditionCases(door, op),
        ...supportedOptions.map(() => () => this.runAny(door, op)),
      ];
      const requiredCases = supportedOptions.flatMap((option) => this.effectCases(door, op, option));
      const runsAllCases = op === 'find.where' && door.acceptedNames === undefined;
      cases.push(
        ...(requiredCases.length > 0 ? requiredCases : [() => this.runAny(door, op)]),
        ...optionalCases.filter(() => runsAllCases || this.generator.chance(percent)),
      );
    }
    return cases;
  }
}

const withValue = (call: ModelCall, option: OptionName, value: unknown): ModelCall => ({
  ...call,
  options: { ...call.options, [option]: value },
});

const hasOption = (call: ModelCall, op: ModelOp, option: OptionName | undefined): boolean =>
  option === undefined || withParts(call).some((part) => part.op === op && option in part.options);

const omitsLevel = (door: Door, op: ModelOp): boolean => door.omittedFields?.(op).includes('consistency') === true;
