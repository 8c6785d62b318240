/** The base of the requests that exist in both forms (see `RequestForms`). It chooses the form, and decodes errors. */
import { RingraftError } from '../../base/index.js';
import type { BusMessage } from '../../protocol/transport/index.js';
import { contentTypeHeader, type PublicAnswerName } from '../../protocol/wire/index.js';
import type { Outgoing } from './api-call.js';
import type { RequestForms } from './request-forms.js';
import { decodeAnswer, errorIn, errorOf } from './responses.js';

export const protobufHeaders = { [contentTypeHeader]: 'application/protobuf' } as const;

/** The response's own header decides, because it may belong to an earlier attempt that used the other form. */
export const isProtobuf = ({ headers }: BusMessage): boolean =>
  headers?.[contentTypeHeader] === protobufHeaders[contentTypeHeader];

/** Throws the error in the response to a read. Returns its protobuf body, or undefined if it has another form. */
export function checkedResponse<Name extends PublicAnswerName>(
  name: Name,
  message: BusMessage,
  subject: string,
  bucket: string,
): ReturnType<typeof decodeAnswer<Name>> | undefined {
  const body = isProtobuf(message) ? decodeAnswer(name, message, subject, false) : undefined;
  const error = body === undefined ? errorIn(message) : body.error;
  if (error) throw errorOf(error, bucket);
  return body;
}

/** Each form is denied at most once, and a form that is known to be denied is skipped. */
export abstract class FormCall<Arguments extends unknown[] = [timeoutMs: number]> {
  private isKeyForm = false;
  private hasSwitched = false;

  constructor(
    protected readonly forms: RequestForms,
    protected readonly bucket: string,
  ) {}

  /** The subject of the body form. */
  protected abstract get subject(): string;
  protected abstract bodyForm(...given: Arguments): Outgoing;
  /** Returns the reason if this form cannot express the request. */
  protected abstract keyForm(...given: Arguments): Outgoing | string;

  /** Throws DENIED if no permitted form can express the request. */
  message(...given: Arguments): Outgoing {
    const { bucket } = this;
    // Another request may have learnt the permissions since this one was made.
    if (!this.hasSwitched) this.isKeyForm = this.forms.isLimited(bucket);
    if (!this.isKeyForm) return this.bodyForm(...given);
    const message = this.keyForm(...given);
    if (typeof message !== 'string') return message;
    if (this.tryOtherForm()) return this.bodyForm(...given);
    const text = `this login may access keys of bucket ${bucket} only by naming them in the NATS subject, but ${message}; use a login with rights to the whole bucket`;
    throw new RingraftError('DENIED', text, { fields: { bucket } });
  }

  tryOtherForm(): boolean {
    const { forms, bucket, subject, isKeyForm } = this;
    if (!isKeyForm) forms.noteRefusal(bucket, subject);
    if (this.hasSwitched || (isKeyForm && forms.isRefused(subject))) return false;
    this.hasSwitched = true;
    this.isKeyForm = !isKeyForm;
    return true;
  }
}
