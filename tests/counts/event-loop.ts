/**
 * Virtual time for counting: every latency is fixed, so a workload is the same run each time, and the loop itself takes
 * little memory, so that what is allocated is the product's.
 *
 * Invariants: 1. Events run in the order of their time, then of their scheduling. 2. Between two events every promise
 * that can settle has settled (each event is a turn of Node's own loop).
 */
import type { Clock } from '../../src/base/index.js';

type ScheduledEvent = { readonly atMs: number; action: () => void };

/** How often one process used its clock. */
export type ClockCounts = { timers: number; turns: number };

const wallStartMs = 1_700_000_000_000;
const compactThreshold = 4096;
const noop = (): void => {};

export class EventLoop {
  nowMs = 0;
  /** Ascending by time from `head` on; most events belong at the end. */
  private events: ScheduledEvent[] = [];
  private head = 0;

  schedule(delayMs: number, action: () => void): ScheduledEvent {
    const event = { atMs: this.nowMs + Math.max(0, delayMs), action };
    const { events } = this;
    let index = events.length;
    events.push(event);
    for (; index > this.head && (events[index - 1] as ScheduledEvent).atMs > event.atMs; index--)
      events[index] = events[index - 1] as ScheduledEvent;
    events[index] = event;
    return event;
  }

  clock(counts: ClockCounts): Clock {
    return {
      nowMs: () => this.nowMs,
      wallMs: () => wallStartMs + Math.floor(this.nowMs),
      after: (delayMs, action) => {
        counts.timers++;
        const event = this.schedule(delayMs, action);
        return {
          cancel: () => {
            event.action = noop;
          },
        };
      },
      defer: (action) => {
        counts.turns++;
        this.schedule(0, action);
      },
    };
  }

  /** Runs until `isDone`. Rejects if an event throws, or if no event is left. */
  run(isDone: () => boolean): Promise<void> {
    return new Promise((resolve, reject) => {
      const step = (): void => {
        if (isDone()) {
          resolve();
          return;
        }
        try {
          this.runNextEvent();
        } catch (error) {
          reject(error);
          return;
        }
        setImmediate(step);
      };
      setImmediate(step);
    });
  }

  runFor(durationMs: number): Promise<void> {
    let hasElapsed = false;
    this.schedule(durationMs, () => {
      hasElapsed = true;
    });
    return this.run(() => hasElapsed);
  }

  private runNextEvent(): void {
    const event = this.events[this.head];
    // A promise of Node's own may have to settle first.
    if (event === undefined) return;
    this.head++;
    if (this.head >= compactThreshold) {
      this.events = this.events.slice(this.head);
      this.head = 0;
    }
    this.nowMs = event.atMs;
    event.action();
  }
}
