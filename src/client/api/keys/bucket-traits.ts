/** Learns the traits of a bucket from the response headers of an `exists` in the key form. */
import { emptyBytes } from '../../../base/index.js';
import type { BusHeaders } from '../../../protocol/transport/index.js';
import type { ApiBucketTarget } from '../bucket-target.js';
import { checkedResponse } from '../dual-form-call.js';
import type { ApiCall } from '../exchange/api-call.js';
import { subjectTokensOf } from '../ranges/scan-call.js';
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
