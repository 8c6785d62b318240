/**
 * Paces the deletion of replicas that have left this node. Deleting a key costs as much as sending it, and usually
 * nothing waits for it. So it runs at full speed on an idle node, and gives way to clients and to replicas that move.
 *
 * Invariant: concurrent removals take turns, so together they use no more time than one.
 */
import { type Clock, type ForegroundCounter, ForegroundPacer, type Pacer } from '../../../base/index.js';
import { minSnapshotShare } from '../../../storage/state-machine/index.js';

/** The share of the time that removals keep while they give way. */
const minRemovalShare = 0.05;
/** A move counts as this many client operations per slice, which is enough for the longest pause. */
const operationsPerMove = 100;

export type RemovalPacingDeps = {
  readonly clock: Clock;
  readonly demand: ForegroundCounter;
  /** Whether any replica of the cluster is moving. */
  readonly isMoving: () => boolean;
  /** Whether other work may be waiting for the removals. They then have the priority of a snapshot. */
  readonly isAwaited: () => boolean;
};

export class RemovalPacing {
  private readonly urgentPacer: Pacer;
  private readonly backgroundPacer: Pacer;
  private moveDemand = 0;
  /** Resolves when the last turn that was requested has ended. */
  private turnQueue: Promise<void> = Promise.resolve();

  constructor(private readonly deps: RemovalPacingDeps) {
    const { clock, demand } = deps;
    this.urgentPacer = new ForegroundPacer(clock, demand, minSnapshotShare);
    this.backgroundPacer = new ForegroundPacer(clock, () => demand() + this.moveDemand, minRemovalShare);
  }

  async run(remove: (pacer: Pacer) => Promise<void>): Promise<void> {
    let endTurn: (() => void) | undefined;
    const pace = async (): Promise<void> => {
      if (endTurn !== undefined) await this.pause();
      endTurn?.();
      endTurn = await this.takeTurn();
    };
    try {
      await remove({ pace });
    } finally {
      endTurn?.();
    }
  }

  private pause(): Promise<void> {
    if (this.deps.isAwaited()) return this.urgentPacer.pace();
    if (this.deps.isMoving()) this.moveDemand += operationsPerMove;
    return this.backgroundPacer.pace();
  }

  /** Resolves to the function that ends the turn. */
  private takeTurn(): Promise<() => void> {
    return new Promise((resolveStarted) => {
      this.turnQueue = this.turnQueue.then(() => new Promise<void>((resolveEnded) => resolveStarted(resolveEnded)));
    });
  }
}
