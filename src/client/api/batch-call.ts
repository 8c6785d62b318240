/** A batch request. It exists only in the body form: if NATS denies that, each operation is sent separately. */
import type { BusMessage } from '../../protocol/transport/index.js';
import { encodePublicRequest, isReadKind, type PublicKeyAnswer } from '../../protocol/wire/index.js';
import type { ApiCall, Outgoing } from './api-call.js';
import { type Place, protobufHeaders } from './key-call.js';
import { type KeyRequest, mayRepeat, requestOf } from './key-request.js';
import { decodeAnswer, errorOf, senseless } from './responses.js';

/** For admission control, a node counts this many operations of a batch as one request. */
const operationsPerRequest = 4;

export const batchSubject = ({ prefix, bucket }: Pick<Place, 'prefix' | 'bucket'>): string =>
  `${prefix}.batch.${bucket}`;

/**
 * Marks a write's error as `happened: 'unknown'`, because an earlier attempt may have taken effect and the error
 * describes only the last one. A CONFLICT is exempt: it is certain to be the outcome that the shard recorded.
 */
function afterUncertainAttempt({ operation }: KeyRequest, result: PublicKeyAnswer): PublicKeyAnswer {
  const { error } = result;
  if (!error || error.code === 'CONFLICT' || isReadKind(operation.kind)) return result;
  return { ...result, error: { ...error, happened: 'unknown' } };
}

export class BatchCall implements ApiCall<readonly PublicKeyAnswer[]> {
  readonly isWrite: boolean;
  readonly isRepeatable: boolean;
  readonly weight: number;
  readonly timeoutFactor = 4;

  constructor(
    private readonly place: Place,
    private readonly all: readonly KeyRequest[],
  ) {
    const writes = all.filter(({ operation }) => !isReadKind(operation.kind));
    this.isWrite = writes.length > 0;
    this.isRepeatable = all.every(mayRepeat);
    this.weight = Math.ceil(all.length / operationsPerRequest);
  }

  message(timeoutMs: number): Outgoing {
    const ops = this.all.map((asked) => {
      const { name, operation, options } = asked;
      const ownMs = Math.min(timeoutMs, Math.ceil(options.timeoutMs ?? timeoutMs));
      const request = requestOf(asked, isReadKind(operation.kind), ownMs);
      request.op = name;
      return request;
    });
    return {
      subject: batchSubject(this.place),
      payload: encodePublicRequest('KvBatchRequest', { ops }),
      headers: protobufHeaders,
    };
  }

  read(message: BusMessage, isUncertain: boolean): readonly PublicKeyAnswer[] {
    const subject = batchSubject(this.place);
    const { error, results } = decodeAnswer('KvBatchAnswer', message, subject, this.isWrite);
    if (error) throw errorOf(error, this.place.bucket);
    if (results?.length !== this.all.length) {
      throw senseless(subject, `${results?.length ?? 0} results for ${this.all.length} operations`, this.isWrite);
    }
    return isUncertain
      ? results.map((result, at) => afterUncertainAttempt(this.all[at] as KeyRequest, result))
      : results;
  }

  tryOtherForm(): boolean {
    const { forms, bucket } = this.place;
    forms.noteRefusal(bucket, batchSubject(this.place));
    return false;
  }
}
