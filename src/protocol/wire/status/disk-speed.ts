/** Slow disk detection: the latency of synced log writes, as nodes report it to each other and to operators. */

export type DiskSpeed = {
  /**
   * The typical latency over the last seconds in which the node wrote; null: it has not yet written for long enough.
   */
  readonly writeMs: number | null;
  /** The disk is, or recently was, much slower than those of the other nodes, so the node does not lead. */
  readonly isSlow: boolean;
  /** A write does not return. The disk then counts as slow too, and `writeMs` is the wait so far. */
  readonly isStalled?: true;
};

/** `othersWriteMs` is the latency of the other nodes as this node knows it; null: none has reported it. */
export type ComparedDiskSpeed = DiskSpeed & { readonly othersWriteMs: number | null };

/** A disk with a latency below this is never considered slow. */
const minSlowWriteMs = 100;

/** Recognizes a `slowDiskMessage` among the manager's problems, which are only text. */
export const isSlowDiskMessage = (node: string, text: string): boolean => text.startsWith(`${node}: its disk `);

/** Describes a slow or stalled disk for the operator. */
export function slowDiskMessage(node: string, { writeMs, othersWriteMs, isStalled }: ComparedDiskSpeed): string {
  if (isStalled) return `${node}: its disk does not respond, so it cannot write its log. Check the disk`;
  const comparisonText = othersWriteMs === null ? '' : `, against ${othersWriteMs} ms on the other nodes`;
  const latencyText = `its disk takes ${writeMs ?? 'unknown'} ms per write${comparisonText}`;
  if (writeMs === null || writeMs >= minSlowWriteMs) return `${node}: ${latencyText}`;
  return `${node}: its disk was slow, and must stay fast for a while before the node leads again; now ${latencyText.replace('its disk', 'it')}`;
}
