/** The version history of a key as nodes return it, in protobuf (src/protocol/proto/kv.proto). */
import { type StoredVersion, type StoredVersionList, typedMessages } from '../../proto/index.js';
import { decode, encode } from '../codecs/message-codec.js';

export { Mark } from '../../proto/index.js';

/**
 * What a version in an ordered bucket keeps of the headers of its write, and whether any version follows
 * a gap in its key's history (feature `historyGaps`).
 */
export type VersionTraits = Pick<StoredVersion, 'isCreate' | 'ownTtlMs' | 'afterGap'>;

/** Only the traits that are set. */
export function traitsOf({
  isCreate,
  ownTtlMs,
  afterGap,
}: {
  readonly isCreate?: boolean | null | undefined;
  readonly ownTtlMs?: number | null | undefined;
  readonly afterGap?: boolean | null | undefined;
}): VersionTraits | undefined {
  const writeTraits = ownTtlMs ? { ownTtlMs } : isCreate ? { isCreate } : undefined;
  return afterGap ? { ...writeTraits, afterGap } : writeTraits;
}

/** Keeps `afterGap`. */
export const withoutTraits = ({ isCreate: _, ownTtlMs: __, ...baseVersion }: StoredVersion): StoredVersion =>
  baseVersion;

/** In the declarations of the package, `Version` is the SDK's type, so this one is declared under a longer name. */
export type { StoredVersion as Version };

export const encodeVersions = (list: StoredVersionList): Buffer => encode(typedMessages.Versions, list);

/** Values are views of the input. Throws BAD_REQUEST. */
export function decodeVersions(bytes: Buffer): StoredVersionList {
  const { versions, more } = decode(typedMessages.Versions, bytes, 'malformed list of versions');
  return {
    versions: versions.map(({ revision, writtenAtMs, kind, value, mark, ...traits }) => ({
      revision,
      writtenAtMs,
      kind,
      value,
      ...(mark ? { mark } : {}),
      ...traitsOf(traits),
    })),
    more,
  };
}
