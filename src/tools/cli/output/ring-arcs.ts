/** Formats and parses ranges (arcs) of the hash ring. */
import { RingraftError, systemShardId } from '../../../base/index.js';
import { formatRingPosition, type MapShard } from '../../../protocol/wire/index.js';

/** Formats `[start, end)` with inclusive bounds, such as `40000000-7fffffff`. */
export const formatArcRange = (start: number, end: number): string =>
  `${formatRingPosition(start)}-${formatRingPosition(end - 1)}`;

/** The system shard owns no range of the ring. */
export const arcText = ({ id, arcStart, arcEnd }: MapShard): string =>
  id === systemShardId ? 'system' : formatArcRange(arcStart, arcEnd);

/** Parses a ring position in the format that kvctl prints, such as `6c000000`. A leading `0x` is optional. */
export function parsePosition(text: string, label: string): number {
  const digits = /^(?:0x)?([0-9a-f]{8})$/i.exec(text.trim())?.[1];
  if (digits !== undefined) return Number.parseInt(digits, 16);
  throw new RingraftError(
    'BAD_REQUEST',
    `${label} must be a ring position of eight hex digits, such as 6c000000, not ${text}`,
  );
}
