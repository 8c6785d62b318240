/**
 * Paces the deletion of replicas that have left this node. Deleting a key costs as much as sending it, and usually
 * nothing waits for it. So it runs at full speed on an idle node, and gives way to clients and to replicas that move.
 *
 * Invariant: concurrent removals take turns, so together they use no more time than one.
 */
import { type Clock, type Demand, ForegroundPacer, type Pacer } from '../../../base/index.js';
import { minSnapshotShare } from '../../../storage/state-machine/index.js';

/** The share of the time that removals keep while they give way. */
const minRemovalShare = 0.05;
/** A move counts as this many client operations per slice, which is enough for the longest pause. */
const operationsOfMove = 100;

export type RemovalPacingParts = {
  readonly clock: Clock;
  readonly demand: Demand;
  /** Whether any replica of the cluster is moving. */
  readonly isMoving: () => boolean;
  /** Whether other work may be waiting for the removals. They then have the priority of a snapshot. */
  readonly isAwaited: () => boolean;
};

export class RemovalPacing {
  private readonly awaited: Pacer;
  private readonly yielding: Pacer;
  private moveDemand = 0;
  /** Resolves when the last turn that was requested has ended. */
  private turns: Promise<void> = Promise.resolve();

  constructor(private readonly parts: RemovalPacingParts) {
    const { clock, demand } = parts;
    this.awaited = new ForegroundPacer(clock, demand, minSnapshotShare);
    this.yielding = new ForegroundPacer(clock, () => demand() + this.moveDemand, minRemovalShare);
  }

  async run(remove: (work: Pacer) => Promise<void>): Promise<void> {
    let endTurn: (() => void) | undefined;
    const rest = async (): Promise<void> => {
      if (endTurn !== undefined) await this.pause();
      endTurn?.();
      endTurn = await this.takeTurn();
    };
    try {
      await remove({ rest });
    } finally {
      endTurn?.();
    }
  }

  private pause(): Promise<void> {
    if (this.parts.isAwaited()) return this.awaited.rest();
    if (this.parts.isMoving()) this.moveDemand += operationsOfMove;
    return this.yielding.rest();
  }

  /** Resolves to the function that ends the turn. */
  private takeTurn(): Promise<() => void> {
    return new Promise((begin) => {
      this.turns = this.turns.then(() => new Promise<void>((end) => begin(end)));
    });
  }
}
