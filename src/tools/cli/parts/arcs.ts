/** Arcs of the ring as people read them. */
import { RingraftError, systemShardId } from '../../../base/index.js';
import { type MapShard, positionText } from '../../../protocol/wire/index.js';

/** Of `[start, end)`, with both ends within: `40000000-7fffffff`. */
export const arcRange = (start: number, end: number): string => `${positionText(start)}-${positionText(end - 1)}`;

/** The system shard has no part of the ring. */
export const arcText = ({ id, arcStart, arcEnd }: MapShard): string =>
  id === systemShardId ? 'system' : arcRange(arcStart, arcEnd);

/** As they are shown: `6c000000`, with `0x` or without. */
export function parsePosition(text: string, what: string): number {
  const digits = /^(?:0x)?([0-9a-f]{8})$/i.exec(text.trim())?.[1];
  if (digits !== undefined) return Number.parseInt(digits, 16);
  throw new RingraftError('BAD_REQUEST', `${what} is a position of eight hex digits, such as 6c000000, not ${text}`);
}
