/**
 * Measures the availability of leaderless buckets: the share of operations that completed in time, among those whose
 * client could reach a live node. A client is connected only to its host's nats-server, and reaches no node without it.
 */

/** The deadline of an operation, including retries. */
export const responseDeadlineMs = 2000;
export const minAnsweredShare = 0.999;

/** The time that a client needs to reconnect once its server is back. */
const reconnectMs = 1500;

export type AnsweredShare = { readonly answered: number; readonly asked: number };

type IssuedRequest = {
  readonly host: string;
  readonly invokedMs: number;
  readonly elapsedMs: number;
  readonly isAnswered: boolean;
  /** True for an increment, which is never sent to a second node while the first may have applied it. */
  readonly isSentOnce: boolean;
};

type Disconnection = { readonly host: string; readonly fromMs: number; toMs: number };

export class LeaderlessAvailability {
  private readonly disconnections: Disconnection[] = [];
  private readonly requestCounts = { repeatable: 0, sentOnce: 0 };
  private readonly lateCounts = { repeatable: 0, sentOnce: 0 };

  /** Records that this host's client is disconnected from `fromMs` until the returned function is called. */
  recordDisconnect(host: string, fromMs: number): (toMs: number) => void {
    const disconnection = { host, fromMs, toMs: Number.POSITIVE_INFINITY };
    this.disconnections.push(disconnection);
    return (toMs) => {
      disconnection.toMs = toMs + reconnectMs;
    };
  }

  isDisconnected(host: string, fromMs: number, toMs = fromMs): boolean {
    return this.disconnections.some(
      (disconnection) => disconnection.host === host && disconnection.fromMs <= toMs && disconnection.toMs >= fromMs,
    );
  }

  record(request: IssuedRequest): void {
    const { host, invokedMs, elapsedMs, isAnswered, isSentOnce } = request;
    if (this.isDisconnected(host, invokedMs, invokedMs + elapsedMs)) return;
    const kind = isSentOnce ? 'sentOnce' : 'repeatable';
    this.requestCounts[kind]++;
    if (!isAnswered || elapsedMs > responseDeadlineMs) this.lateCounts[kind]++;
  }

  shareOf(kind: 'repeatable' | 'sentOnce'): AnsweredShare {
    const asked = this.requestCounts[kind];
    return { asked, answered: asked - this.lateCounts[kind] };
  }
}

export const meetsTarget = ({ answered, asked }: AnsweredShare): boolean => answered >= minAnsweredShare * asked;
