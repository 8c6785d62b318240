/** A mirror's progress in one shard. The record is written in the same log entry as the data that it describes. */
import { isObject, type JsonRequestFields } from '../../protocol/wire/index.js';

/** The part of the progress that only the mirror of an ordered bucket has. */
export type OrderedProgress = {
  /** The bucket's newest revision. `since` may be of a page that goes further. */
  readonly copiedUpTo: number;
  /** The newest version of some key here may be one that the source has superseded, whose TTL and lease are unknown. */
  readonly hasSuperseded: boolean;
  /** The source's `purgeNumber` when it was last seen. */
  readonly purgeNumber: number;
  /** The mirror may have versions that the source has removed, and that no running comparison is sure to find. */
  readonly isComparisonDue: boolean;
  /** Present while a comparison runs: the revision that it has reached. */
  readonly comparedUpTo?: number | undefined;
  /** The bucket is to be replaced by an empty one. That cannot be called off, so it cannot be promoted. */
  readonly isRenewing?: true;
};

/** Identifies the shards of a cluster map. */
export type MirrorShardLayout = { readonly generation: number; readonly shards: number };

export type MirrorProgress = {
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
  /** Whether the last copy leaves out leased keys. The mirror of a stored record without this flag is copied again. */
  readonly omitsLeased?: boolean;
  /** The greatest revision that the source has reported. */
  readonly sourceRevision?: number;
  /** In the first shard, and those split from it: the source has another history, and the mirror has stopped. */
  readonly isDiverged?: true | undefined;
  /** In the first shard, and those split from it: the next follower copies the source, whatever its history. */
  readonly isResyncAsked?: true;
  /** The bucket is being promoted, or has been. */
  readonly isEnded?: true;
  readonly ordered?: OrderedProgress;
  /** The shards that the writer knew. Absent if none had been split, and in some stored records. */
  readonly layout?: MirrorShardLayout;
};

export const noProgress: MirrorProgress = {
  writer: '',
  page: 0,
  since: undefined,
  told: undefined,
  isCopying: false,
  floor: undefined,
};

export const encodeProgress = (progress: MirrorProgress): Buffer => Buffer.from(JSON.stringify(progress));

const asToken = (value: unknown): string | undefined => (typeof value === 'string' ? value : undefined);

function parseOrderedProgress(parsed: JsonRequestFields): OrderedProgress {
  const { copiedUpTo, hasSuperseded, purgeNumber, isComparisonDue, comparedUpTo, isRenewing } = parsed;
  return {
    copiedUpTo: Number(copiedUpTo),
    hasSuperseded: hasSuperseded === true,
    purgeNumber: Number(purgeNumber),
    isComparisonDue: isComparisonDue === true,
    ...(typeof comparedUpTo === 'number' && { comparedUpTo }),
    ...(isRenewing === true && { isRenewing }),
  };
}

/**
 * Returns undefined if the bytes are not a progress record. Two forms are only read: a record whose tokens lack their
 * lineage has the whole ones in `withLineage`, and one with `isResumable` is diverged rather than ended.
 */
export function decodeProgress(bytes: Buffer): MirrorProgress | undefined {
  let parsed: unknown;
  try {
    parsed = JSON.parse(bytes.toString());
  } catch {
    return undefined;
  }
  if (!isObject(parsed) || typeof parsed.writer !== 'string' || typeof parsed.page !== 'number') return undefined;
  const { writer, page, floor, sourceRevision, isDiverged, isResyncAsked, isEnded, withLineage, layout } = parsed;
  const tokens = isObject(withLineage) ? withLineage : parsed;
  return {
    writer,
    page,
    since: asToken(tokens.since),
    told: asToken(tokens.told),
    anchor: asToken(parsed.anchor),
    isCopying: parsed.isCopying === true,
    floor: typeof floor === 'number' ? floor : undefined,
    omitsLeased: parsed.omitsLeased === true,
    sourceRevision: typeof sourceRevision === 'number' ? sourceRevision : 0,
    ...(isDiverged === true && { isDiverged }),
    ...(isResyncAsked === true && { isResyncAsked }),
    ...(isEnded === true && parsed.isResumable !== true && { isEnded }),
    ...(isObject(parsed.ordered) && { ordered: parseOrderedProgress(parsed.ordered) }),
    ...(isObject(layout) && { layout: { generation: Number(layout.generation), shards: Number(layout.shards) } }),
  };
}
