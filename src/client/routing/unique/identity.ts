/** Derived request identities, for a request that continues after a refusal. */
import { createHash } from 'node:crypto';
import type { RequestIdentity } from '../transactions/steps.js';

/**
 * The identity to continue with once a shard has recorded a refusal under this one. It is deterministic, so a repeated
 * request follows the same chain.
 */
export function nextIdentity({ clientId, sequence }: RequestIdentity): RequestIdentity {
  const digest = createHash('sha256').update(clientId).update(` ${sequence}`).digest();
  return { clientId: digest.subarray(0, 8), sequence };
}
