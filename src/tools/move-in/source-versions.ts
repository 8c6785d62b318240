/** Translates the messages of a JetStream bucket into the versions of an ordered bucket. Pure. */
import { emptyBytes, RingraftError } from '../../base/index.js';
import {
  type BusHeaders,
  isMarkerMessage,
  lifetimeMsOf,
  ownTtlMsOf,
  type StreamMessage,
  type StreamTtl,
} from '../../protocol/transport/index.js';
import { KeyChange, Mark, type Version, type VersionTraits } from '../../protocol/wire/index.js';

export type SourceVersion = Version & {
  readonly mark: Mark;
  readonly key: Buffer;
  /** When the first of the two buckets removes the version, in milliseconds since 1970; 0: never. */
  readonly endMs: number;
  /** The message has headers of the application, or is a marker with a payload or a longer TTL. A version has no place for these. */
  readonly hasExtras: boolean;
};

export type TranslationSettings = StreamTtl & {
  /** The subject of a key without the key. */
  readonly keySubjectPrefix: string;
  /** How long the copy keeps a transient marker. */
  readonly markerTtlMs: number;
};

function changeOf(
  headers: BusHeaders,
  translation: TranslationSettings,
): Pick<SourceVersion, 'kind' | 'mark'> & VersionTraits {
  const isCreate = headers['Nats-Expected-Last-Subject-Sequence'] === '0';
  if (!isMarkerMessage(headers)) return { kind: KeyChange.Put, mark: Mark.Plain, ...(isCreate && { isCreate }) };
  const { 'KV-Operation': operation, 'Nats-Marker-Reason': reason } = headers;
  if (reason === 'MaxAge') return { kind: KeyChange.Expire, mark: Mark.Transient };
  if (operation === 'DEL' || reason === 'Remove') return { kind: KeyChange.Delete, mark: Mark.Plain };
  const ownTtlMs = ownTtlMsOf(headers, translation);
  return ownTtlMs
    ? { kind: KeyChange.Delete, mark: Mark.Transient, ownTtlMs }
    : { kind: KeyChange.Delete, mark: Mark.Purge };
}

/** Throws BAD_REQUEST for a message that is not of a key. */
export function versionOf(message: StreamMessage, translation: TranslationSettings): SourceVersion {
  const { keySubjectPrefix, ttlMs: bucketTtlMs, markerTtlMs } = translation;
  const { sequence: revision, subject, headers, payload } = message;
  const refusal = (reason: string) => new RingraftError('BAD_REQUEST', `revision ${revision} of the source ${reason}`);
  if (!subject.startsWith(keySubjectPrefix)) {
    throw refusal(
      `has the subject ${subject}, which does not begin with ${keySubjectPrefix}, so it is not a key and cannot be copied. If you do not need it, purge that subject from the stream, and run this again`,
    );
  }
  const key = Buffer.from(subject.slice(keySubjectPrefix.length));
  if (headers === undefined) {
    throw refusal(
      `has headers that are malformed or too long, so key ${key} cannot be copied. If you do not need its history, save its value, purge the key in JetStream, put the value back, and run this again`,
    );
  }
  const writtenAtMs = Math.floor(message.storedAtMs);
  const { kind, mark, ...traits } = changeOf(headers, translation);
  const sourceTtlMs = lifetimeMsOf(headers, translation);
  const targetTtlMs =
    kind === KeyChange.Put || traits.ownTtlMs ? sourceTtlMs : mark === Mark.Transient ? markerTtlMs : bucketTtlMs;
  const ttlMs = Math.min(sourceTtlMs || targetTtlMs, targetTtlMs || sourceTtlMs);
  const value = kind === KeyChange.Put ? payload : emptyBytes;
  const hasExtras =
    ttlMs !== sourceTtlMs ||
    value.length < payload.length ||
    Object.keys(headers).some((name) => !/^(nats-|kv-operation$)/i.test(name));
  return { key, revision, writtenAtMs, kind, mark, ...traits, value, endMs: ttlMs && writtenAtMs + ttlMs, hasExtras };
}
