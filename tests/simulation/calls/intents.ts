/** Draws writes, each with its effect in the model. */
import type { Context, Limits } from './context.js';
import type { KeyState } from './key-model.js';
import type { Intent, Target } from './ledger.js';

export const isCounter = ({ key }: Target): boolean => key.endsWith('count');

/** The values of the bucket `unique` are JSON documents. */
export const isAppendable = (target: Target): boolean => !isCounter(target) && target.bucket !== 'unique';

export function putIntent({ ledger, world }: Context, target: Target, padding = 0): Intent & { value: string } {
  const number = ledger.nextNumber();
  const marker = isCounter(target) ? undefined : `<${number}>`;
  let value = marker === undefined ? String(number * 1_000_000) : marker + 'x'.repeat(padding);
  if (marker !== undefined && target.bucket === 'unique')
    value = JSON.stringify({
      id: value,
      email: world.pick([null, target.key, `u${number}`, 'contested']) ?? undefined,
    });
  return { text: `put ${value}`, value, marker, effect: () => ({ value }) };
}

/** A call of which nothing is left to chance. `ringraft/kv` ignores what it has no option for. */
export type ScriptedCall = {
  readonly target: Target;
  readonly limits: Limits;
  /** Absent for a get. */
  readonly put?: ReturnType<typeof putIntent>;
  readonly hasRequestId?: boolean;
  /** For a call that is repeated. */
  readonly requestId?: string;
  /** Makes the put a transaction that also writes these keys. */
  readonly otherKeys?: readonly string[] | undefined;
};

export function appendIntent({ ledger }: Context): Intent & { marker: string } {
  const marker = `<${ledger.nextNumber()}>`;
  return { text: `append ${marker}`, marker, effect: ({ value = '' }) => ({ value: value + marker }) };
}

export function incrIntent({ ledger }: Context): Intent & { by: number } {
  const by = ledger.nextNumber();
  return { text: `incr ${by}`, by, effect: ({ value = '0' }) => ({ value: String(Number(value) + by) }) };
}

export const exists = ({ value }: KeyState): boolean => value !== undefined;

export const deleteIntent: Intent = {
  text: 'delete',
  effect: (before) => (exists(before) ? { value: undefined } : undefined),
};

export const touchIntent: Intent = { text: 'touch', effect: (before) => (exists(before) ? before : undefined) };

export type Condition = {
  readonly options: { readonly ifAbsent?: true; readonly ifRevision?: number; readonly ifValue?: string };
  readonly holds: (state: KeyState) => boolean;
};

/** A condition that holds now. The calls in flight may change that. */
export function drawCondition({ client, ledger, world }: Context, { bucket, key }: Target): Condition {
  const { value, revision } = ledger.truthOf(bucket).newest(key);
  if (value === undefined) return { options: { ifAbsent: true }, holds: (state) => !exists(state) };
  // A request with its key in the subject cannot carry `ifValue`.
  if (client !== 'limited' && client !== 'kv' && world.chance(0.5))
    return { options: { ifValue: value }, holds: (state) => state.value === value };
  return { options: { ifRevision: revision }, holds: (state) => state.revision === revision };
}

export const conditional = ({ text, marker, effect }: Intent, { options, holds }: Condition): Intent => ({
  text: `${text} ${JSON.stringify(options)}`,
  marker,
  effect: (before) => (holds(before) ? effect?.(before) : undefined),
});

export const shows = (entry: Partial<KeyState> | undefined, state: KeyState): boolean =>
  entry?.value === state.value && (!exists(state) || entry?.revision === state.revision);
