/** Learns what a mixed batch must know about a bucket from the response headers of an `exists` in the key form. */
import { emptyBytes, isRingraftError } from '../../../base/index.js';
import type { BusHeaders } from '../../../protocol/transport/index.js';
import { keepsOrderHeader } from '../../../protocol/wire/index.js';
import type { ApiBucketTarget } from '../bucket-target.js';
import { checkedResponse } from '../dual-form-call.js';
import type { ApiCall } from '../exchange/api-call.js';
import { subjectTokensOf } from '../ranges/scan-call.js';
import type { AutoBatcherDeps } from './auto-batcher.js';
import { validateKeyForSubject } from './key-request.js';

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

export async function keepsCallOrder(
  { clock, exchange }: AutoBatcherDeps,
  target: ApiBucketTarget,
  key: Buffer,
  timeoutMs: number,
): Promise<boolean> {
  if (target.keepsCallOrder) return true;
  let isKept = false;
  try {
    isKept = keepsOrderHeader in (await exchange.request(bucketTraitsCall(target, key), timeoutMs));
  } catch (error) {
    if (!isRingraftError(error, 'DENIED')) throw error;
  }
  target.onCallOrderReported(isKept, clock.nowMs());
  return target.keepsCallOrder;
}
