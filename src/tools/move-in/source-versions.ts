/** Translates the messages of a JetStream bucket into the versions of an ordered bucket. Pure. */
import { emptyBytes, messageTtlOf, RingraftError } from '../../base/index.js';
import type { BusHeaders, StreamMessage } from '../../protocol/transport/index.js';
import { KeyChange, type MapBucket, Mark, usualMarkerTtlMs, type Version } from '../../protocol/wire/index.js';

export type SourceVersion = Required<Version> & {
  readonly key: Buffer;
  /** When JetStream removes the message, in milliseconds since 1970; 0: never. */
  readonly endMs: number;
  /** The message has headers of the application, or is a marker with a payload. A version has no place for these. */
  readonly hasExtras: boolean;
};

type Rules = Pick<MapBucket, 'ttlMs' | 'markerTtlMs'>;

/** 0 means never, and undefined that the bucket's TTL applies. */
function ownTtlOf({ 'Nats-TTL': text }: BusHeaders, allowsTtl: boolean): number | undefined {
  if (text === undefined || !allowsTtl) return undefined;
  return text === 'never' ? 0 : Math.ceil(messageTtlOf(text) ?? 0) || undefined;
}

function changeOf(headers: BusHeaders, ownTtlMs: number | undefined, { ttlMs, markerTtlMs }: Rules) {
  const { 'KV-Operation': operation, 'Nats-Marker-Reason': reason } = headers;
  if (reason === 'MaxAge') return { kind: KeyChange.Expire, mark: Mark.Transient };
  if (operation === 'DEL' || reason === 'Remove') return { kind: KeyChange.Delete, mark: Mark.Plain };
  if (operation !== 'PURGE' && reason === undefined) return { kind: KeyChange.Put, mark: Mark.Plain };
  // A marker has no TTL of its own here, and must not go earlier than in the source.
  const isShortLived = Boolean(ownTtlMs) && (ownTtlMs as number) <= (markerTtlMs ?? usualMarkerTtlMs(ttlMs));
  return { kind: KeyChange.Delete, mark: isShortLived ? Mark.Transient : Mark.Purge };
}

export type Translation = {
  /** The subject of a key without the key. */
  readonly root: string;
  /** Otherwise JetStream has ignored the header `Nats-TTL`. */
  readonly allowsTtl: boolean;
  readonly rules: Rules;
};

/** Throws BAD_REQUEST for a message that is not of a key. */
export function versionOf(message: StreamMessage, { root, allowsTtl, rules }: Translation): SourceVersion {
  const { sequence: revision, subject, headers, payload } = message;
  const refused = (why: string) => new RingraftError('BAD_REQUEST', `revision ${revision} of the source ${why}`);
  if (!subject.startsWith(root)) throw refused(`has the subject ${subject}, which does not begin with ${root}`);
  if (headers === undefined) throw refused('has headers that are malformed or too long');
  const writtenAtMs = Math.floor(message.storedAtMs);
  const ownTtlMs = ownTtlOf(headers, allowsTtl);
  const ttlMs = ownTtlMs ?? rules.ttlMs;
  const { kind, mark } = changeOf(headers, ownTtlMs, rules);
  const value = kind === KeyChange.Put ? payload : emptyBytes;
  const hasExtras =
    value.length < payload.length || Object.keys(headers).some((name) => !/^(nats-|kv-operation$)/i.test(name));
  const key = Buffer.from(subject.slice(root.length));
  return { key, revision, writtenAtMs, kind, mark, value, endMs: ttlMs && writtenAtMs + ttlMs, hasExtras };
}
