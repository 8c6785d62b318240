/**
 * What all share who serve strangers on a node, by whatever subjects: places for requests under way, and the way out for answers.
 * Whoever floods one kind of subject takes no more room than that.
 */
import { afterEffect, type Clock, RingraftError } from '../../base/index.js';
import { type Bus, holding, LargeAnswers, type MessageStatus, minLargeBytes } from '../../protocol/transport/index.js';
import { announcementRoot } from '../../protocol/wire/index.js';
import { Admission, type AdmissionLimits, usualLimits } from './admission.js';
import { type Answer, headerBytes } from './answer.js';
import { RefusalCounts } from './refusal-counts.js';

export type ResponderOptions = {
  /** First token or tokens of the public subjects. */
  readonly prefix: string;
  readonly clock: Clock;
  readonly limits: AdmissionLimits | undefined;
};

const tooMuchWaits = new RingraftError('BUSY', 'too much waits to be sent from this node');

export class Responder {
  readonly admission: Admission;
  readonly refusals = new RefusalCounts();
  private readonly largeAnswers: LargeAnswers;
  private readonly ownSubjects: readonly string[];

  constructor(
    private readonly bus: Bus,
    { prefix, clock, limits = usualLimits }: ResponderOptions,
  ) {
    this.admission = new Admission(limits);
    this.largeAnswers = new LargeAnswers(bus, clock, undefined, holding(limits.maxBytes));
    this.ownSubjects = [`${prefix}.`, `${announcementRoot(prefix)}.`, '_kv.', '$'];
  }

  /** No answer goes to a subject of the cluster's own: a user who may not publish there must not make a node do it. */
  mayAnswer(replyTo: string): boolean {
    return !this.ownSubjects.some((own) => replyTo.startsWith(own));
  }

  /**
   * Now, or in its turn where it is large: then the promise resolves when it has left. What became of writes must be told; a read may be
   * refused with BUSY, and asked again. Throws TOO_LARGE, with the hint, for what no message holds.
   */
  send(
    replyTo: string,
    { payload, headers, status }: Answer & { readonly status?: MessageStatus },
    isRead: boolean,
    hint: string,
  ): Promise<undefined> | undefined {
    const { maxPayloadBytes } = this.bus;
    if (payload.length + headerBytes(headers) > maxPayloadBytes) {
      const error = new RingraftError(
        'TOO_LARGE',
        `the answer does not fit into a message of ${maxPayloadBytes} bytes; ${hint}`,
      );
      throw isRead ? error : afterEffect(error, 'the request was carried out');
    }
    const publish = (): void =>
      this.bus.publish('client', replyTo, payload, { headers, ...(status === undefined ? {} : { status }) });
    if (payload.length >= minLargeBytes) return this.sendInTurn(replyTo, payload.length, isRead, publish);
    this.largeAnswers.noteSmallAnswer();
    publish();
    return undefined;
  }

  private sendInTurn(replyTo: string, bytes: number, isRead: boolean, publish: () => void): Promise<undefined> {
    return new Promise((resolve, reject) => {
      this.largeAnswers.add(replyTo, {
        bytes,
        heldBytes: bytes,
        send: () => {
          publish();
          resolve(undefined);
        },
        ...(isRead ? { refuse: () => reject(tooMuchWaits) } : {}),
      });
    });
  }
}
