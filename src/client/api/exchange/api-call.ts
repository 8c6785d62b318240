/** The interface between `Exchange` and a kind of request: how to encode an attempt and parse its response. */
import type { BusHeaders, BusMessage } from '../../../protocol/transport/index.js';

export type OutgoingMessage = { readonly subject: string; readonly payload: Buffer; readonly headers: BusHeaders };

export type ApiCall<T> = {
  readonly isWrite: boolean;
  /** Whether it may be sent again while an earlier attempt may have been executed, or may yet be. */
  readonly isRepeatable: boolean;
  /** How many requests a range read counts as in a node's admission control. A request without a weight never queues. */
  readonly weight?: number;
  /** Whether its bucket may be leaderless, so that a node may refuse its session. */
  readonly mayBeLeaderless?: boolean;
  /** The attempt timeout, as a multiple of that of a single-key request. */
  readonly timeoutFactor: number;
  /**
   * Builds the next attempt, for which the node gets `timeoutMs`. Throws if no permitted form can express the request.
   */
  buildMessage(timeoutMs: number, session?: string): OutgoingMessage;
  /** Parses the response, and throws if it is an error. `isUncertain`: an earlier attempt may have been executed. */
  parseResponse(response: BusMessage, isUncertain: boolean): T;
  /** Called before `parseResponse`. Returns true if the response has made the call change its request, which is then sent. */
  needsFollowUp?(response: BusMessage): boolean;
  /** Called when NATS denied the last message. Returns whether there is another form to try. */
  tryOtherForm(): boolean;
};
