/** What a request asks, in whatever form, and what its answer says. `Exchange` carries it. */
import type { BusHeaders, BusMessage } from '../../protocol/transport/index.js';

export type Outgoing = { readonly subject: string; readonly payload: Buffer; readonly headers: BusHeaders };

export type Question<T> = {
  readonly isWrite: boolean;
  /** Whether it may be asked again while an earlier attempt may have been carried out, or may yet be. */
  readonly isRepeatable: boolean;
  /** What a node counts it for among the requests under way there. */
  readonly weight: number;
  /** How much longer than for a single key silence is borne. */
  readonly patience: number;
  /** The next attempt, for which a node may take so long. Throws what no form can carry. */
  message(timeoutMs: number): Outgoing;
  /**
   * Throws the error that the answer is. A promise where another question has to be asked first.
   * `isUncertain`: an earlier attempt may have been carried out.
   */
  read(answer: BusMessage, isUncertain: boolean): T | Promise<T>;
  /** NATS lets nobody publish the last message who has this user's rights. True: there is another form to try. */
  tryOtherForm(): boolean;
};
