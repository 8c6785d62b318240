/** Draws the nemesis's next fault from a seed. All kinds are equally frequent. */
import { append, assertNever, type Random, randomBetween } from '../../../src/base/index.js';
import type { FaultKind, FaultSpec } from '../../../src/tools/faults/index.js';

function shuffled<T>(random: Random, items: readonly T[]): T[] {
  const remaining = [...items];
  const shuffledItems: T[] = [];
  while (remaining.length > 0)
    append(shuffledItems, remaining.splice(randomBetween(random, 0, remaining.length - 1), 1));
  return shuffledItems;
}

/** Deals fault kinds in random order. No kind repeats before all kinds have been dealt. */
export class FaultDeck {
  private remainingKinds: FaultKind[] = [];

  constructor(
    private readonly random: Random,
    private readonly kinds: readonly FaultKind[],
  ) {}

  next(): FaultKind {
    if (this.remainingKinds.length === 0) this.remainingKinds = shuffled(this.random, this.kinds);
    return this.remainingKinds.pop() as FaultKind;
  }
}

/** Draws a fault of the given kind on random nodes. */
export function drawFault(random: Random, kind: FaultKind, nodes: readonly string[]): FaultSpec {
  const shuffledNodes = shuffled(random, nodes);
  const [node = '', otherNode = ''] = shuffledNodes;
  switch (kind) {
    case 'split': {
      const size = randomBetween(random, 1, Math.floor(nodes.length / 2));
      return { kind, groups: [shuffledNodes.slice(0, size), shuffledNodes.slice(size)] };
    }
    case 'majorities-ring':
      return { kind };
    case 'one-way':
      return { kind, from: node, to: otherNode };
    case 'flaky': {
      const delayMs = randomBetween(random, 20, 100);
      const lossShare = randomBetween(random, 5, 30) / 100;
      return { kind, nodes: [node, otherNode], lossShare, delayMs, jitterMs: randomBetween(random, 0, delayMs) };
    }
    case 'throttle':
      return { kind, nodes: [node, otherNode], bytesPerSecond: 1024 * randomBetween(random, 16, 128) };
    case 'reset':
      return { kind, nodes: [node, otherNode] };
    case 'disk-slow':
      return { kind, node, delayMs: randomBetween(random, 50, 1500) };
    case 'clock-jump':
      return {
        kind,
        node,
        offsetMs: (randomBetween(random, 0, 1) === 0 ? 1 : -1) * randomBetween(random, 60_000, 3_600_000),
      };
    case 'isolate':
    case 'bridge':
    case 'slow-consumer':
    case 'kill':
    case 'pause':
    case 'broker-restart':
    case 'disk-full':
      return { kind, node };
    default:
      return assertNever(kind, 'kind of fault');
  }
}
