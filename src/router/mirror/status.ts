/** The status of a mirror, as reported by the node that follows the source. */
import { isObject } from '../../protocol/wire/index.js';

/** How often the source is asked whether the mirror has everything. */
export const catchUpCheckIntervalMs = 2000;

export type MirrorStatus = {
  readonly node: string;
  /** The time of the report by that node's clock, in milliseconds since 1970. */
  readonly saidMs: number;
  /** The wall-clock time up to which the mirror has all the source's changes; 0 if it never caught up. */
  readonly wholeMs: number;
  /** Incremented each time the mirror is confirmed to be caught up. */
  readonly confirmed: number;
  /** Whether a full copy is in progress, at the start or after a reset by the source. */
  readonly isCopying: boolean;
  /** The number of changes written since the node began to follow. */
  readonly changes: number;
  /** For an ordered bucket: the number of pages that the node has compared with the source. */
  readonly compared?: number;
  /** Why no changes arrive. */
  readonly problem?: string;
  /** The source has another history, and the mirror has stopped. */
  readonly isDiverged?: true;
};

export const encodeStatus = (status: MirrorStatus): string => JSON.stringify(status);

const numberOrZero = (value: unknown): number => (typeof value === 'number' ? value : 0);

export function decodeStatus(bytes: Buffer): MirrorStatus | undefined {
  const parsed: unknown = JSON.parse(bytes.toString());
  if (!isObject(parsed)) return undefined;
  const { node, saidMs, wholeMs, confirmed, isCopying, changes, compared, problem, isDiverged } = parsed;
  return {
    node: String(node),
    saidMs: numberOrZero(saidMs),
    wholeMs: numberOrZero(wholeMs),
    confirmed: numberOrZero(confirmed),
    isCopying: isCopying === true,
    changes: numberOrZero(changes),
    ...(typeof compared === 'number' && { compared }),
    ...(typeof problem === 'string' && { problem }),
    ...(isDiverged === true && { isDiverged }),
  };
}
