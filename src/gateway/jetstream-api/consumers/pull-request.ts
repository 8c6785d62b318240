/** Parses a pull request (`CONSUMER.MSG.NEXT`), and checks it against the limits of its consumer. */
import type { MessageStatus } from '../../../protocol/transport/index.js';
import { isApplicationInbox, maxPermissionAgeMs } from '../../../protocol/wire/index.js';
import { parseRequestBody, type RequestBody } from '../request-body.js';
import { isLiteralSubject, minHeartbeatMs, nanosToMs, type PullSettings } from './settings.js';

export type PullRequest = {
  /** As in nats-server, a request for no message gets one. */
  readonly batch: number;
  /** 0: no limit. */
  readonly maxBytes: number;
  /** Infinity if it does not expire. */
  readonly expiresMs: number;
  /** Infinity if it wants none. */
  readonly heartbeatMs: number;
  readonly isNoWait: boolean;
};

/** Requests of clients have less than a fifth of this. */
export const maxPullRequestBytes = 1024;

const integerFields = ['batch', 'max_bytes', 'expires', 'idle_heartbeat'] as const;
const priorityGroupFields = ['group', 'id', 'priority', 'min_pending', 'min_ack_pending'];

export const badPullStatus = (reason: string): MessageStatus => ({ code: 400, description: `Bad Request - ${reason}` });

/** As in nats-server, a body that is no object is the size of the batch, or else asks for one message. */
function parseBody(text: string): RequestBody | undefined {
  if (text.startsWith('{')) return parseRequestBody(text);
  return { batch: /^[+-]?\d+$/.test(text) ? Number(text) : 1 };
}

function parse(text: string): PullRequest | MessageStatus {
  const body = parseBody(text.trim());
  if (body === undefined) return badPullStatus('invalid JSON');
  const nonIntegerField = integerFields.find((name) => !Number.isInteger(body[name] ?? 0));
  if (nonIntegerField !== undefined) return badPullStatus(`${nonIntegerField} must be an integer`);
  if (typeof (body.no_wait ?? false) !== 'boolean') return badPullStatus('no_wait must be true or false');
  const unsupportedField = priorityGroupFields.find((name) => body[name]);
  if (unsupportedField !== undefined)
    return badPullStatus(`${unsupportedField} requires priority groups, which Ringraft does not support`);
  const [expiresMs, heartbeatMs] = [nanosToMs(body.expires), nanosToMs(body.idle_heartbeat)];
  if (heartbeatMs > 0 && heartbeatMs * 2 > expiresMs) return badPullStatus('heartbeat value too large');
  if (heartbeatMs > 0 && heartbeatMs < minHeartbeatMs)
    return badPullStatus(`idle_heartbeat must be at least ${minHeartbeatMs} ms`);
  return {
    batch: (body.batch ?? 0) as number,
    // The JavaScript clients send a negative number when they have miscounted, and nats-server takes it for no limit.
    maxBytes: Math.max(0, (body.max_bytes ?? 0) as number),
    expiresMs: expiresMs || Infinity,
    heartbeatMs: heartbeatMs > 0 ? heartbeatMs : Infinity,
    isNoWait: body.no_wait === true,
  };
}

/**
 * Returns the status of a refusal, with nats-server's text where it has one. An application's request expires early enough for
 * NATS to check its permission again.
 */
export function parsePullRequest(replyTo: string, text: string, settings: PullSettings): PullRequest | MessageStatus {
  const { inboxPrefixes, maxBatch, maxExpiresMs, maxRequestBytes } = settings;
  if (!isLiteralSubject(replyTo)) return badPullStatus('the reply subject is too long or has wildcards');
  if (!inboxPrefixes.some((prefix) => replyTo.startsWith(prefix)))
    return badPullStatus('the reply subject must have the inbox prefix that the consumer was created with');
  const request = parse(text);
  if ('code' in request) return request;
  const limitExceeded = (limit: string): MessageStatus => ({ code: 409, description: `Exceeded MaxRequest${limit}` });
  if (request.batch > maxBatch) return limitExceeded(`Batch of ${maxBatch}`);
  if (request.expiresMs !== Infinity && request.expiresMs > maxExpiresMs)
    return limitExceeded(`Expires of ${maxExpiresMs}ms`);
  if (request.maxBytes > maxRequestBytes) return limitExceeded(`MaxBytes of ${maxRequestBytes}`);
  const neverWaits = request.isNoWait && request.expiresMs === Infinity;
  if (neverWaits || !isApplicationInbox(replyTo)) return request;
  return { ...request, expiresMs: Math.min(request.expiresMs, maxPermissionAgeMs) };
}
