/**
 * The specification of one key that one client writes. The versions that the cluster applied, and the results of the
 * calls, must follow from running the calls one by one in the order in which they were made.
 *
 * A write with an unknown outcome is the only freedom: it takes effect never, or at any point before the next write that
 * takes effect or is acknowledged. Reads and refused writes may overtake it.
 */
export type KeyState = { readonly value: string | undefined; readonly revision: number };

/** The value that a write leaves, or undefined if it creates no version. */
export type Effect = (before: KeyState) => Pick<KeyState, 'value'> | undefined;

export type Step = {
  /** `refused` is `happened: no`. */
  outcome: 'done' | 'refused' | 'unknown';
  readonly effect?: Effect | undefined;
  /** Whether the call's result or error is right for these states. */
  fits?: ((before: KeyState, after: KeyState) => boolean) | undefined;
};

/** For each possible number of applied versions, the first step whose unknown write may still take effect. */
type Candidates = Map<number, number>;

function add(candidates: Candidates, applied: number, firstOpen: number): void {
  candidates.set(applied, Math.min(firstOpen, candidates.get(applied) ?? firstOpen));
}

/** The index of the first step that does not fit, `steps.length` if a version is left over, or undefined if all is well. */
export function firstMisfit(steps: readonly Step[], versions: readonly KeyState[]): number | undefined {
  const stateAt = (applied: number): KeyState => versions[applied - 1] ?? { value: undefined, revision: 0 };
  const createsNext = ({ effect }: Step, applied: number): boolean => {
    const written = effect?.(stateAt(applied));
    return written !== undefined && applied < versions.length && written.value === versions[applied]?.value;
  };
  let candidates: Candidates = new Map([[0, 0]]);
  for (const [at, step] of steps.entries()) {
    const next: Candidates = new Map();
    for (const [applied, firstOpen] of candidates) {
      const isWrite = step.outcome === 'done' && step.effect !== undefined;
      const creates = isWrite && step.effect?.(stateAt(applied)) !== undefined;
      if (creates && !createsNext(step, applied)) continue;
      const after = creates ? applied + 1 : applied;
      if (step.fits?.(stateAt(applied), stateAt(after)) !== false) add(next, after, isWrite ? at + 1 : firstOpen);
    }
    if (next.size === 0) return at;
    for (let applied = Math.min(...next.keys()); applied < versions.length; applied++) {
      for (let open = next.get(applied) ?? at + 1; open <= at; open++) {
        const late = steps[open] as Step;
        if (late.outcome === 'unknown' && createsNext(late, applied)) add(next, applied + 1, open + 1);
      }
    }
    candidates = next;
  }
  return candidates.has(versions.length) ? undefined : steps.length;
}
