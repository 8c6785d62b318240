/** What an endpoint is: how its requests look in each form, and what is to be done about one. */
import type { Clock } from '../../base/index.js';
import type { RingraftClient } from '../../client/direct/index.js';
import type { BusMessage } from '../../protocol/transport/index.js';
import type { PublicRequestName } from '../../protocol/wire/index.js';
import type { Watches } from '../watch/index.js';
import type { Answer, Form } from './answer.js';
import type { Fields } from './fields.js';
import type { Keepalives } from './keepalives.js';
import type { LongRequest } from './long-request.js';
import type { RangeReads } from './range-reads.js';
import type { RawShape } from './raw-request.js';

/** What work is done with. */
export type Serving = {
  readonly client: RingraftClient;
  readonly clock: Clock;
  readonly maxPayloadBytes: number;
  readonly watches: Pick<Watches, 'ask'>;
  readonly beats: Keepalives;
  readonly ranges: RangeReads;
};

/** A request that was understood; nothing has happened yet. */
export type Work = {
  /** In requests with one key: what it counts for among those under way. */
  readonly weight: number;
} & (
  | { readonly run: (serving: Serving) => Promise<Answer> }
  /** Tells the request its answer when there is one, which may take minutes. Does not throw once it has begun. */
  | { readonly wait: (serving: Serving, request: LongRequest) => void }
);

export type Endpoint = {
  readonly name: string;
  /** A read that nobody waits for is not done. */
  readonly isRead: boolean;
  /** undefined: the bucket alone stands in the subject, and the rest in the body. */
  readonly raw: RawShape | undefined;
  readonly message: PublicRequestName;
  /** It waits for long: it has a place among others like it, and takes none of those that work. */
  readonly waits?: true;
  /** It reads many keys, and is admitted by `RangeReads`. */
  readonly readsRange?: true;
  /** Every node hears it, and the one that `Kv-Node` names answers: for whoever knows of another one that is silent. Without that any one does. */
  readonly isForOne?: true;
  /** The subject says which keys the body may name: `kv.<name>` any, `kv.<name>.<bucket>` those of a bucket, and a prefix may follow. */
  readonly limitsKeys?: true;
  /** A JSON body is searched for a field that is given twice: a second list would replace the first. */
  readonly refusesRepeatedFields?: true;
  /** No body at all is a request, too. */
  readonly mayBeEmpty: boolean;
  /** Throws BAD_REQUEST, also for fields that mean nothing here. */
  readonly prepare: (
    fields: Fields,
    bucket: string,
    form: Form,
    prefix: Buffer,
    headers: BusMessage['headers'],
  ) => Work;
};
