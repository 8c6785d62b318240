/** One direction of a TCP connection. It keeps the order, and loses nothing until it is closed. */
import type { SimWorld } from '../world.js';

/** The current condition of something that data must pass: a route's direction, or a server's input. */
export type PathCondition = { isStalled: boolean; delayMs: number };

const minDelayMs = 0.02;
const jitterMs = 0.15;
const retransmitMs = 20;

type Segment = { readonly sentMs: number; readonly dueMs: number; readonly actions: (() => void)[] };

export class Pipe {
  private readonly segments: Segment[] = [];
  private isClosed = false;

  constructor(
    private readonly world: SimWorld,
    private readonly conditions: readonly PathCondition[] = [],
    private readonly isReaderPaused = () => false,
  ) {}

  /** Runs the action at the other end. What is sent at one instant arrives in one event. */
  send(action: () => void): void {
    if (this.isClosed) return;
    const { world, segments } = this;
    const last = segments.at(-1);
    if (last?.sentMs === world.nowMs) {
      last.actions.push(action);
      return;
    }
    const delayMs = this.conditions.reduce((sum, path) => sum + path.delayMs, minDelayMs + world.fraction() * jitterMs);
    segments.push({ sentMs: world.nowMs, dueMs: world.nowMs + delayMs, actions: [action] });
    if (last === undefined) world.schedule(delayMs, this.deliver);
  }

  close(): void {
    this.isClosed = true;
  }

  private readonly deliver = (): void => {
    const world = this.world;
    const segments = this.segments;
    if (this.isClosed) return;
    if (this.isReaderPaused() || this.conditions.some(({ isStalled }) => isStalled)) {
      world.schedule(retransmitMs, this.deliver);
      return;
    }
    const { actions } = segments.shift() as Segment;
    if (segments[0] !== undefined) world.schedule(segments[0].dueMs - world.nowMs, this.deliver);
    for (const action of actions) if (!this.isClosed) action();
  };
}
