/** The calls on one key: those that have their turn, and those that wait for it. */

import type { Fifo } from '../../../protocol/calls/index.js';
import {
  accessesOf,
  type Call,
  type CallTurn,
  type CurrentGet,
  OverlappingGets,
} from '../../../protocol/calls/index.js';

export const maxBatchCalls = 1000;
export const maxBatchBytes = 256 * 1024;

export class KeyQueue {
  next: KeyQueue | undefined = undefined;
  /** The number of calls that have their turn. */
  activeCount = 0;
  /** The call or batch that has the key to itself, if `activeCount` is not 0. */
  exclusiveTurn: CallTurn | undefined = undefined;
  /** May include settled calls. */
  waiting: Fifo<Call> | undefined = undefined;
  /** The turns of bulk calls, which may wait long for admission. */
  bulkTurns: CallTurn[] | undefined = undefined;
  /** A call that is not part of a bulk group has had to wait. */
  hasWaitingSingleCall = false;
  /** The sequence of the last multi-key call that has had to wait. */
  lastMultiKeySequence = 0;
  /** A mixed batch is being prepared, and no other turn may begin. */
  isReserved = false;
  /** A mixed batch has waited in vain for the calls that have their turn. */
  isStalled = false;
  onIdle: (() => void) | undefined = undefined;
  /** The get that the next one to have its turn would overlap with. */
  private lastGet: CurrentGet<unknown> | undefined = undefined;

  constructor(
    readonly bucket: string,
    public key: Buffer,
    readonly hash: number,
  ) {}

  get head(): Call | undefined {
    const { waiting } = this;
    while (waiting?.peek()?.isSettled) waiting.shift();
    return waiting?.peek();
  }

  permits(isWrite: boolean): boolean {
    return this.activeCount === 0 || (!isWrite && this.exclusiveTurn === undefined);
  }

  grantTurn(call: Call, isWrite: boolean, exclusiveTurn: CallTurn | undefined): void {
    if (this.activeCount === 0 || isWrite) this.lastGet = undefined;
    if (this.activeCount++ === 0 || exclusiveTurn !== undefined) this.exclusiveTurn = exclusiveTurn;
    const currentGet = isWrite || call.isInMixedBatch ? undefined : call.asCurrentGet;
    if (currentGet === undefined) return;
    if (this.lastGet !== undefined) OverlappingGets.link(this.lastGet, currentGet, exclusiveTurn !== undefined);
    this.lastGet = currentGet;
  }
}

export function queuesOf({ keyQueues }: Call): readonly KeyQueue[] {
  if (keyQueues === undefined) return [];
  return keyQueues instanceof KeyQueue ? [keyQueues] : (keyQueues as KeyQueue[]);
}

export const writesKeyOf = (call: Call, queue: KeyQueue): boolean =>
  accessesOf(call)[queuesOf(call).indexOf(queue)]?.isWrite === true;
