/** Parses a pull request (`CONSUMER.MSG.NEXT`), and checks it against the limits of its consumer. */
import type { MessageStatus } from '../../../protocol/transport/index.js';
import { isLiteralSubject, minHeartbeatMs, msOf, type PullSettings } from './settings.js';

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

const numbers = ['batch', 'max_bytes', 'expires', 'idle_heartbeat'] as const;
const ofPriorityGroups = ['group', 'id', 'priority', 'min_pending', 'min_ack_pending'];

type Body = Readonly<Record<string, unknown>>;

export const badPull = (why: string): MessageStatus => ({ code: 400, description: `Bad Request - ${why}` });

/** A body may also be empty, or just the size of the batch. */
function bodyOf(text: string): Body | undefined {
  if (text.trim() === '') return { batch: 1 };
  try {
    const body: unknown = JSON.parse(text);
    if (typeof body === 'number') return { batch: body };
    return typeof body === 'object' && body !== null && !Array.isArray(body) ? (body as Body) : undefined;
  } catch {
    return undefined;
  }
}

function parse(text: string): PullRequest | MessageStatus {
  const body = bodyOf(text);
  if (body === undefined) return badPull('invalid JSON');
  const fraction = numbers.find((name) => !Number.isInteger(body[name] ?? 0));
  if (fraction !== undefined) return badPull(`${fraction} must be an integer`);
  if (typeof (body.no_wait ?? false) !== 'boolean') return badPull('no_wait must be true or false');
  const unserved = ofPriorityGroups.find((name) => body[name]);
  if (unserved !== undefined) return badPull(`${unserved} requires priority groups, which Ringraft does not support`);
  const [expiresMs, heartbeatMs] = [msOf(body.expires), msOf(body.idle_heartbeat)];
  if (heartbeatMs > 0 && heartbeatMs * 2 > expiresMs) return badPull('heartbeat value too large');
  if (heartbeatMs > 0 && heartbeatMs < minHeartbeatMs)
    return badPull(`idle_heartbeat must be at least ${minHeartbeatMs} ms`);
  return {
    batch: (body.batch ?? 0) as number,
    // The JavaScript clients send a negative number when they have miscounted, and nats-server takes it for no limit.
    maxBytes: Math.max(0, (body.max_bytes ?? 0) as number),
    expiresMs: expiresMs || Infinity,
    heartbeatMs: heartbeatMs > 0 ? heartbeatMs : Infinity,
    isNoWait: body.no_wait === true,
  };
}

/** Returns the status of a refusal, with nats-server's text where it has one. */
export function pullRequestOf(replyTo: string, text: string, settings: PullSettings): PullRequest | MessageStatus {
  const { inboxRoot, maxBatch, maxExpiresMs, maxRequestBytes } = settings;
  if (!isLiteralSubject(replyTo)) return badPull('the reply subject is too long or has wildcards');
  if (!replyTo.startsWith(inboxRoot))
    return badPull('the reply subject must have the inbox prefix that the consumer was created with');
  const request = parse(text);
  if ('code' in request) return request;
  const exceeded = (limit: string): MessageStatus => ({ code: 409, description: `Exceeded MaxRequest${limit}` });
  if (request.batch > maxBatch) return exceeded(`Batch of ${maxBatch}`);
  if (request.expiresMs !== Infinity && request.expiresMs > maxExpiresMs)
    return exceeded(`Expires of ${maxExpiresMs}ms`);
  return request.maxBytes > maxRequestBytes ? exceeded(`MaxBytes of ${maxRequestBytes}`) : request;
}
