/** The interface between a simulation and its workloads. */
import type { OperationRecord } from '../../../src/tools/linearizability/index.js';
import type { SimRunCounts } from '../run.js';
import type { SimNode } from '../world/sim-node.js';

/** Clients, with the checks of what they see. The methods are in the order of a run. */
export type Workload = {
  /** Starts the clients, before the first fault. */
  start?(): void;
  /** Called whenever an incarnation of a node begins to serve. */
  startOn?(node: SimNode): void;
  /** Called after every event of a node. Throws a `Violation` to end the run. */
  observe?(node: SimNode): void;
  /** Called after the faults are healed. The clients start no new operation. */
  stop?(): void;
  /** False while the run must wait for operations in flight. */
  readonly isIdle?: boolean;
  /** The final checks that send requests through Raft, and so come before the replicas are compared. */
  check?(): Promise<void>;
  /** The final checks that need a cluster at rest. They must have passed by `endMs`. */
  checkAtRest?(endMs: number): Promise<void>;
  /** Removes its patches of the product. It is also called after a failure. */
  close?(): void;
  /** Its fields of the run's result. */
  readonly counts?: Partial<SimRunCounts>;
  /** The operations that must be linearizable. */
  readonly history?: readonly OperationRecord[];
};

/** The workloads of one run. Each step visits them in the order of the list, which the digests depend on. */
export class WorkloadSet implements Required<Workload> {
  private readonly workloads: readonly Workload[];

  /** A workload that this run does not have is undefined. */
  constructor(workloads: readonly (Workload | undefined)[]) {
    this.workloads = workloads.filter((workload) => workload !== undefined);
  }

  start(): void {
    for (const workload of this.workloads) workload.start?.();
  }

  startOn(node: SimNode): void {
    for (const workload of this.workloads) workload.startOn?.(node);
  }

  observe(node: SimNode): void {
    for (const workload of this.workloads) workload.observe?.(node);
  }

  stop(): void {
    for (const workload of this.workloads) workload.stop?.();
  }

  get isIdle(): boolean {
    return this.workloads.every(({ isIdle }) => isIdle !== false);
  }

  async check(): Promise<void> {
    for (const workload of this.workloads) await workload.check?.();
  }

  async checkAtRest(endMs: number): Promise<void> {
    for (const workload of this.workloads) await workload.checkAtRest?.(endMs);
  }

  close(): void {
    for (const workload of this.workloads) workload.close?.();
  }

  get counts(): Partial<SimRunCounts> {
    return Object.assign({}, ...this.workloads.map(({ counts }) => counts));
  }

  get history(): readonly OperationRecord[] {
    return this.workloads.flatMap(({ history }) => history ?? []);
  }
}
