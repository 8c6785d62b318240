/**
 * The specification of one key that one client writes. The versions that the cluster applied, and the results of the
 * calls, must follow from running the calls one by one in the order in which they were made.
 *
 * A write with an unknown outcome is the only freedom: it takes effect never, or at any point before the next write that
 * takes effect or is acknowledged. Reads and refused writes may overtake it.
 */
export type KeyState = { readonly value: string | undefined; readonly revision: number };

/** The value that a write leaves, or undefined if it creates no version. */
type WriteEffect = (before: KeyState) => Pick<KeyState, 'value'> | undefined;

export type ModelStep = {
  /** `refused` is `happened: no`. */
  outcome: 'done' | 'refused' | 'unknown';
  readonly effect?: WriteEffect | undefined;
  /** Whether the call's result or error is right for these states. */
  matches?: ((before: KeyState, after: KeyState) => boolean) | undefined;
};

/** For each possible number of applied versions, the first step whose unknown write may still take effect. */
type Candidates = Map<number, number>;

function addCandidate(candidates: Candidates, appliedCount: number, firstUnknownIndex: number): void {
  candidates.set(appliedCount, Math.min(firstUnknownIndex, candidates.get(appliedCount) ?? firstUnknownIndex));
}

/** The index of the first step that does not fit, `steps.length` if a version is left over, or undefined if all is well. */
export function firstMismatch(steps: readonly ModelStep[], versions: readonly KeyState[]): number | undefined {
  const stateAt = (appliedCount: number): KeyState => versions[appliedCount - 1] ?? { value: undefined, revision: 0 };
  const createsNextVersion = ({ effect }: ModelStep, appliedCount: number): boolean => {
    const written = effect?.(stateAt(appliedCount));
    return written !== undefined && appliedCount < versions.length && written.value === versions[appliedCount]?.value;
  };
  let candidates: Candidates = new Map([[0, 0]]);
  for (const [stepIndex, step] of steps.entries()) {
    const nextCandidates: Candidates = new Map();
    for (const [appliedCount, firstUnknownIndex] of candidates) {
      const isWrite = step.outcome === 'done' && step.effect !== undefined;
      const createsVersion = isWrite && step.effect?.(stateAt(appliedCount)) !== undefined;
      if (createsVersion && !createsNextVersion(step, appliedCount)) continue;
      const appliedAfter = createsVersion ? appliedCount + 1 : appliedCount;
      if (step.matches?.(stateAt(appliedCount), stateAt(appliedAfter)) !== false)
        addCandidate(nextCandidates, appliedAfter, isWrite ? stepIndex + 1 : firstUnknownIndex);
    }
    if (nextCandidates.size === 0) return stepIndex;
    for (let appliedCount = Math.min(...nextCandidates.keys()); appliedCount < versions.length; appliedCount++) {
      for (
        let unknownIndex = nextCandidates.get(appliedCount) ?? stepIndex + 1;
        unknownIndex <= stepIndex;
        unknownIndex++
      ) {
        const lateStep = steps[unknownIndex] as ModelStep;
        if (lateStep.outcome === 'unknown' && createsNextVersion(lateStep, appliedCount))
          addCandidate(nextCandidates, appliedCount + 1, unknownIndex + 1);
      }
    }
    candidates = nextCandidates;
  }
  return candidates.has(versions.length) ? undefined : steps.length;
}
