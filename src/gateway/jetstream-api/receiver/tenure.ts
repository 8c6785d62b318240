/**
 * The contract between the election of the JetStream receiver and the code that writes in arrival order.
 *
 * Before its first write to a shard, a receiver *fences* the shard with its epoch. From then on the shard's log refuses
 * the writes of lower epochs. Writes that arrived before the fence may have been overtaken by a former receiver, so the
 * tenure decides which of them may still be executed.
 */

/** The outcome of a successful fence. */
export type Fence = {
  /** The epoch of the last receiver that wrote to the shard, or 0 if none has. */
  readonly formerEpoch: number;
  /** The log time between that write and the fence. Infinite if there was none. */
  readonly idleMs: number;
  /** The latest time at which the leader can have proposed the fence, on this node's monotonic clock. */
  readonly confirmedMs: number;
};

/** One node's time as the receiver. */
export type Tenure = {
  /** A positive safe integer. A fence succeeds only if the shard's epoch is lower. */
  readonly epoch: number;
  /** Whether a write that arrived at `arrivedMs` may be executed behind this fence. If not, it fails without effect. */
  admits(arrivedMs: number, fence: Fence): boolean;
  /** Called when a shard has refused a fence or a write, with the shard's epoch. */
  onFenced(epoch: number): void;
};

/** Accompanies each write from the moment it arrives. It is absent while every node receives. */
export type Arrival = { readonly tenure: Tenure; readonly arrivedMs: number };
