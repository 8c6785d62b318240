/**
 * Errors of the store as JetStream's clients know them: by the number `err_code`, and by the description, which people read. Several
 * clients show nothing else. Numbers that come with a fixed sentence in nats-server keep it, since some clients compare it.
 */
import type { ErrorCode, RingraftError } from '../../base/index.js';

/** `code`: in the manner of HTTP's. 503 is never given: clients take it for a server without JetStream, and drop the description. */
export type JetStreamError = {
  readonly code: number;
  readonly err_code: number;
  readonly description: string;
  /** `no`, or `unknown` where the operation may have taken effect. */
  readonly happened?: string;
};

/** Of what may be otherwise a moment later: JetStream's number for a system that is not available. */
const passing = [500, 10008] as const;
const numbers: Partial<Readonly<Record<ErrorCode, readonly [code: number, errCode: number]>>> = {
  BAD_REQUEST: [400, 10003],
  TOO_LARGE: [400, 10054],
  DENIED: [400, 10003],
};

/** A condition that does not hold and a bucket that is not there have the sentences by which clients know them. */
export function jetStreamErrorOf({ code, message, happened, fields }: RingraftError): JetStreamError {
  if (code === 'CONFLICT') {
    return { code: 400, err_code: 10071, description: `wrong last sequence: ${fields.revision ?? 0}`, happened };
  }
  if (code === 'NOT_FOUND') return { code: 404, err_code: 10059, description: 'stream not found', happened };
  const [status, errCode] = numbers[code] ?? passing;
  const doubt = happened === 'unknown' ? ' (it may have happened)' : '';
  return { code: status, err_code: errCode, description: `${code}: ${message}${doubt}`, happened };
}
