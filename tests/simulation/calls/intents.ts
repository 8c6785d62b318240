/** Draws writes, each with its effect in the model. */
import type { CallsContext, SimCallLimits } from './context.js';
import type { KeyState } from './key-model.js';
import type { CallIntent, CallTarget } from './ledger.js';

export const isCounter = ({ key }: CallTarget): boolean => key.endsWith('count');

/** The values of the bucket `unique` are JSON documents. */
export const isAppendable = (target: CallTarget): boolean => !isCounter(target) && target.bucket !== 'unique';

export function putIntent(
  { ledger, world }: CallsContext,
  target: CallTarget,
  padding = 0,
): CallIntent & { value: string } {
  const serial = ledger.nextSerial();
  const marker = isCounter(target) ? undefined : `<${serial}>`;
  let value = marker === undefined ? String(serial * 1_000_000) : marker + 'x'.repeat(padding);
  if (marker !== undefined && target.bucket === 'unique')
    value = JSON.stringify({
      id: value,
      email: world.pick([null, target.key, `u${serial}`, 'contested']) ?? undefined,
    });
  return { text: `put ${value}`, value, marker, effect: () => ({ value }) };
}

/** A call of which nothing is left to chance. `ringraft/kv` ignores what it has no option for. */
export type ScriptedCall = {
  readonly target: CallTarget;
  readonly limits: SimCallLimits;
  /** Absent for a get. */
  readonly put?: ReturnType<typeof putIntent>;
  readonly hasRequestId?: boolean;
  /** For a call that is repeated. */
  readonly requestId?: string;
  /** Makes the put a transaction that also writes these keys. */
  readonly otherKeys?: readonly string[] | undefined;
};

export function appendIntent({ ledger }: CallsContext): CallIntent & { marker: string } {
  const marker = `<${ledger.nextSerial()}>`;
  return { text: `append ${marker}`, marker, effect: ({ value = '' }) => ({ value: value + marker }) };
}

export function incrIntent({ ledger }: CallsContext): CallIntent & { by: number } {
  const by = ledger.nextSerial();
  return { text: `incr ${by}`, by, effect: ({ value = '0' }) => ({ value: String(Number(value) + by) }) };
}

export const exists = ({ value }: KeyState): boolean => value !== undefined;

export const deleteIntent: CallIntent = {
  text: 'delete',
  effect: (before) => (exists(before) ? { value: undefined } : undefined),
};

export const touchIntent: CallIntent = { text: 'touch', effect: (before) => (exists(before) ? before : undefined) };

export type DrawnCondition = {
  readonly options: { readonly ifAbsent?: true; readonly ifRevision?: number; readonly ifValue?: string };
  readonly isMetBy: (state: KeyState) => boolean;
};

/** A condition that holds now. The calls in flight may change that. */
export function drawCondition(
  { clientKind, ledger, world }: CallsContext,
  { bucket, key }: CallTarget,
): DrawnCondition {
  const { value, revision } = ledger.oracleOf(bucket).newestVersion(key);
  if (value === undefined) return { options: { ifAbsent: true }, isMetBy: (state) => !exists(state) };
  // A request with its key in the subject cannot carry `ifValue`.
  if (clientKind !== 'limited' && clientKind !== 'kv' && world.chance(0.5))
    return { options: { ifValue: value }, isMetBy: (state) => state.value === value };
  return { options: { ifRevision: revision }, isMetBy: (state) => state.revision === revision };
}

export const withCondition = (
  { text, marker, effect }: CallIntent,
  { options, isMetBy }: DrawnCondition,
): CallIntent => ({
  text: `${text} ${JSON.stringify(options)}`,
  marker,
  effect: (before) => (isMetBy(before) ? effect?.(before) : undefined),
});

export const matchesState = (entry: Partial<KeyState> | undefined, state: KeyState): boolean =>
  entry?.value === state.value && (!exists(state) || entry?.revision === state.revision);
