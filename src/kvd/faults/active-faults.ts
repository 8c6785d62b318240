/** The injected faults that are active on this node, and the numbers of writes that they have affected. */

import type { NodeFaults } from '../../protocol/node-faults/index.js';
import { mergeNodeFaults } from '../../protocol/node-faults/index.js';

export class ActiveFaults {
  private faults: NodeFaults = {};
  private readonly listeners: (() => void)[] = [];
  refusedWrites = 0;
  delayedWrites = 0;

  get all(): NodeFaults {
    return this.faults;
  }

  get isDiskFull(): boolean {
    return this.faults.disk?.full === true;
  }

  get writeDelayMs(): number {
    return this.faults.disk?.writeDelayMs ?? 0;
  }

  get clockOffsetMs(): number {
    return this.faults.clockOffsetMs ?? 0;
  }

  /** Replaces all active faults. Returns whether that changed anything. */
  replace(faults: NodeFaults): boolean {
    const mergedFaults = mergeNodeFaults([faults]);
    if (JSON.stringify(mergedFaults) === JSON.stringify(this.faults)) return false;
    this.faults = mergedFaults;
    for (const listener of this.listeners) listener();
    return true;
  }

  onChange(listener: () => void): void {
    this.listeners.push(listener);
  }
}
