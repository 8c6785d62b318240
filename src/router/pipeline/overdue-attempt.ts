/**
 * Decides whether an attempt without a response is lost. A resend that comes too early adds to the load of a busy node,
 * and one that comes too late leaves another node no time to serve the operation.
 */
import type { QueueDelayEstimator } from '../../base/index.js';
import { attemptTimeoutBackoff, defaultTimeoutMs } from '../../protocol/calls/index.js';
import type { PendingOperation } from './pending-operation.js';

/** With 'lost', the node responds to other requests. With 'nodeSilent', the attempt is lost and the node may be down. */
type OverdueVerdict = 'wait' | 'lost' | 'nodeSilent';

type OverdueAttempt = Pick<
  PendingOperation,
  'sentMs' | 'dueMs' | 'timeoutMs' | 'silences' | 'delayKind' | 'isRepeatable' | 'isSentIntoSilence'
>;

type NodeResponses = {
  readonly lastHeardMs: number;
  readonly queueDelay: Pick<QueueDelayEstimator, 'shouldPostponeResend'>;
};

/** Requires that `dueMs` has passed, and that the response cannot be waiting on the link from the NATS server. */
export function judgeOverdueAttempt(
  { sentMs, dueMs, timeoutMs, silences, delayKind, isRepeatable, isSentIntoSilence }: OverdueAttempt,
  { lastHeardMs, queueDelay }: NodeResponses,
  attemptTimeoutMs: number,
  isClientOfNode: boolean,
  nowMs: number,
): OverdueVerdict {
  // The operation is not resent, so an early verdict adds no load.
  if (!isRepeatable) return lastHeardMs < sentMs ? 'nodeSilent' : 'lost';

  // A node's router gets only the time that a request has left, which is short under overload.
  const fullTimeoutMs = Math.max(timeoutMs, isClientOfNode ? defaultTimeoutMs : 0);
  // A node that has been silent for this long may have failed, and another one needs the rest of the timeout.
  const mayPostpone = nowMs - Math.max(sentMs, lastHeardMs) < fullTimeoutMs / 4;
  if (mayPostpone && queueDelay.shouldPostponeResend(delayKind, dueMs, nowMs)) return 'wait';

  const ageMs = nowMs - sentMs;
  // A slow node may have frozen after its last response. It would otherwise get three of its long timeouts.
  const isSlow = attemptTimeoutMs > attemptTimeoutBackoff.delayMs(silences);
  const hasFrozen = isSlow && nowMs - lastHeardMs >= attemptTimeoutMs;
  if (lastHeardMs < sentMs || hasFrozen) return ageMs < attemptTimeoutMs ? 'wait' : 'nodeSilent';

  // A node that is back from a silence has probably left a broken path, on which this attempt was lost too.
  if (isSentIntoSilence) return 'lost';
  // A node that responds to other requests is busy rather than down, so it gets twice the time.
  return ageMs < 2 * attemptTimeoutMs ? 'wait' : 'lost';
}
