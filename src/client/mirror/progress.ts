/** A mirror's progress in one shard. The record is written in the same log entry as the data that it describes. */
import { isObject } from '../../protocol/wire/index.js';

export type Progress = {
  /** Identifies the write, so that a follower that got no response can find out whether it happened. */
  readonly writer: string;
  /** The number of the newest page of changes that was at least partly written. */
  readonly page: number;
  /**
   * Every change up to this token is in every shard. It is undefined until a full copy has completed its first page.
   */
  readonly since: string | undefined;
  /** Some of the changes up to this token have been written. */
  readonly told: string | undefined;
  /**
   * The tokens as the source issued them. Below feature level 15, the fields `since` and `told` are converted to the
   * form of release 0.2, because a node of that release may take over as follower.
   */
  readonly withLineage?: { readonly since: string | undefined; readonly told: string | undefined } | undefined;
  /**
   * While there is no `since`: a resume token for the data that the mirror holds, used to detect that the source has
   * diverged.
   */
  readonly anchor?: string | undefined;
  /**
   * Whether a full copy is in progress. Keys with a revision of at most `floor` predate it and are deleted at its end.
   */
  readonly isCopying: boolean;
  /** The shard's revision at the start of the copy; undefined if no copy has started in it. */
  readonly floor: number | undefined;
  /**
   * Whether the source has flagged leased keys since the last copy began, so that this copy leaves none in the mirror.
   */
  readonly omitsLeased?: boolean;
  /** The greatest revision that the source has reported. */
  readonly sourceRevision?: number;
  /** In the first shard only: the source has another history, and the mirror has stopped. */
  readonly isDiverged?: true | undefined;
  /** In the first shard only: the next follower copies the source, whatever its history. */
  readonly isResyncAsked?: true;
  /** The bucket is being promoted, or has been. */
  readonly isEnded?: true;
};

export const noProgress: Progress = {
  writer: '',
  page: 0,
  since: undefined,
  told: undefined,
  isCopying: false,
  floor: undefined,
};

/**
 * A node of release 0.2 does not know about divergence and would continue and delete the data. So a diverged mirror is
 * also stored as ended, which such a node leaves alone.
 */
export function encodeProgress(progress: Progress): Buffer {
  const isResumable = progress.isDiverged === true && progress.isEnded !== true;
  return Buffer.from(JSON.stringify(isResumable ? { ...progress, isEnded: true, isResumable } : progress));
}

const tokenIn = (value: unknown): string | undefined => (typeof value === 'string' ? value : undefined);

/** Returns undefined if the bytes are not a progress record. */
export function decodeProgress(bytes: Buffer): Progress | undefined {
  let found: unknown;
  try {
    found = JSON.parse(bytes.toString());
  } catch {
    return undefined;
  }
  if (!isObject(found) || typeof found.writer !== 'string' || typeof found.page !== 'number') return undefined;
  const { writer, page, floor, sourceRevision, isDiverged, isResyncAsked, isEnded, withLineage } = found;
  return {
    writer,
    page,
    since: tokenIn(found.since),
    told: tokenIn(found.told),
    ...(isObject(withLineage) && {
      withLineage: { since: tokenIn(withLineage.since), told: tokenIn(withLineage.told) },
    }),
    anchor: tokenIn(found.anchor),
    isCopying: found.isCopying === true,
    floor: typeof floor === 'number' ? floor : undefined,
    omitsLeased: found.omitsLeased === true,
    sourceRevision: typeof sourceRevision === 'number' ? sourceRevision : 0,
    ...(isDiverged === true && { isDiverged }),
    ...(isResyncAsked === true && { isResyncAsked }),
    ...(isEnded === true && found.isResumable !== true && { isEnded }),
  };
}
