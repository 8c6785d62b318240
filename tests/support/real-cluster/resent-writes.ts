/** A client resends a write after 400 ms of silence. A refusal then rightly says `happened: unknown`, since it answers only one attempt. */

const resendMs = 350;
const maxAttempts = 10;

/** Returns the failure of a write that must be refused. A write that was slow enough to be resent is repeated. */
export async function refusalWithoutResend<T extends { readonly happened: string }>(
  write: () => Promise<T | undefined>,
): Promise<T | undefined> {
  for (let attempts = 1; ; attempts++) {
    const startedAtMs = performance.now();
    const failure = await write();
    const wasResent = failure?.happened === 'unknown' && performance.now() - startedAtMs > resendMs;
    if (!wasResent || attempts === maxAttempts) return failure;
  }
}
