/** Protobuf messages to bytes and back, by the generated code. */
import { messageOf, RingraftError } from '../../base/index.js';
import { encoded, type Reader, type Writer } from '../proto/index.js';

type Decoder<Message> = { decode(payload: Uint8Array | InstanceType<typeof Reader>): Message };
type Codec<Message> = Decoder<Message> & {
  encode(message: Message, writer: InstanceType<typeof Writer>): unknown;
};

/**
 * For messages whose fields are named as those of the domain type are: the generated code speaks of the same shapes with weaker types.
 * Absent fields have their defaults on the prototype, so what was decoded is used as it is, without a copy.
 */
export const codec = <Message>(generated: unknown): Codec<Message> => generated as Codec<Message>;

export const encode = <Message>(kind: Codec<Message>, message: Message): Buffer =>
  encoded((writer) => kind.encode(message, writer));

/** Bytes in the message are views. Throws BAD_REQUEST, which begins with the complaint, for bytes that are no such message. */
export function decode<Message>(
  kind: Decoder<Message>,
  payload: Uint8Array | InstanceType<typeof Reader>,
  complaint: string,
): Message {
  try {
    return kind.decode(payload);
  } catch (cause) {
    throw new RingraftError('BAD_REQUEST', `${complaint}: ${messageOf(cause)}`, { cause });
  }
}
