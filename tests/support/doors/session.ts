/** One run: sends each call through an API, steps the model, and compares the outcome and then the state. */
import { setTimeout as sleep } from 'node:timers/promises';
import { inspect } from 'node:util';
import { until } from '../until.js';
import { Bindings } from './bindings.js';
import { type Door, isPositional, unknownOption } from './door.js';
import { readsAfter, step, type Transition } from './model.js';
import { isLeaderless, State, unmodelled } from './state.js';
import { adminOps, type Call, callOf, instantMs, type Outcome, readOps, withParts } from './vocabulary.js';

export type Step = { readonly door: Door; readonly call: Call };

export type SessionParts = {
  readonly seed: number;
  /** The API through which the state is read after a call. */
  readonly witnessOf: (read: Call) => Door;
  /** Resolves once nodes and clients know of a change of buckets or indexes. */
  readonly settle: () => Promise<void>;
};

const shownSteps = 25;
/**
 * A client resends a call after 400 ms of silence at the earliest. After that, `happened: unknown` is correct for a
 * refusal.
 */
const resendMs = 350;

const withAnyHappened = (outcome: Outcome): Outcome => {
  const { error, items } = outcome;
  if (Array.isArray(items)) return { ...outcome, items: items.map(withAnyHappened) };
  const { happened: _happened, ...rest } = error ?? {};
  return error === undefined ? outcome : { error: rest };
};

const shown = (value: unknown): string =>
  inspect(value, { depth: 6, breakLength: Number.POSITIVE_INFINITY, compact: true, maxStringLength: 200 });

export function described({ op, bucket, key, value, options, keys, parts, isElse, mistake }: Call): string {
  const words = [isElse ? 'else' : '', op, bucket, key && shown(keys ?? key), value && shown(value), shown(options)];
  const more = [mistake && shown(mistake), parts && `[${parts.map(described).join('; ')}]`];
  return [...words, ...more].filter(Boolean).join(' ');
}

/** The model's prediction, or undefined if it makes none. */
export function predicted(state: State, call: Call): Transition | undefined {
  try {
    return step(state, call);
  } catch (error) {
    if (error === unmodelled) return undefined;
    throw error;
  }
}

/** The refusal of an unknown, misspelt or foreign option names it. */
function isNamed({ door, call }: Step, { error }: Outcome): boolean {
  const part = withParts(call).find(({ mistake }) => mistake !== undefined);
  if (part?.mistake === undefined || door.isNameless === true) return true;
  const { type, option } = part.mistake;
  const name = option === undefined ? unknownOption : (door.names(part.op)[option] ?? option);
  if (type === 'mistyped' || type === 'foreign' || isPositional(name)) return true;
  // A misspelt name begins with the right one, which an API may report as missing instead.
  return [error?.message, error?.option ?? error?.field ?? name].every((said) => String(said).includes(name));
}

export class Session {
  state = new State();
  readonly stepsByDoor = new Map<string, number>();
  private readonly bindings = new Bindings();
  private readonly log: { readonly bucket: string; readonly line: () => string }[] = [];

  constructor(private readonly parts: SessionParts) {}

  tokens(prefix: string): readonly string[] {
    return this.bindings.tokens(prefix);
  }

  /** Sends a call whose outcome the model does not follow. */
  send({ door, call }: Step): Promise<Outcome> {
    return door.send(this.bindings.concrete(call));
  }

  /**
   * `mayBeRefused` is the code with which the API may refuse the call in spite of the model, provided that nothing
   * changes.
   */
  async run({ door, call }: Step, mayBeRefused?: string): Promise<Outcome> {
    const sent = this.bindings.concrete(call);
    const beganMs = performance.now();
    const actual = await door.send(sent);
    const mayBeResent = performance.now() - beganMs > resendMs;
    const number = this.log.length + 1;
    this.log.push({
      bucket: call.bucket,
      line: () => `${number}. ${door.name}: ${described(sent)} -> ${shown(actual)}`,
    });
    this.stepsByDoor.set(door.name, (this.stepsByDoor.get(door.name) ?? 0) + 1);
    const before = this.state;
    const refusal = { state: before, outcome: { error: { code: mayBeRefused, happened: 'no' } } };
    const isRefused = mayBeRefused !== undefined && actual.error?.code === mayBeRefused;
    const { state, outcome } = isRefused ? refusal : step(before, call);
    const bucket = before.buckets.get(call.bucket);
    const writesKeys = call.key !== '' && !readOps.includes(call.op) && !adminOps.includes(call.op);
    if (mayBeResent && writesKeys && bucket !== undefined && isLeaderless(bucket)) {
      await this.clear(call);
      return actual;
    }
    this.state = state;
    const expected = mayBeResent ? withAnyHappened(outcome) : outcome;
    const path = this.bindings.difference(expected, actual, door.omits?.(call.op) ?? []);
    if (path !== undefined) this.fail(door, call, `outcome${path} differs; the model has ${shown(outcome)}`);
    if (!isNamed({ door, call }, actual)) this.fail(door, call, 'the refusal does not name the option');
    if (call.options.ttlMs === instantMs) await sleep(5 * instantMs);
    if (adminOps.includes(call.op) && state !== before) await this.parts.settle();
    await this.check(readsAfter(before, call), door, call);
    return actual;
  }

  /** A leaderless write that was resent may count twice, so its keys are reset. */
  private async clear({ bucket, key, keys = [key] }: Call): Promise<void> {
    for (const call of keys.map((each) => callOf('del', bucket, each))) {
      const door = this.parts.witnessOf(call);
      await until(`${call.key} is deleted`, async () => (await door.send(call)).found === false);
      this.state = step(this.state, call).state;
    }
  }

  /** Compares reads of the cluster with the model. A difference is attributed to `door` and `call`. */
  async check(reads: readonly Call[], door: Door, call: Call): Promise<void> {
    const outcomes = await Promise.all(reads.map((read) => this.parts.witnessOf(read).send(read)));
    for (const [at, read] of reads.entries()) {
      const expected = predicted(this.state, read)?.outcome;
      if (expected === undefined || this.bindings.difference(expected, outcomes[at], ['more']) === undefined) continue;
      const both = `gives ${shown(outcomes[at])}; the model has ${shown(expected)}`;
      this.fail(door, call, `afterwards ${described(read)} ${both}`);
    }
  }

  fail(door: Door, { bucket }: Call, what: string): never {
    const lines = this.log.filter((entry) => entry.bucket === bucket).slice(-shownSteps);
    const head = `TEST_SEED=${this.parts.seed}, step ${this.log.length}, ${door.name}: ${what}`;
    throw Object.assign(new Error(head), { lastStepsInBucket: lines.map(({ line }) => line()) });
  }
}
