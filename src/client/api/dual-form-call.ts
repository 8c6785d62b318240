/** The base of the requests that exist in both forms (see `RequestForms`). It chooses the form, and decodes errors. */
import { RingraftError } from '../../base/index.js';
import type { BusMessage } from '../../protocol/transport/index.js';
import { contentTypeHeader, type PublicResponseName } from '../../protocol/wire/index.js';
import type { OutgoingMessage } from './exchange/api-call.js';
import type { RequestForms } from './request-forms.js';
import { decodeResponse, parseError, toRingraftError } from './responses.js';

export const protobufHeaders = { [contentTypeHeader]: 'application/protobuf' } as const;

/** The response's own header decides, because it may belong to an earlier attempt that used the other form. */
export const isProtobuf = ({ headers }: BusMessage): boolean =>
  headers?.[contentTypeHeader] === protobufHeaders[contentTypeHeader];

/** Throws the error in the response to a read. Returns its protobuf body, or undefined if it has another form. */
export function checkedResponse<Name extends PublicResponseName>(
  name: Name,
  message: BusMessage,
  subject: string,
  bucket: string,
): ReturnType<typeof decodeResponse<Name>> | undefined {
  const body = isProtobuf(message) ? decodeResponse(name, message, subject, false) : undefined;
  const error = body === undefined ? parseError(message) : body.error;
  if (error) throw toRingraftError(error, bucket);
  return body;
}

/** Each form is denied at most once, and a form that is known to be denied is skipped. */
export abstract class DualFormCall<Arguments extends unknown[] = [timeoutMs: number]> {
  private isKeyForm = false;
  private hasSwitchedForm = false;

  constructor(
    protected readonly forms: RequestForms,
    protected readonly bucket: string,
  ) {}

  /** The subject of the body form. */
  protected abstract get subject(): string;
  protected abstract buildBodyForm(...args: Arguments): OutgoingMessage;
  /** Returns the reason if this form cannot express the request. */
  protected abstract buildKeyForm(...args: Arguments): OutgoingMessage | string;

  /** Throws DENIED if no permitted form can express the request. */
  buildMessage(...args: Arguments): OutgoingMessage {
    const { bucket } = this;
    // Another request may have learnt the permissions since this one was made.
    if (!this.hasSwitchedForm) this.isKeyForm = this.forms.isKeyRestricted(bucket);
    if (!this.isKeyForm) return this.buildBodyForm(...args);
    const message = this.buildKeyForm(...args);
    if (typeof message !== 'string') return message;
    if (this.tryOtherForm()) return this.buildBodyForm(...args);
    const errorMessage = `this login may access keys of bucket ${bucket} only by naming them in the NATS subject, but ${message}; use a login with rights to the whole bucket`;
    throw new RingraftError('DENIED', errorMessage, { fields: { bucket } });
  }

  tryOtherForm(): boolean {
    const { forms, bucket, subject, isKeyForm } = this;
    if (!isKeyForm) forms.recordBucketDenial(bucket, subject);
    if (this.hasSwitchedForm || (isKeyForm && forms.isDenied(subject))) return false;
    this.hasSwitchedForm = true;
    this.isKeyForm = !isKeyForm;
    return true;
  }
}
