/** Requests whose caller reads the response itself. */
import { emptyBytes } from '../../base/index.js';
import type { BusHeaders, BusMessage } from '../../protocol/transport/index.js';
import { requestHeaders } from '../../protocol/wire/index.js';
import type { ApiBucketTarget } from './bucket-target.js';
import type { ApiCall } from './exchange/api-call.js';
import { parseError, toRingraftError } from './responses.js';

/** A request with the key in the subject and no body. */
export type RawRequest = {
  readonly operation: 'exists' | 'del' | 'watch' | 'count';
  /** A key, or whole tokens of one that end in `>`. */
  readonly key: string;
  readonly headers?: BusHeaders;
};

const timeoutFactors = { exists: 1, del: 1, watch: 2, count: 4 } as const;

export function rawCall({ prefix, bucket }: ApiBucketTarget, request: RawRequest): ApiCall<BusMessage> {
  const { operation, key, headers } = request;
  return {
    isWrite: operation === 'del',
    isRepeatable: operation !== 'del',
    timeoutFactor: timeoutFactors[operation],
    buildMessage: (timeoutMs) => ({
      subject: `${prefix}.${operation}.${bucket}.${key}`,
      payload: emptyBytes,
      headers: { ...headers, [requestHeaders.timeoutMs]: String(timeoutMs) },
    }),
    parseResponse(message) {
      const error = parseError(message);
      if (error !== undefined) throw toRingraftError(error, bucket);
      return message;
    },
    tryOtherForm: () => false,
  };
}

/** A request to a subject outside the NATS API, such as the manager's. Its result is the first message of the response. */
export const clusterCall = (subject: string, payload: Buffer, isQuery: boolean): ApiCall<Buffer> => ({
  isWrite: !isQuery,
  isRepeatable: isQuery,
  timeoutFactor: 1,
  buildMessage: () => ({ subject, payload, headers: {} }),
  parseResponse: (message) => message.payload,
  tryOtherForm: () => false,
});
