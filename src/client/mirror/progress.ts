/** How far a mirror is in one shard: a record that is written in one log entry with the data that it describes. */
import { isObject } from '../../protocol/wire/index.js';

export type Progress = {
  /** Identifies the write, so that a follower that got no response can find out whether it happened. */
  readonly writer: string;
  /** Pages of changes are numbered; this is the newest of which something was written here. */
  readonly page: number;
  /** Every change up to this token is in every shard. undefined: a copy has not got past its first page. */
  readonly since: string | undefined;
  /** Some changes up to this token are here. */
  readonly told: string | undefined;
  /** Below feature level 15, `since` and `told` have the form of release 0.2, whose nodes may take over. These are the tokens as they came. */
  readonly withLineage?: { readonly since: string | undefined; readonly told: string | undefined } | undefined;
  /** While there is no `since`: a token of the history that the mirror's data belong to. */
  readonly anchor?: string | undefined;
  /** A full copy is under way. Keys whose revision is at most `floor` are from before it, and are deleted at its end. */
  readonly isCopying: boolean;
  /** undefined: nothing of this copy is here. */
  readonly floor: number | undefined;
  /** The source has flagged leased keys since the last copy began, so that copy leaves none here. */
  readonly omitsLeased?: boolean;
  /** The greatest revision that the source has reported. */
  readonly sourceRevision?: number;
  /** In the first shard only: the source has another history, and the mirror has stopped. */
  readonly isDiverged?: true | undefined;
  /** In the first shard only: the next follower copies the source, whatever its history. */
  readonly isResyncAsked?: true;
  /** The bucket is being promoted, or was. */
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

/** A node of release 0.2 knows no divergence, and would go on and delete the data. It leaves a mirror alone that looks ended. */
export function encodeProgress(progress: Progress): Buffer {
  const isResumable = progress.isDiverged === true && progress.isEnded !== true;
  return Buffer.from(JSON.stringify(isResumable ? { ...progress, isEnded: true, isResumable } : progress));
}

const tokenIn = (value: unknown): string | undefined => (typeof value === 'string' ? value : undefined);

/** undefined: the bytes are no progress record. */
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
