/** The version history of a key as nodes return it, in protobuf (src/protocol/proto/kv.proto). */
import { emptyBytes } from '../../../base/index.js';
import { encodeWith, messages } from '../../proto/index.js';
import { decode } from '../codecs/message-codec.js';
import { KeyChange } from '../key-change.js';

/**
 * The kinds of marker that a removal leaves in an ordered bucket. The numbers are on the wire and on disk.
 * - `Plain` keeps the key's older versions. All others drop them.
 * - `Plain` and `Purge` stay for the bucket's TTL, and the others for its `markerTtlMs`.
 * - `Hidden` is for an expiry that leaves no trace in JetStream. Only Ringraft's own watchers see it.
 */
export const Mark = { Plain: 0, Purge: 1, Transient: 2, Hidden: 3 } as const;
export type Mark = (typeof Mark)[keyof typeof Mark];

/** What a version in an ordered bucket keeps of the headers of its write. Feature `versionTraits`. */
export type VersionTraits = {
  /** The value was written on the condition that its key had no revision. */
  readonly isCreate?: boolean;
  /** How long a transient marker stays, in place of the bucket's `markerTtlMs`. 0 means absent. */
  readonly ownTtlMs?: number;
};

/** Only the traits that are set. */
export const traitsOf = ({
  isCreate,
  ownTtlMs,
}: {
  readonly isCreate?: boolean | null | undefined;
  readonly ownTtlMs?: number | null | undefined;
}): VersionTraits | undefined => (ownTtlMs ? { ownTtlMs } : isCreate ? { isCreate } : undefined);

export type StoredVersion = VersionTraits & {
  readonly revision: number;
  /** The shard's log time of the write; 0: the bucket kept no history at that time. */
  readonly writtenAtMs: number;
  /** The kind of change that created the version. */
  readonly kind: KeyChange;
  /** Empty if the change removed the key. */
  readonly value: Buffer;
  /** Absent means `Plain`. */
  readonly mark?: Mark;
};

export const withoutTraits = ({ isCreate: _, ownTtlMs: __, ...baseVersion }: StoredVersion): StoredVersion =>
  baseVersion;

/** In the declarations of the package, `Version` is the SDK's type, so this one is declared under a longer name. */
export type { StoredVersion as Version };

export type StoredVersionList = {
  /** Newest first. */
  readonly versions: readonly StoredVersion[];
  /** Older versions exist that did not fit. */
  readonly more: boolean;
};

export const encodeVersions = ({ versions, more }: StoredVersionList): Buffer =>
  encodeWith((writer) => messages.Versions.encode({ versions: [...versions], more }, writer));

/** Values are views of the input. Throws BAD_REQUEST. */
export function decodeVersions(bytes: Buffer): StoredVersionList {
  const { versions, more } = decode(messages.Versions, bytes, 'malformed list of versions');
  return {
    versions: (versions ?? []).map(({ revision, writtenAtMs, kind, value, mark, ...traits }) => ({
      revision: revision ?? 0,
      writtenAtMs: writtenAtMs ?? 0,
      kind: (kind ?? KeyChange.Put) as KeyChange,
      value: (value ?? emptyBytes) as Buffer,
      ...(mark ? { mark: mark as Mark } : {}),
      ...traitsOf(traits),
    })),
    more: more ?? false,
  };
}
