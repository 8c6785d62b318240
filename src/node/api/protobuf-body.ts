/** Reads the fields of a protobuf request body. */
import { asBuffer } from '../../base/index.js';
import { decodePublicRequest, hasUnknownFields, type PublicRequestName } from '../../protocol/wire/index.js';
import { badRequest, checkedInteger, type Fields, parsedJson } from './fields.js';

/** The generated decoder adds such a property for each optional field. */
const isBookkeeping = (name: string): boolean => name.startsWith('_');

/** The decoder creates an empty list for each repeated field that was not sent. */
const isEmptyList = (value: unknown): boolean => Array.isArray(value) && value.length === 0;

/** The casts are safe because the decoder has checked the types. It treats a field of another type as unknown. */
export class ProtobufBody implements Fields {
  private readonly asked: string[] = [];
  /** The number of fields that were sent and have not been read. */
  private unread = 0;

  private constructor(private readonly message: Readonly<Record<string, unknown>>) {
    for (const name of Object.keys(message)) if (!isBookkeeping(name) && !isEmptyList(message[name])) this.unread++;
  }

  static parse(kind: PublicRequestName, payload: Buffer): ProtobufBody {
    return new ProtobufBody(decodePublicRequest(kind, payload) as Record<string, unknown>);
  }

  nameOf(name: string): string {
    return name.replaceAll(/[A-Z]/g, (letter) => `_${letter.toLowerCase()}`);
  }

  private take(name: string): unknown {
    const value = Object.hasOwn(this.message, name) ? this.message[name] : undefined;
    if (value !== undefined && !isEmptyList(value) && !this.asked.includes(name)) this.unread--;
    this.asked.push(name);
    return value;
  }

  string(name: string): string | undefined {
    return this.take(name) as string | undefined;
  }

  boolean(name: string): boolean | undefined {
    return this.take(name) as boolean | undefined;
  }

  integer(name: string, min: number): number | undefined {
    const value = this.take(name);
    return value === undefined ? undefined : checkedInteger(this, name, value, min);
  }

  bytes(name: string): Buffer | undefined {
    const value = this.take(name) as Uint8Array | undefined;
    return value === undefined ? undefined : asBuffer(value);
  }

  /** Protobuf cannot distinguish an empty list from an absent one. */
  byteStrings(name: string): readonly Buffer[] {
    return ((this.take(name) ?? []) as readonly Uint8Array[]).map(asBuffer);
  }

  json(name: string): unknown {
    const text = this.string(name);
    return text === undefined ? undefined : parsedJson(text, this.nameOf(name));
  }

  list(name: string): readonly (() => Fields)[] | undefined {
    const items = this.take(name) as readonly object[] | undefined;
    return items?.map((item) => () => new ProtobufBody(item as Record<string, unknown>));
  }

  part(name: string): Fields | undefined {
    const message = this.take(name) as Record<string, unknown> | undefined;
    return message === undefined ? undefined : new ProtobufBody(message);
  }

  private unasked(): string | undefined {
    const { message, asked } = this;
    return Object.keys(message).find(
      (name) => !asked.includes(name) && !isBookkeeping(name) && !isEmptyList(message[name]),
    );
  }

  hasMore(): boolean {
    return this.unread > 0;
  }

  hasOnlyTimeout(): boolean {
    return this.unread === Number(Object.hasOwn(this.message, 'timeoutMs') && !this.asked.includes('timeoutMs'));
  }

  finish(): void {
    if (hasUnknownFields(this.message))
      throw badRequest(
        'the protobuf body has a field with an unknown number or the wrong type; compare it with service.proto',
      );
    const name = this.unread > 0 ? this.unasked() : undefined;
    if (name === undefined) return;
    const known = [...new Set(this.asked)].map((each) => this.nameOf(each));
    throw badRequest(`field ${this.nameOf(name)} does not apply to this operation; valid fields: ${known.join(', ')}`);
  }
}
