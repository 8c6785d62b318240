/** The version history of a key as nodes return it, in protobuf (src/protocol/proto/kv.proto). */
import { type StoredVersion, type StoredVersionList, typedMessages } from '../../proto/index.js';
import { decode, encode } from '../codecs/message-codec.js';

export { Mark, type StoredVersion } from '../../proto/index.js';

/** What a version in an ordered bucket keeps of the headers of its write. Feature `versionTraits`. */
export type VersionTraits = Pick<StoredVersion, 'isCreate' | 'ownTtlMs'>;

/** Only the traits that are set. */
export const traitsOf = ({
  isCreate,
  ownTtlMs,
}: {
  readonly isCreate?: boolean | null | undefined;
  readonly ownTtlMs?: number | null | undefined;
}): VersionTraits | undefined => (ownTtlMs ? { ownTtlMs } : isCreate ? { isCreate } : undefined);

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
