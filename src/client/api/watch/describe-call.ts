/** The request for the description of a bucket. */
import { emptyBytes } from '../../../base/index.js';
import type { BusMessage } from '../../../protocol/transport/index.js';
import {
  decodeSourceDescription,
  nodeHeader,
  requestHeaders,
  type SourceDescription,
} from '../../../protocol/wire/index.js';
import type { OutgoingMessage } from '../exchange/api-call.js';
import { subjectTokensOf } from '../ranges/scan-call.js';
import { invalidResponseError, parseError, parseObject, toRingraftError } from '../responses.js';

export class DescribeCall {
  private isKeyForm = false;

  /** `key` goes into the subject if NATS denies the request for the whole bucket. */
  constructor(
    private readonly prefix: string,
    private readonly bucket: string,
    private readonly key: Buffer,
  ) {}

  buildMessage(_timeoutMs: number, heartbeatSubject: string, node: string | undefined): OutgoingMessage {
    const subject = `${this.prefix}.${node === undefined ? 'watch' : 'watch-at'}.${this.bucket}`;
    const headers = node === undefined ? {} : { [nodeHeader]: node };
    if (!this.isKeyForm)
      return { subject, payload: Buffer.from(JSON.stringify({ describe: true, beat: heartbeatSubject })), headers };
    const describeHeaders = { [requestHeaders.describe]: 'true', [requestHeaders.beat]: heartbeatSubject };
    return {
      subject: `${subject}.${subjectTokensOf(this.key)}>`,
      payload: emptyBytes,
      headers: { ...headers, ...describeHeaders },
    };
  }

  parseResponse(message: BusMessage): SourceDescription {
    const refusal = parseError(message);
    if (refusal !== undefined) throw toRingraftError(refusal, this.bucket);
    const description = decodeSourceDescription(parseObject(message.payload)?.description);
    if (description !== undefined) return description;
    throw invalidResponseError(`${this.prefix}.watch.${this.bucket}`, 'it has no description of the bucket', false);
  }

  tryOtherForm(): boolean {
    if (this.isKeyForm || subjectTokensOf(this.key) === '') return false;
    this.isKeyForm = true;
    return true;
  }
}
