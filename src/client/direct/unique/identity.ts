/** Names of requests that go on under another name. */
import { createHash } from 'node:crypto';
import type { Identity } from '../transactions/steps.js';

/** Of the same request, once the first name stands for a refusal; whoever asks again finds the same. */
export function nextIdentity({ clientId, sequence }: Identity): Identity {
  const digest = createHash('sha256').update(clientId).update(` ${sequence}`).digest();
  return { clientId: digest.subarray(0, 8), sequence };
}
