/** Versions of a value as nodes tell them, as protobuf (src/protocol/proto/kv.proto). */
import { emptyBytes } from '../../base/index.js';
import { encoded, messages } from '../proto/index.js';
import { KeyChange } from './key-change.js';
import { decode } from './message-codec.js';

export type Version = {
  readonly revision: number;
  /** Log time of the shard; 0: the bucket kept no versions when it was written. */
  readonly writtenAtMs: number;
  /** What it came of. */
  readonly kind: KeyChange;
  /** Empty where the key was removed. */
  readonly value: Buffer;
};

export type Versions = {
  /** The newest first. */
  readonly versions: readonly Version[];
  /** Older ones found no room. */
  readonly more: boolean;
};

export const encodeVersions = ({ versions, more }: Versions): Buffer =>
  encoded((writer) => messages.Versions.encode({ versions: [...versions], more }, writer));

/** Values are views. Throws BAD_REQUEST. */
export function decodeVersions(bytes: Buffer): Versions {
  const { versions, more } = decode(messages.Versions, bytes, 'the versions of a value do not read');
  return {
    versions: (versions ?? []).map(({ revision, writtenAtMs, kind, value }) => ({
      revision: revision ?? 0,
      writtenAtMs: writtenAtMs ?? 0,
      kind: (kind ?? KeyChange.Put) as KeyChange,
      value: (value ?? emptyBytes) as Buffer,
    })),
    more: more ?? false,
  };
}
