/** How a mirror does, as the node that follows says it. */
import { isObject } from '../../protocol/wire/index.js';

export type MirrorStatus = {
  readonly node: string;
  /** By that node's clock, milliseconds since 1970. */
  readonly saidMs: number;
  /** All that the source had then is here; 0: that was never so. */
  readonly wholeMs: number;
  /** Rises each time that is found to be so. */
  readonly confirmed: number;
  /** What there was when it began, or after the source had forgotten something, is still on its way. */
  readonly isCopying: boolean;
  /** Since the node began to follow. */
  readonly changes: number;
  /** Why nothing comes. */
  readonly problem?: string;
  /** The source has another history, and the mirror has stopped. */
  readonly isDiverged?: true;
};

export const encodeStatus = (status: MirrorStatus): string => JSON.stringify(status);

const count = (value: unknown): number => (typeof value === 'number' ? value : 0);

export function decodeStatus(bytes: Buffer): MirrorStatus | undefined {
  const found: unknown = JSON.parse(bytes.toString());
  if (!isObject(found)) return undefined;
  const { node, saidMs, wholeMs, confirmed, isCopying, changes, problem, isDiverged } = found;
  return {
    node: String(node),
    saidMs: count(saidMs),
    wholeMs: count(wholeMs),
    confirmed: count(confirmed),
    isCopying: isCopying === true,
    changes: count(changes),
    ...(typeof problem === 'string' && { problem }),
    ...(isDiverged === true && { isDiverged }),
  };
}
