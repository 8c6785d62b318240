/** How long the disks of nodes take for a synced write of the log, as nodes tell each other and people. */

export type DiskSpeed = {
  /** The usual time of the last seconds in which the node wrote; null: it has not written for long enough. */
  readonly writeMs: number | null;
  /** Much longer than the others take, so that the node does not lead; or it was so a short time ago. */
  readonly isSlow: boolean;
};

/** With what the others take as far as the node knows; null: nobody has said it. */
export type ComparedDiskSpeed = DiskSpeed & { readonly othersWriteMs: number | null };

/** Below this no disk is called slow. */
const minSlowMs = 100;

/** Of a slow one. */
export function slowDiskWords(node: string, { writeMs, othersWriteMs }: ComparedDiskSpeed): string {
  const others = othersWriteMs === null ? '' : `, the others' ${othersWriteMs} ms`;
  const times = `its disk takes ${writeMs ?? 'unknown'} ms a write${others}`;
  if (writeMs === null || writeMs >= minSlowMs) return `${node}: ${times}`;
  return `${node}: its disk was slow and is watched before the node leads again; ${times.replace('its disk', 'it')} now`;
}
