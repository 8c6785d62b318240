/** Learns what a mixed batch must know about a bucket from the response headers of an `exists` in the key form. */
import { emptyBytes, isRingraftError } from '../../../base/index.js';
import type { BusHeaders } from '../../../protocol/transport/index.js';
import { keepsOrderHeader } from '../../../protocol/wire/index.js';
import { checkedResponse } from '../dual-form-call.js';
import type { ApiCall } from '../exchange/api-call.js';
import { subjectTokensOf } from '../ranges/scan-call.js';
import type { AutoBatcherDeps } from './auto-batcher.js';
import type { ApiBucketTarget } from './key-call.js';
import { validateKeyForSubject } from './key-request.js';
import { keyBatchRefusalCooldownMs } from './same-key-batch.js';

export function bucketTraitsCall({ prefix, bucket }: ApiBucketTarget, key: Buffer): ApiCall<BusHeaders> {
  const stem = `${prefix}.exists.${bucket}`;
  // Any key serves that the login may read.
  const subject =
    validateKeyForSubject(key, stem) === undefined ? `${stem}.${key}` : `${stem}.${subjectTokensOf(key)}_`;
  return {
    isWrite: false,
    isRepeatable: true,
    timeoutFactor: 1,
    buildMessage: () => ({ subject, payload: emptyBytes, headers: {} }),
    parseResponse(message) {
      checkedResponse('KvAnswer', message, subject, bucket);
      return message.headers ?? {};
    },
    tryOtherForm: () => false,
  };
}

/** A feature level never falls, so only a negative answer expires. */
export async function keepsCallOrder(
  { clock, exchange }: AutoBatcherDeps,
  target: ApiBucketTarget,
  key: Buffer,
  timeoutMs: number,
): Promise<boolean> {
  if (target.keepsCallOrder || target.sessions.isConfirmed) return true;
  try {
    target.keepsCallOrder = keepsOrderHeader in (await exchange.request(bucketTraitsCall(target, key), timeoutMs));
  } catch (error) {
    if (!isRingraftError(error, 'DENIED')) throw error;
  }
  if (!target.keepsCallOrder) target.noMixedBatchesUntilMs = clock.nowMs() + keyBatchRefusalCooldownMs;
  return target.keepsCallOrder;
}
