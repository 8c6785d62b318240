/**
 * The request ids under which a call of this client may take effect without the program knowing. A repeat of such a call
 * must not fail with `happened: 'no'`. No node can ensure that, because the first copy may still be on its way to another.
 */
import { isRingraftError, markIdempotent, type RingraftError, withUnknownOutcome } from '../../../base/index.js';

const maxUncertainRequests = 100_000;

/** Any other error is the recorded outcome of the request, or would meet every copy of it. */
const isAttemptSpecific = ({ code, mayRetry }: RingraftError): boolean =>
  mayRetry || code === 'CLOSED' || code === 'DENIED';

export class UncertainRequestTracker {
  /** The number of unsettled calls of each request. */
  private readonly unsettledCounts = new Map<string, number>();
  /** The requests of which a call has ended with an unknown outcome, oldest first. */
  private readonly uncertainRequests = new Set<string>();

  add(requestName: string): void {
    this.unsettledCounts.set(requestName, (this.unsettledCounts.get(requestName) ?? 0) + 1);
  }

  onSettled(requestName: string, error: Error | undefined): void {
    const { unsettledCounts, uncertainRequests } = this;
    const remaining = (unsettledCounts.get(requestName) as number) - 1;
    if (remaining === 0) unsettledCounts.delete(requestName);
    else unsettledCounts.set(requestName, remaining);
    if (!isRingraftError(error) || error.happened === 'no') return;
    uncertainRequests.delete(requestName);
    uncertainRequests.add(requestName);
    if (uncertainRequests.size <= maxUncertainRequests) return;
    for (const oldest of [...uncertainRequests].slice(0, maxUncertainRequests / 10)) uncertainRequests.delete(oldest);
  }

  /** Returns the error to report. `isUnsettled` says whether the failed call itself still counts as unsettled. */
  withUncertainOutcome<Failure>(
    requestName: string | undefined,
    error: Failure,
    isUnsettled = false,
  ): Failure | RingraftError {
    if (requestName === undefined || !isRingraftError(error) || error.happened !== 'no' || !isAttemptSpecific(error))
      return error;
    if (!this.uncertainRequests.has(requestName) && (this.unsettledCounts.get(requestName) ?? 0) <= Number(isUnsettled))
      return error;
    return markIdempotent(
      withUnknownOutcome(error, 'another call with this request id may take effect') as RingraftError,
    );
  }
}
