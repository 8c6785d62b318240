/** Reads the fields of a request in the raw form that are not in headers: the key in the subject, and the body. */
import { headersByField } from '../../../protocol/operations/index.js';
import type { BusMessage } from '../../../protocol/transport/index.js';
import { badRequest, checkedInteger, integerIn, parsedJson, type RequestFieldReader } from './fields.js';
import { JsonBody } from './json-body.js';
import { keyInSubject, prefixInSubject } from './subject-key.js';

/** The fields that the subject and the body carry for an endpoint. */
export type RawShape = {
  /** The field that follows the bucket in the subject. */
  readonly subject: 'key' | 'prefix';
  /** The field that the body carries; undefined if the endpoint takes no body. */
  readonly body: 'value' | 'by' | 'member' | 'changes' | 'where' | undefined;
};

export class RawRequest implements RequestFieldReader {
  private readonly subjectKeyOrPrefix: Buffer;
  private isBodyRead = false;

  constructor(
    private readonly shape: RawShape,
    subjectRest: string,
    private readonly message: BusMessage,
  ) {
    const parseSubject = shape.subject === 'key' ? keyInSubject : prefixInSubject;
    this.subjectKeyOrPrefix = parseSubject(subjectRest, message.subject);
  }

  nameOf(name: string): string {
    return `header ${headersByField.get(name) ?? name}`;
  }

  private readBody(name: string): Buffer | undefined {
    if (name !== this.shape.body) return undefined;
    this.isBodyRead = true;
    return this.message.payload;
  }

  string(): undefined {
    return undefined;
  }

  boolean(): undefined {
    return undefined;
  }

  integer(name: string, min: number): number | undefined {
    const body = this.readBody(name);
    if (body === undefined || body.length === 0) return undefined;
    if (this.message.headers?.[headersByField.get(name) ?? name] !== undefined)
      throw badRequest(`${this.nameOf(name)} cannot be combined with a body`);
    return checkedInteger(this, name, integerIn(body.toString('latin1').trim()), min);
  }

  bytes(name: string): Buffer | undefined {
    return name === this.shape.subject ? this.subjectKeyOrPrefix : this.readBody(name);
  }

  json(name: string): unknown {
    const body = this.readBody(name);
    return body && parsedJson(body.toString(), 'the body');
  }

  list(name: string): readonly (() => RequestFieldReader)[] | undefined {
    const body = this.readBody(name);
    return body && JsonBody.parseList(body, name);
  }

  hasUnreadFields(): boolean {
    return this.message.payload.length > 0 && !this.isBodyRead;
  }

  finish(): void {
    if (this.hasUnreadFields())
      throw badRequest('the body must be empty for this operation when the key is in the subject');
  }
}
