/** Tests that must fail, and for one reason only, so that a broken set-up cannot pass for that failure. */
import { stripVTControlCharacters } from 'node:util';
import type { ExecutionContext } from 'ava';

export type TestBody = (t: ExecutionContext) => Promise<void> | void;

type AvaError = Error & { readonly formattedDetails?: readonly { readonly formatted: string }[] };

/** The message of what was thrown, or else the assertion's message and values, on one line. */
function describeFailure({ message, cause, formattedDetails = [] }: AvaError): string {
  const parts =
    cause instanceof Error ? [cause.message] : [message, ...formattedDetails.map(({ formatted }) => formatted)];
  return stripVTControlCharacters(parts.join(' ')).replace(/\s+/g, ' ').trim();
}

/** Runs the body without failing the test, and returns its failure, if any. */
export async function failureOf(t: ExecutionContext, body: TestBody): Promise<string | undefined> {
  const attempt = await t.try(body);
  attempt.discard();
  const [error] = attempt.errors;
  return error && describeFailure(error);
}

/**
 * The body of a `test.failing`. ava accepts any failure there, so this passes if the body fails for another reason, and
 * ava then fails the run.
 */
export const failsWith =
  (reason: RegExp, body: TestBody): TestBody =>
  async (t) => {
    const failure = await failureOf(t, body);
    if (failure !== undefined && reason.test(failure)) {
      t.log(failure);
      t.fail(failure);
    }
    if (failure !== undefined) t.log(`The test must fail with ${reason}, but failed with: ${failure}`);
    t.pass();
  };
