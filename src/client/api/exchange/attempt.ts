/** One message to the NATS API. It has a reply subject of its own, so a response is never taken for that of another. */
import type { RingraftError } from '../../../base/index.js';
import type { BusMessage } from '../../../protocol/transport/index.js';
import type { OutgoingMessage } from './api-call.js';
import type { PendingRequest } from './pending-request.js';

export type AttemptHandler = {
  /** Returns whether a further response follows. */
  onResponse(attempt: RequestAttempt, response: BusMessage): boolean;
  /** The error is DENIED, or UNREACHABLE for "no responders" and for the refusals of other clusters. */
  onUndelivered(attempt: RequestAttempt, error: RingraftError): void;
};

export class RequestAttempt {
  /** Position in the list of open attempts. */
  slot = -1;
  /** The last token of the reply subject. */
  id = 0;
  /** When the NATS server was known to have processed it. No denial of it arrives later. */
  serverConfirmedAtMs = Number.POSITIVE_INFINITY;
  /** Whether a node has shown that it has the message. */
  isReceivedByNode = false;
  /** Whether the connection that carried it was lost. */
  isDisconnected = false;
  /** The token of the one node that may execute it, if there is one. */
  nodePass: string | undefined = undefined;
  /** Kept until a node of the cluster has it. With a pass, copies are sent until that node confirms one with a receipt. */
  message: OutgoingMessage | undefined = undefined;
  sendCount = 1;
  resendDueMs = Number.POSITIVE_INFINITY;
  /** How often NATS has given it to another cluster. */
  refusalCount = 0;
  /** When the last copy was published, and its position in the connection's `LaneTraffic`. */
  lastSentMs: number;
  sentBytesOffset = 0;
  readonly hasSession: boolean;

  constructor(
    readonly subject: string,
    readonly requests: readonly PendingRequest[],
    readonly handler: AttemptHandler,
    readonly timeoutFactor: number,
    readonly sentMs: number,
  ) {
    this.lastSentMs = sentMs;
    this.hasSession = requests.some(({ session }) => session !== undefined);
  }

  /** The unsettled requests whose last attempt this is, and for which it has brought no response. */
  get awaitingRequests(): PendingRequest[] {
    return this.requests.filter((pending) => pending.attemptId === this.id && !pending.isSettled);
  }

  get mayYetBeDenied(): boolean {
    return !this.isReceivedByNode && !this.isDisconnected && this.serverConfirmedAtMs === Number.POSITIVE_INFINITY;
  }
}
