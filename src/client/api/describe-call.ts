/** A mirror's request for the description of its source. */
import type { BusMessage } from '../../protocol/transport/index.js';
import { decodeDescription, nodeHeader, type SourceDescription } from '../../protocol/wire/index.js';
import type { Outgoing } from './api-call.js';
import { errorIn, errorOf, parseObject } from './responses.js';

export class DescribeCall {
  constructor(
    private readonly prefix: string,
    private readonly bucket: string,
  ) {}

  message(_timeoutMs: number, beat: string, node: string | undefined): Outgoing {
    const subject = `${this.prefix}.${node === undefined ? 'watch' : 'watch-at'}.${this.bucket}`;
    const payload = Buffer.from(JSON.stringify({ describe: true, beat }));
    return { subject, payload, headers: node === undefined ? {} : { [nodeHeader]: node } };
  }

  /** Returns undefined if the node runs release 0.2, which rejects the field `describe`. Throws any other error. */
  read(message: BusMessage): SourceDescription | undefined {
    const refusal = errorIn(message);
    if (refusal === undefined) return decodeDescription(parseObject(message.payload)?.description);
    const error = errorOf(refusal, this.bucket);
    if (error.code === 'BAD_REQUEST') return undefined;
    throw error;
  }

  /** Always false: this request has no per-key form for a login that is limited to some keys. */
  tryOtherForm(): boolean {
    return false;
  }
}
