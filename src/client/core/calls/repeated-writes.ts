/**
 * The request ids under which a call of this client may take effect without the program knowing. A repeat of such a call
 * must not fail with `happened: 'no'`. No node can ensure that, because the first copy may still be on its way to another.
 */
import {
  afterEffect,
  isRingraftError,
  isTransientCode,
  markIdempotent,
  type RingraftError,
} from '../../../base/index.js';

const maxUncertainRequests = 100_000;

/** A transaction's keys can change between the attempts of one request, so its id alone names it. */
export const transactionName = (requestId: string): string => ` ${requestId}`;

/** Any other error is the recorded outcome of the request, or would meet every copy of it. */
const concernsOneCopy = ({ code }: RingraftError): boolean =>
  isTransientCode(code) || code === 'CLOSED' || code === 'DENIED';

export class RepeatedWrites {
  /** The number of unsettled calls of each request. */
  private readonly open = new Map<string, number>();
  /** The requests of which a call has ended with an unknown outcome, oldest first. */
  private readonly uncertain = new Set<string>();

  add(name: string): void {
    this.open.set(name, (this.open.get(name) ?? 0) + 1);
  }

  onSettled(name: string, error: Error | undefined): void {
    const { open, uncertain } = this;
    const left = (open.get(name) as number) - 1;
    if (left === 0) open.delete(name);
    else open.set(name, left);
    if (!isRingraftError(error) || error.happened === 'no') return;
    uncertain.delete(name);
    uncertain.add(name);
    if (uncertain.size <= maxUncertainRequests) return;
    for (const oldest of [...uncertain].slice(0, maxUncertainRequests / 10)) uncertain.delete(oldest);
  }

  /** Returns the error to report. `isOpen` says whether the failed call itself still counts as unsettled. */
  errorOf<Failure>(name: string | undefined, error: Failure, isOpen = false): Failure | RingraftError {
    if (name === undefined || !isRingraftError(error) || error.happened !== 'no' || !concernsOneCopy(error))
      return error;
    if (!this.uncertain.has(name) && (this.open.get(name) ?? 0) <= Number(isOpen)) return error;
    return markIdempotent(afterEffect(error, 'another call with this request id may take effect') as RingraftError);
  }
}
