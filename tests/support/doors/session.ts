/** One run: sends each call through an API, steps the model, and compares the outcome and then the state. */
import { setTimeout as sleep } from 'node:timers/promises';
import { inspect } from 'node:util';
import { until } from '../until.js';
import { Bindings } from './bindings.js';
import { type Door, isPositional, unknownOption } from './door.js';
import { type ModelTransition, readsAfter, step } from './model.js';
import { isLeaderless, ModelState, unmodelled } from './state.js';
import { adminOps, type CallOutcome, callOf, instantTtlMs, type ModelCall, readOps, withParts } from './vocabulary.js';

export type DoorStep = { readonly door: Door; readonly call: ModelCall };

export type SessionDeps = {
  readonly seed: number;
  /** The API through which the state is read after a call. */
  readonly readDoorOf: (read: ModelCall) => Door;
  /** Resolves once nodes and clients know of a change of buckets or indexes. */
  readonly settle: () => Promise<void>;
};

const maxReportedSteps = 25;
/**
 * A client resends a call after 400 ms of silence at the earliest. After that, `happened: unknown` is correct for a
 * refusal.
 */
const resendMs = 350;

const withAnyHappened = (outcome: CallOutcome): CallOutcome => {
  const { error, items } = outcome;
  if (Array.isArray(items)) return { ...outcome, items: items.map(withAnyHappened) };
  const { happened: _happened, ...errorFields } = error ?? {};
  return error === undefined ? outcome : { error: errorFields };
};

const formatValue = (value: unknown): string =>
  inspect(value, { depth: 6, breakLength: Number.POSITIVE_INFINITY, compact: true, maxStringLength: 200 });

export function describeCall({ op, bucket, key, value, options, keys, parts, isElse, mistake }: ModelCall): string {
  const mainTexts = [
    isElse ? 'else' : '',
    op,
    bucket,
    key && formatValue(keys ?? key),
    value && formatValue(value),
    formatValue(options),
  ];
  const extraTexts = [mistake && formatValue(mistake), parts && `[${parts.map(describeCall).join('; ')}]`];
  return [...mainTexts, ...extraTexts].filter(Boolean).join(' ');
}

/** The model's prediction, or undefined if it makes none. */
export function predict(state: ModelState, call: ModelCall): ModelTransition | undefined {
  try {
    return step(state, call);
  } catch (error) {
    if (error === unmodelled) return undefined;
    throw error;
  }
}

/** The refusal of an unknown, misspelt or foreign option names it. */
function refusalNamesOption({ door, call }: DoorStep, { error }: CallOutcome): boolean {
  const part = withParts(call).find(({ mistake }) => mistake !== undefined);
  if (part?.mistake === undefined || door.hasNumericFields === true) return true;
  const { type, option } = part.mistake;
  const name = option === undefined ? unknownOption : (door.names(part.op)[option] ?? option);
  if (type === 'mistyped' || type === 'foreign' || isPositional(name)) return true;
  // A misspelt name begins with the right one, which an API may report as missing instead.
  return [error?.message, error?.option ?? error?.field ?? name].every((reportedText) =>
    String(reportedText).includes(name),
  );
}

export class ModelSession {
  state = new ModelState();
  readonly stepsByDoor = new Map<string, number>();
  private readonly bindings = new Bindings();
  private readonly log: { readonly bucket: string; readonly line: () => string }[] = [];

  constructor(private readonly deps: SessionDeps) {}

  tokens(prefix: string): readonly string[] {
    return this.bindings.tokens(prefix);
  }

  /** Sends a call whose outcome the model does not follow. */
  send({ door, call }: DoorStep): Promise<CallOutcome> {
    return door.send(this.bindings.withBoundValues(call));
  }

  /**
   * `allowedRefusalCode` is the code with which the API may refuse the call in spite of the model, provided that nothing
   * changes.
   */
  async run({ door, call }: DoorStep, allowedRefusalCode?: string): Promise<CallOutcome> {
    const sentCall = this.bindings.withBoundValues(call);
    const startedAtMs = performance.now();
    const actual = await door.send(sentCall);
    const mayBeResent = performance.now() - startedAtMs > resendMs;
    const stepNumber = this.log.length + 1;
    this.log.push({
      bucket: call.bucket,
      line: () => `${stepNumber}. ${door.name}: ${describeCall(sentCall)} -> ${formatValue(actual)}`,
    });
    this.stepsByDoor.set(door.name, (this.stepsByDoor.get(door.name) ?? 0) + 1);
    const stateBefore = this.state;
    const refusal = { state: stateBefore, outcome: { error: { code: allowedRefusalCode, happened: 'no' } } };
    const isRefused = allowedRefusalCode !== undefined && actual.error?.code === allowedRefusalCode;
    const { state, outcome } = isRefused ? refusal : step(stateBefore, call);
    const bucket = stateBefore.buckets.get(call.bucket);
    const writesKeys = call.key !== '' && !readOps.includes(call.op) && !adminOps.includes(call.op);
    if (mayBeResent && writesKeys && bucket !== undefined && isLeaderless(bucket)) {
      await this.resetKeys(call);
      return actual;
    }
    this.state = state;
    const expected = mayBeResent ? withAnyHappened(outcome) : outcome;
    const path = this.bindings.firstDifference(expected, actual, door.omittedFields?.(call.op) ?? []);
    if (path !== undefined) this.fail(door, call, `outcome${path} differs; the model has ${formatValue(outcome)}`);
    if (!refusalNamesOption({ door, call }, actual)) this.fail(door, call, 'the refusal does not name the option');
    if (call.options.ttlMs === instantTtlMs) await sleep(5 * instantTtlMs);
    if (adminOps.includes(call.op) && state !== stateBefore) await this.deps.settle();
    await this.check(readsAfter(stateBefore, call), door, call);
    return actual;
  }

  /** A leaderless write that was resent may count twice, so its keys are reset. */
  private async resetKeys({ bucket, key, keys = [key] }: ModelCall): Promise<void> {
    for (const call of keys.map((itemKey) => callOf('del', bucket, itemKey))) {
      const door = this.deps.readDoorOf(call);
      await until(`${call.key} is deleted`, async () => (await door.send(call)).found === false);
      this.state = step(this.state, call).state;
    }
  }

  /** Compares reads of the cluster with the model. A difference is attributed to `door` and `call`. */
  async check(reads: readonly ModelCall[], door: Door, call: ModelCall): Promise<void> {
    const outcomes = await Promise.all(reads.map((read) => this.deps.readDoorOf(read).send(read)));
    for (const [at, read] of reads.entries()) {
      const expected = predict(this.state, read)?.outcome;
      if (expected === undefined || this.bindings.firstDifference(expected, outcomes[at], ['more']) === undefined)
        continue;
      const comparisonText = `gives ${formatValue(outcomes[at])}; the model has ${formatValue(expected)}`;
      this.fail(door, call, `afterwards ${describeCall(read)} ${comparisonText}`);
    }
  }

  fail(door: Door, { bucket }: ModelCall, problem: string): never {
    const lines = this.log.filter((entry) => entry.bucket === bucket).slice(-maxReportedSteps);
    const heading = `TEST_SEED=${this.deps.seed}, step ${this.log.length}, ${door.name}: ${problem}`;
    throw Object.assign(new Error(heading), { lastStepsInBucket: lines.map(({ line }) => line()) });
  }
}
