/** The interface between `Exchange` and a kind of request: how to encode an attempt and parse its response. */
import type { BusHeaders, BusMessage } from '../../protocol/transport/index.js';
import type { PublicKeyAnswer, PublicKeyRequest } from '../../protocol/wire/index.js';

export type Outgoing = { readonly subject: string; readonly payload: Buffer; readonly headers: BusHeaders };

/** A single-key call that may travel in a batch with other calls (`AutoBatcher`). */
export type BatchableCall<T> = {
  readonly bucket: string;
  /** Like `ApiCall.message`, as an operation of a batch. */
  operation(timeoutMs: number): PublicKeyRequest;
  /** Like `ApiCall.read`, for the operation's result. */
  readResult(result: PublicKeyAnswer): T;
};

export type ApiCall<T> = {
  readonly batchable?: BatchableCall<T> | undefined;
  readonly isWrite: boolean;
  /** Whether it may be sent again while an earlier attempt may have been executed, or may yet be. */
  readonly isRepeatable: boolean;
  /** How many requests it counts as in a node's admission control. */
  readonly weight: number;
  /** The attempt timeout, as a multiple of that of a single-key request. */
  readonly timeoutFactor: number;
  /**
   * Builds the next attempt, for which the node gets `timeoutMs`. Throws if no permitted form can express the request.
   */
  message(timeoutMs: number): Outgoing;
  /**
   * Parses the response, and throws if it is an error. Returns a promise if a follow-up request is needed.
   * `isUncertain`: an earlier attempt may have been executed.
   */
  read(answer: BusMessage, isUncertain: boolean): T | Promise<T>;
  /** Called when NATS denied the last message. Returns whether there is another form to try. */
  tryOtherForm(): boolean;
};
