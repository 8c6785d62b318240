/** One operation on one key, with a protobuf body or with the key in the subject. */
import { RingraftError } from '../../base/index.js';
import { operations } from '../../protocol/operations/index.js';
import type { BusMessage } from '../../protocol/transport/index.js';
import {
  contentTypeHeader,
  decodeMergeFacts,
  encodePublicRequest,
  isReadKind,
  mergedHeaders,
  type OperationResult,
} from '../../protocol/wire/index.js';
import { answerIn, decodeAnswer, resultOf, senseless } from './answers.js';
import { FormChoice, type Forms } from './forms.js';
import { bodyOf, headersOf, type KeyRequest, mayRepeat, requestOf, unfitForKeyForm } from './key-request.js';
import type { Outgoing, Question } from './question.js';

export const protobufHeaders = { [contentTypeHeader]: 'application/protobuf' } as const;

/** The answer says it: it may be to an attempt in the other form. */
export const isProtobuf = ({ headers }: BusMessage): boolean =>
  headers?.[contentTypeHeader] === protobufHeaders[contentTypeHeader];

const hasSiblings = ({ headers }: BusMessage): boolean => headers?.[mergedHeaders.siblings] !== undefined;

/** Where a question goes. */
export type Place = {
  readonly prefix: string;
  readonly bucket: string;
  readonly forms: Forms;
  /** For a question that follows from the answer to another one. */
  readonly ask: <T>(question: Question<T>, timeoutMs: number | undefined) => Promise<T>;
};

export class KeyQuestion<T> implements Question<T> {
  readonly isWrite: boolean;
  readonly isRepeatable: boolean;
  readonly weight = 1;
  readonly patience = 1;
  /** Without the key. */
  private readonly subject: string;
  private readonly form: FormChoice;

  constructor(
    private readonly place: Place,
    private readonly asked: KeyRequest,
    private readonly convert: (result: OperationResult) => T,
  ) {
    const { prefix, bucket, forms } = place;
    this.isWrite = !isReadKind(asked.operation.kind);
    this.isRepeatable = mayRepeat(asked);
    this.subject = `${prefix}.${asked.name}.${bucket}`;
    this.form = new FormChoice(forms, bucket, this.subject);
  }

  message(timeoutMs: number): Outgoing {
    const { subject, form, isWrite } = this;
    const asked = this.asked;
    const unfit = form.isInSubject ? unfitForKeyForm(asked, subject) : undefined;
    if (unfit !== undefined && !form.tryOther(false)) {
      const { bucket } = this.place;
      const what = `NATS lets this user name keys of bucket ${bucket} in subjects alone, and ${unfit}`;
      throw new RingraftError('DENIED', what, { fields: { bucket } });
    }
    if (!form.isInSubject) {
      const payload = encodePublicRequest('KvRequest', requestOf(asked, !isWrite, timeoutMs));
      return { subject, payload, headers: protobufHeaders };
    }
    const headers = headersOf(asked, !isWrite, timeoutMs);
    // A copy: the socket may hold it for longer than the user waits.
    return { subject: `${subject}.${asked.operation.key.toString()}`, payload: Buffer.from(bodyOf(asked)), headers };
  }

  read(message: BusMessage): T | Promise<T> {
    const { asked, subject, isWrite, place } = this;
    if (asked.name === 'get' && hasSiblings(message)) return this.readAll();
    const answer = isProtobuf(message)
      ? decodeAnswer('KvAnswer', message, subject, isWrite)
      : answerIn(message, operations[asked.name]);
    if (!answer.error && answer.revision == null && answer.found == null && answer.context == null) {
      throw senseless(subject, 'it tells no revision', isWrite);
    }
    return this.convert(resultOf(answer, place.bucket));
  }

  /** Several values stand side by side, and one alone found room in a body: all of them are members. */
  private readAll(): Promise<T> {
    const { place, asked } = this;
    const convert = (result: OperationResult): T => {
      const [value] = decodeMergeFacts(result.merged)?.values ?? [];
      result.found = value !== undefined;
      if (value !== undefined) result.value = value;
      return this.convert(result);
    };
    return place.ask(new KeyQuestion(place, { ...asked, name: 'members' }, convert), asked.options.timeoutMs);
  }

  tryOtherForm(): boolean {
    return this.form.tryOther(true);
  }
}
