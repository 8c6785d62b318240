/** The request for the description of a bucket. */
import { emptyBytes } from '../../base/index.js';
import type { BusMessage } from '../../protocol/transport/index.js';
import { decodeDescription, nodeHeader, requestHeaders, type SourceDescription } from '../../protocol/wire/index.js';
import type { Outgoing } from './api-call.js';
import { errorIn, errorOf, parseObject } from './responses.js';
import { tokensOf } from './scan-call.js';

export class DescribeCall {
  private isInSubject = false;

  /** `key` goes into the subject if NATS denies the request for the whole bucket. */
  constructor(
    private readonly prefix: string,
    private readonly bucket: string,
    private readonly key: Buffer,
  ) {}

  message(_timeoutMs: number, beat: string, node: string | undefined): Outgoing {
    const subject = `${this.prefix}.${node === undefined ? 'watch' : 'watch-at'}.${this.bucket}`;
    const headers = node === undefined ? {} : { [nodeHeader]: node };
    if (!this.isInSubject) return { subject, payload: Buffer.from(JSON.stringify({ describe: true, beat })), headers };
    const fields = { [requestHeaders.describe]: 'true', [requestHeaders.beat]: beat };
    return { subject: `${subject}.${tokensOf(this.key)}>`, payload: emptyBytes, headers: { ...headers, ...fields } };
  }

  /** Returns undefined if the node runs release 0.2, which rejects the field `describe`. Throws any other error. */
  read(message: BusMessage): SourceDescription | undefined {
    const refusal = errorIn(message);
    if (refusal === undefined) return decodeDescription(parseObject(message.payload)?.description);
    const error = errorOf(refusal, this.bucket);
    if (error.code === 'BAD_REQUEST') return undefined;
    throw error;
  }

  tryOtherForm(): boolean {
    if (this.isInSubject || tokensOf(this.key) === '') return false;
    this.isInSubject = true;
    return true;
  }
}
