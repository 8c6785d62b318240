/** Recognizes the refusals that nodes of releases 0.1 to 0.5 identify only by their text. */
import { isRingraftError, type RingraftError } from '../../../base/index.js';
import { atMostOnceHeader } from '../../wire/nats-api/named-requests.js';
import { errorHeaders } from '../../wire/nats-api/public-api.js';

/** Managers of releases 0.1 and 0.2 reject the field `orderId` without running the command. */
export const isOrderIdRejected = ({ code, message }: RingraftError): boolean =>
  code === 'BAD_REQUEST' && message.endsWith('takes no field "orderId"');

/** Releases 0.1 and 0.2 lack the operation that records a backup, and their errors have no field for that. */
export const isUnknownOperationError = (error: unknown): boolean =>
  isRingraftError(error, 'BAD_REQUEST') && /unknown operation/.test(error.message);

/** Nodes up to release 0.3 say only in the message whether a bucket, a node or a shard is missing. */
export const parseMissingClusterPart = (message: string): string | undefined =>
  /^cluster \S+ has no (\w+) \S+$/.exec(message)?.[1];

/** Nodes up to release 0.4 know neither the field nor the header of a session. */
export const saysSessionIsUnknown = (message: string): boolean =>
  /field (of|with) an unknown number|^unknown header "Kv-Session"/.test(message);

/** Released nodes give this refusal no field of its own. */
const invalidPassPattern = new RegExp(`^BAD_REQUEST: (?:unknown )?header "?${atMostOnceHeader}`);

/** Whether a node before release 0.6 has refused a request that names its cluster in `Kv-Once`. */
export const isOldReleaseRefusal = (headerOf: (name: string) => string | undefined): boolean =>
  invalidPassPattern.test(headerOf(errorHeaders.error) ?? '');
