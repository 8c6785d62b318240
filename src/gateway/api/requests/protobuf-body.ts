/** Reads the fields of a protobuf request body. */
import { asBuffer } from '../../../base/index.js';
import { decodePublicRequest, hasUnknownFields, type PublicRequestName } from '../../../protocol/wire/index.js';
import { badRequest, checkedInteger, parsedJson, type RequestFieldReader } from './fields.js';

/** The generated decoder adds such a property for each optional field. */
const isDecoderInternal = (name: string): boolean => name.startsWith('_');

/** The decoder creates an empty list for each repeated field that was not sent. */
const isEmptyList = (value: unknown): boolean => Array.isArray(value) && value.length === 0;

/** The casts are safe because the decoder has checked the types. It treats a field of another type as unknown. */
export class ProtobufBody implements RequestFieldReader {
  private readonly consumedFieldNames: string[] = [];
  /** The number of fields that were sent and have not been read. */
  private unreadCount = 0;

  private constructor(private readonly message: Readonly<Record<string, unknown>>) {
    for (const name of Object.keys(message))
      if (!isDecoderInternal(name) && !isEmptyList(message[name])) this.unreadCount++;
  }

  static parse(kind: PublicRequestName, payload: Buffer): ProtobufBody {
    return new ProtobufBody(decodePublicRequest(kind, payload) as Record<string, unknown>);
  }

  nameOf(name: string): string {
    return name.replaceAll(/[A-Z]/g, (letter) => `_${letter.toLowerCase()}`);
  }

  private readField(name: string): unknown {
    const value = Object.hasOwn(this.message, name) ? this.message[name] : undefined;
    if (value !== undefined && !isEmptyList(value) && !this.consumedFieldNames.includes(name)) this.unreadCount--;
    this.consumedFieldNames.push(name);
    return value;
  }

  string(name: string): string | undefined {
    return this.readField(name) as string | undefined;
  }

  boolean(name: string): boolean | undefined {
    return this.readField(name) as boolean | undefined;
  }

  integer(name: string, min: number): number | undefined {
    const value = this.readField(name);
    return value === undefined ? undefined : checkedInteger(this, name, value, min);
  }

  bytes(name: string): Buffer | undefined {
    const value = this.readField(name) as Uint8Array | undefined;
    return value === undefined ? undefined : asBuffer(value);
  }

  /** Protobuf cannot distinguish an empty list from an absent one. */
  byteStrings(name: string): readonly Buffer[] {
    return ((this.readField(name) ?? []) as readonly Uint8Array[]).map(asBuffer);
  }

  json(name: string): unknown {
    const text = this.string(name);
    return text === undefined ? undefined : parsedJson(text, this.nameOf(name));
  }

  list(name: string): readonly (() => RequestFieldReader)[] | undefined {
    const items = this.readField(name) as readonly object[] | undefined;
    return items?.map((item) => () => new ProtobufBody(item as Record<string, unknown>));
  }

  nested(name: string): RequestFieldReader | undefined {
    const message = this.readField(name) as Record<string, unknown> | undefined;
    return message === undefined ? undefined : new ProtobufBody(message);
  }

  private firstUnreadField(): string | undefined {
    const { message, consumedFieldNames } = this;
    return Object.keys(message).find(
      (name) => !consumedFieldNames.includes(name) && !isDecoderInternal(name) && !isEmptyList(message[name]),
    );
  }

  hasUnreadFields(): boolean {
    return this.unreadCount > 0;
  }

  hasOnlyTimeout(): boolean {
    return (
      this.unreadCount ===
      Number(Object.hasOwn(this.message, 'timeoutMs') && !this.consumedFieldNames.includes('timeoutMs'))
    );
  }

  finish(): void {
    if (hasUnknownFields(this.message))
      throw badRequest(
        'the protobuf body has a field with an unknown number or the wrong type; compare it with service.proto',
      );
    const name = this.unreadCount > 0 ? this.firstUnreadField() : undefined;
    if (name === undefined) return;
    const validNames = [...new Set(this.consumedFieldNames)].map((fieldName) => this.nameOf(fieldName));
    throw badRequest(
      `field ${this.nameOf(name)} does not apply to this operation; valid fields: ${validNames.join(', ')}`,
    );
  }
}
