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
import { assertNever, Backoff, type Clock, type Logger, type NodeId, type Timer } from '../../base/index.js';
import type { NodeStatus } from '../../protocol/wire/index.js';
import { exitCodes } from './exit-codes.js';
import type { Member } from './members.js';
import type { ChildMessage } from './parent-link.js';

const restartBackoff = new Backoff(250, 30_000);
/** The backoff is reset after a process has run for this long. */
const steadyMs = 60_000;
/** A node that takes longer to report its status counts as silent. */
const maxStatusMs = 800;

/** A process's exit code, or the signal that ended it. */
export type Ending = number | NodeJS.Signals;

const isRefusal = (ending: Ending): ending is number => ending === exitCodes.usage || ending === exitCodes.locked;

export type ChildEvents = { onWord(word: ChildMessage): void; onEnd(ending: Ending): void };
export type Child = { readonly pid: number | undefined; signal(signal: NodeJS.Signals): void; askForStatus(): void };

export type SupervisorParts = {
  readonly clock: Clock;
  readonly logger: Logger;
  /** Must not emit an event before it returns. */
  readonly startChild: (member: Member, events: ChildEvents) => Child;
};

/** `status` is undefined if the node is not serving or does not respond. */
export type ChildStatus = { readonly nodeId: NodeId; readonly status: NodeStatus | undefined };

type Slot = {
  readonly member: Member;
  child: Child | undefined;
  restart: Timer | undefined;
  retries: number;
  hasServed: boolean;
  hasLeft: boolean;
  /** The node last exited because of its configuration, its directory or its name, and has not served since. */
  isRefused: boolean;
  /** The callers that wait for the node's status. They share one request. */
  readonly askers: Set<(status: NodeStatus | undefined) => void>;
};

export class Supervisor {
  private readonly places: readonly Slot[];
  private exitCode: number = exitCodes.stopped;
  private onEnded: (exitCode: number) => void = () => {};
  isStopping = false;

  constructor(
    private readonly parts: SupervisorParts,
    members: readonly Member[],
  ) {
    const fresh = {
      child: undefined,
      restart: undefined,
      retries: 0,
      hasServed: false,
      hasLeft: false,
      isRefused: false,
    };
    this.places = members.map((member) => ({ ...fresh, member, askers: new Set() }));
  }

  /** Resolves with the overall exit code once the supervisor has stopped and no process is left. */
  run(): Promise<number> {
    return new Promise((resolve) => {
      this.onEnded = resolve;
      if (this.isStopping) resolve(this.exitCode);
      else for (const place of this.places) if (place.member.role !== 'new') this.start(place);
    });
  }

  stop(): void {
    if (this.isStopping) return;
    this.isStopping = true;
    for (const { child, restart } of this.places) {
      restart?.cancel();
      child?.signal('SIGTERM');
    }
    this.endIfAlone();
  }

  /** Makes every node reload its credentials. A process that has no signal handler yet ends, and is restarted. */
  reload(): void {
    if (!this.isStopping) for (const { child } of this.places) child?.signal('SIGHUP');
  }

  /** Kills all children when the supervisor exits abruptly. A hung child would not notice its exit. */
  kill(): void {
    for (const { child } of this.places) child?.signal('SIGKILL');
  }

  /** The status of every node that has not left the cluster. */
  sightings(): Promise<readonly ChildStatus[]> {
    const present = this.places.filter(({ hasLeft }) => !hasLeft);
    return Promise.all(
      present.map(async (place) => ({ nodeId: place.member.nodeId, status: await this.statusOf(place) })),
    );
  }

  private statusOf({ child, askers }: Slot): Promise<NodeStatus | undefined> {
    if (child === undefined) return Promise.resolve(undefined);
    return new Promise((resolve) => {
      const answer = (status: NodeStatus | undefined): void => {
        timer.cancel();
        askers.delete(answer);
        resolve(status);
      };
      const timer = this.parts.clock.after(maxStatusMs, () => answer(undefined));
      if (askers.size === 0) child.askForStatus();
      askers.add(answer);
    });
  }

  private start(place: Slot): void {
    const { clock, logger, startChild } = this.parts;
    const startedMs = clock.nowMs();
    place.child = startChild(place.member, {
      onWord: (word) => this.hear(place, word),
      onEnd: (ending) => this.onEnd(place, ending, clock.nowMs() - startedMs),
    });
    logger.info({ process: place.member.nodeId, processId: place.child.pid }, 'started a process');
  }

  private hear(place: Slot, word: ChildMessage): void {
    switch (word.type) {
      case 'status':
        for (const answer of place.askers) answer(word.status);
        return;
      case 'left':
        place.hasLeft = true;
        place.child?.signal('SIGTERM');
        return;
      case 'serving':
        if (place.member.role === 'first' && !place.hasServed && !this.isStopping)
          for (const other of this.places) if (other.member.role === 'new') this.start(other);
        place.hasServed = true;
        place.isRefused = false;
        return;
      default:
        assertNever(word, 'message from a child process');
    }
  }

  private onEnd(place: Slot, ending: Ending, livedMs: number): void {
    const { clock, logger } = this.parts;
    const fields = { process: place.member.nodeId, ending };
    place.child = undefined;
    place.isRefused = isRefusal(ending);
    const areAllRefused = this.places.every(({ isRefused, hasLeft }) => isRefused || hasLeft);
    for (const answer of place.askers) answer(undefined);
    if (this.isStopping) {
      // A process that has just started has no signal handler yet, and nothing to clean up.
      const isClean = ending === exitCodes.stopped || ending === 'SIGTERM' || ending === 'SIGINT';
      if (!isClean)
        logger.error(
          fields,
          'a process did not stop cleanly: it recovers from its log at the next start; see its own log lines for the cause',
        );
      if (!isClean && this.exitCode === exitCodes.stopped) this.exitCode = exitCodes.error;
      this.endIfAlone();
    } else if (isRefusal(ending) && (!place.hasServed || areAllRefused)) {
      logger.error(
        fields,
        'a process cannot start: stopping the others. Correct the error that it has logged, and start kvd again',
      );
      this.exitCode = ending;
      this.stop();
    } else if (!place.hasLeft) {
      if (livedMs >= steadyMs) place.retries = 0;
      const pauseMs = restartBackoff.delayMs(place.retries++);
      logger.warn(
        { ...fields, pauseMs },
        'a process has exited: restarting it. If this recurs, see its own log lines for the cause',
      );
      place.restart = clock.after(pauseMs, () => this.start(place));
    }
  }

  private endIfAlone(): void {
    if (this.places.every(({ child }) => child === undefined)) this.onEnded(this.exitCode);
  }
}
