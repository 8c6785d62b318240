/** Tells a mutant that no longer fits the product from one that a check has found. */

const programmingErrors = ['TypeError', 'ReferenceError'];

/**
 * Throws if a run with the mutant ended in a programming error, which shows nothing about the checks. `failure` is
 * what the run threw, or its reported failure, whose `check` is the name of the error.
 */
export function assertNotStale(mutant: string, seed: number, failure: unknown): void {
  if (typeof failure !== 'object' || failure === null) return;
  const { check, name, message } = failure as { check?: string; name?: string; message?: string };
  const errorName = check ?? name ?? '';
  if (!programmingErrors.includes(errorName)) return;
  throw new Error(`the mutant "${mutant}" may be stale: seed ${seed} ended in ${errorName}: ${message}`, {
    cause: failure,
  });
}
