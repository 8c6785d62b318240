/**
 * The set of active link faults, applied through one back end.
 *
 * Invariants:
 * 1. Changes are serialized: the back end never sees two at once.
 * 2. A fault is listed exactly when it is active. One that the back end fails to apply is rolled back.
 */
import { RingraftError } from '../../base/index.js';
import type { LinkBackEnd } from './link-back-end.js';
import { checkEffect, isSameLink, shapeOf } from './shaping.js';
import type { FaultControl, Link, LinkFault, ProbeResult } from './types.js';

export class LinkFaults implements FaultControl {
  private faults: readonly LinkFault[] = [];
  private lastChange: Promise<unknown> = Promise.resolve();

  constructor(
    private readonly backEnd: LinkBackEnd,
    private readonly prober: Pick<FaultControl, 'probe'>,
  ) {}

  inject(fault: LinkFault): Promise<void> {
    return this.serialize(async () => {
      if (this.faults.some(({ id }) => id === fault.id)) {
        throw new RingraftError('CONFLICT', `fault ${fault.id} already exists`, { fields: { id: fault.id } });
      }
      this.checkLinksExist(fault.effects);
      for (const { effect } of fault.effects) checkEffect(effect);
      await this.backEnd.checkSupported(fault.effects);
      await this.replaceFaults([...this.faults, fault]);
    });
  }

  remove(id: string): Promise<boolean> {
    return this.serialize(async () => {
      const remainingFaults = this.faults.filter((fault) => fault.id !== id);
      if (remainingFaults.length === this.faults.length) return false;
      await this.replaceFaults(remainingFaults);
      return true;
    });
  }

  heal(): Promise<number> {
    return this.serialize(async () => {
      const { length } = this.faults;
      await this.replaceFaults([]);
      return length;
    });
  }

  async list(): Promise<readonly LinkFault[]> {
    return this.faults;
  }

  reset(links: readonly Link[]): Promise<number> {
    return this.serialize(async () => {
      this.checkLinksExist(links);
      return this.backEnd.reset(links);
    });
  }

  probe(timeoutMs: number, bytes?: number): Promise<readonly ProbeResult[]> {
    return this.prober.probe(timeoutMs, bytes);
  }

  private serialize<T>(work: () => Promise<T>): Promise<T> {
    const result = this.lastChange.then(work);
    this.lastChange = result.catch(() => {});
    return result;
  }

  private async replaceFaults(nextFaults: readonly LinkFault[]): Promise<void> {
    try {
      await this.apply(nextFaults);
    } catch (error) {
      // Rolls back the partial change. A rollback error is ignored, because the original error is more informative.
      await this.apply(this.faults).catch(() => {});
      throw error;
    }
    this.faults = nextFaults;
  }

  private apply(faults: readonly LinkFault[]): Promise<void> {
    return this.backEnd.apply(this.backEnd.links.map((link) => ({ ...link, shape: shapeOf(link, faults) })));
  }

  private checkLinksExist(links: readonly Link[]): void {
    for (const link of links) {
      if (this.backEnd.links.some((knownLink) => isSameLink(knownLink, link))) continue;
      throw new RingraftError('BAD_REQUEST', `link ${link.from} -> ${link.to} not found`);
    }
  }
}
