/**
 * Supervises the processes of a multi-process kvd, one per node, and restarts them.
 *
 * Invariants:
 * 1. A node has at most one process.
 * 2. A new sibling is started only once the first node is serving, so a kvd that is rejected adds no node to the
 *    cluster.
 * 3. If a node that has never served exits because of its configuration or a locked directory, all nodes stop. After
 *    any other exit it is restarted with exponential backoff.
 * 4. Once every node's latest start has been refused in that way, the supervisor exits too.
 */
import { assertNever, Backoff, type NodeId, type Runtime, type Timer } from '../../../base/index.js';
import type { NodeStatus } from '../../../protocol/wire/index.js';
import { exitCodes } from '../exit-codes.js';
import type { NodeProcessSpec } from './node-processes.js';
import type { ChildMessage } from './parent-link.js';

const restartBackoff = new Backoff(250, 30_000);
/** The backoff is reset after a process has run for this long. */
const stableUptimeMs = 60_000;
/** A node that takes longer to report its status counts as silent. */
const statusTimeoutMs = 800;

/** A process's exit code, or the signal that ended it. */
export type ExitStatus = number | NodeJS.Signals;

const isStartRefusal = (exitStatus: ExitStatus): exitStatus is number =>
  exitStatus === exitCodes.usage || exitStatus === exitCodes.locked;

export type ChildEvents = { onMessage(message: ChildMessage): void; onExit(exitStatus: ExitStatus): void };
export type SupervisedChild = {
  readonly pid: number | undefined;
  signal(signal: NodeJS.Signals): void;
  requestStatus(): void;
};

export type SupervisorDeps = Pick<Runtime, 'clock' | 'logger'> & {
  /** Must not emit an event before it returns. */
  readonly startChild: (processSpec: NodeProcessSpec, events: ChildEvents) => SupervisedChild;
};

/** `status` is undefined if the node is not serving or does not respond. */
export type ChildStatus = { readonly nodeId: NodeId; readonly status: NodeStatus | undefined };

type ChildSlot = {
  readonly processSpec: NodeProcessSpec;
  child: SupervisedChild | undefined;
  restartTimer: Timer | undefined;
  retries: number;
  hasServed: boolean;
  hasLeft: boolean;
  /** The node last exited because of its configuration, its directory or its name, and has not served since. */
  wasStartRefused: boolean;
  /** The callers that wait for the node's status. They share one request. */
  readonly statusWaiters: Set<(status: NodeStatus | undefined) => void>;
};

export class NodeProcessSupervisor {
  private readonly slots: readonly ChildSlot[];
  private exitCode: number = exitCodes.stopped;
  private onAllExited: (exitCode: number) => void = () => {};
  isStopping = false;

  constructor(
    private readonly deps: SupervisorDeps,
    processSpecs: readonly NodeProcessSpec[],
  ) {
    const initialState = {
      child: undefined,
      restartTimer: undefined,
      retries: 0,
      hasServed: false,
      hasLeft: false,
      wasStartRefused: false,
    };
    this.slots = processSpecs.map((processSpec) => ({ ...initialState, processSpec, statusWaiters: new Set() }));
  }

  /** Resolves with the overall exit code once the supervisor has stopped and no process is left. */
  run(): Promise<number> {
    return new Promise((resolve) => {
      this.onAllExited = resolve;
      if (this.isStopping) resolve(this.exitCode);
      else for (const slot of this.slots) if (slot.processSpec.role !== 'new') this.start(slot);
    });
  }

  stop(): void {
    if (this.isStopping) return;
    this.isStopping = true;
    for (const { child, restartTimer } of this.slots) {
      restartTimer?.cancel();
      child?.signal('SIGTERM');
    }
    this.finishIfAllExited();
  }

  /** Makes every node reload its credentials. A process that has no signal handler yet ends, and is restarted. */
  reload(): void {
    if (!this.isStopping) for (const { child } of this.slots) child?.signal('SIGHUP');
  }

  /** Kills all children when the supervisor exits abruptly. A hung child would not notice its exit. */
  kill(): void {
    for (const { child } of this.slots) child?.signal('SIGKILL');
  }

  /** The status of every node that has not left the cluster. */
  childStatuses(): Promise<readonly ChildStatus[]> {
    const activeSlots = this.slots.filter(({ hasLeft }) => !hasLeft);
    return Promise.all(
      activeSlots.map(async (slot) => ({ nodeId: slot.processSpec.nodeId, status: await this.statusOf(slot) })),
    );
  }

  private statusOf({ child, statusWaiters }: ChildSlot): Promise<NodeStatus | undefined> {
    if (child === undefined) return Promise.resolve(undefined);
    return new Promise((resolve) => {
      const resolveStatus = (status: NodeStatus | undefined): void => {
        timer.cancel();
        statusWaiters.delete(resolveStatus);
        resolve(status);
      };
      const timer = this.deps.clock.after(statusTimeoutMs, () => resolveStatus(undefined));
      if (statusWaiters.size === 0) child.requestStatus();
      statusWaiters.add(resolveStatus);
    });
  }

  private start(slot: ChildSlot): void {
    const { clock, logger, startChild } = this.deps;
    const startedMs = clock.nowMs();
    slot.child = startChild(slot.processSpec, {
      onMessage: (message) => this.handleMessage(slot, message),
      onExit: (exitStatus) => this.onExit(slot, exitStatus, clock.nowMs() - startedMs),
    });
    logger.info({ process: slot.processSpec.nodeId, processId: slot.child.pid }, 'started a process');
  }

  private handleMessage(slot: ChildSlot, message: ChildMessage): void {
    switch (message.type) {
      case 'status':
        for (const resolveStatus of slot.statusWaiters) resolveStatus(message.status);
        return;
      case 'left':
        slot.hasLeft = true;
        slot.child?.signal('SIGTERM');
        return;
      case 'serving':
        if (slot.processSpec.role === 'first' && !slot.hasServed && !this.isStopping)
          for (const siblingSlot of this.slots) if (siblingSlot.processSpec.role === 'new') this.start(siblingSlot);
        slot.hasServed = true;
        slot.wasStartRefused = false;
        return;
      default:
        assertNever(message, 'message from a child process');
    }
  }

  private onExit(slot: ChildSlot, exitStatus: ExitStatus, uptimeMs: number): void {
    const { clock, logger } = this.deps;
    const fields = { process: slot.processSpec.nodeId, ending: exitStatus };
    slot.child = undefined;
    slot.wasStartRefused = isStartRefusal(exitStatus);
    const areAllRefused = this.slots.every(({ wasStartRefused, hasLeft }) => wasStartRefused || hasLeft);
    for (const resolveStatus of slot.statusWaiters) resolveStatus(undefined);
    if (this.isStopping) {
      // A process that has just started has no signal handler yet, and nothing to clean up.
      const isClean = exitStatus === exitCodes.stopped || exitStatus === 'SIGTERM' || exitStatus === 'SIGINT';
      if (!isClean)
        logger.error(
          fields,
          'a process did not stop cleanly: it recovers from its log at the next start; see its own log lines for the cause',
        );
      if (!isClean && this.exitCode === exitCodes.stopped) this.exitCode = exitCodes.error;
      this.finishIfAllExited();
    } else if (isStartRefusal(exitStatus) && (!slot.hasServed || areAllRefused)) {
      logger.error(
        fields,
        'a process cannot start: stopping the others. Correct the error that it has logged, and start kvd again',
      );
      this.exitCode = exitStatus;
      this.stop();
    } else if (!slot.hasLeft) {
      if (uptimeMs >= stableUptimeMs) slot.retries = 0;
      const pauseMs = restartBackoff.delayMs(slot.retries++);
      logger.warn(
        { ...fields, pauseMs },
        'a process has exited: restarting it. If this recurs, see its own log lines for the cause',
      );
      slot.restartTimer = clock.after(pauseMs, () => this.start(slot));
    }
  }

  private finishIfAllExited(): void {
    if (this.slots.every(({ child }) => child === undefined)) this.onAllExited(this.exitCode);
  }
}
