/**
 * The fault schedule of a run: faults drawn from the seed, each with a start time and a duration. The schedule is data,
 * so that a failing run can be repeated with fewer faults.
 */
import type { SimWorld } from '../world.js';

export const faultKinds = [
  'loss',
  'duplication',
  'delay',
  'reorder',
  'partition',
  'one-way',
  'link',
  'bridge',
  'disconnect',
  'kill',
  'leader-crash',
  'power-loss',
  'power-loss-all',
  'bit-flip',
  'damaged-value',
  'slow-disk',
  'hung-disk',
  'full-disk',
  'disk-error',
  'clock-drift',
  'clock-jump',
  'pause',
  'transfer',
  'membership',
] as const;
/** The faults of a self-managed cluster: admin commands, and the events that call for them. */
export const clusterFaultKinds = [
  'join',
  'drain',
  'recommission',
  'decommission',
  'move',
  'cancel-move',
  'set-moves',
  'restart',
  'die',
  'lose-disk',
  'update',
] as const;
/** The admin commands that split shards. */
export const splitFaultKinds = ['split', 'grow'] as const;
/** Drawn only on request. */
export const optInFaultKinds = ['set-replication', 'lost-answers'] as const;
/** The faults of shared nats-servers and of their routes (`../servers`). */
export const serverFaultKinds = [
  'server-killed',
  'server-frozen',
  'server-cut-off',
  'server-slow',
  'server-lame-duck',
  'route-dropped',
  'route-silent',
  'route-one-way',
  'route-slow',
] as const;
export type ServerFaultKind = (typeof serverFaultKinds)[number];
/** The operator's mistakes in the whole-store simulation (`store/operator`). */
export const mistakeKinds = ['clone', 'duplicate-name', 'swap', 'allowed-stop'] as const;
export type MistakeKind = (typeof mistakeKinds)[number];
/** The operator's actions in the whole-store simulation (`store/operator/operator.ts`). */
const actionKinds = [
  'configure',
  'change-index',
  'recreate',
  'backup',
  'restore-as',
  'restore-replace',
  'restore-keys',
  'new-cluster',
  'take-images',
  'roll-back',
  'recover',
  'mirror',
  'promote',
  'resync',
  'break-lock',
  ...mistakeKinds,
] as const;
export type ActionKind = (typeof actionKinds)[number];
export type FaultKind =
  | (typeof faultKinds | typeof clusterFaultKinds | typeof splitFaultKinds | typeof optInFaultKinds)[number]
  | ServerFaultKind
  | ActionKind;

export const isServerFault = (kind: string): kind is ServerFaultKind =>
  serverFaultKinds.some((fault) => fault === kind);

export const isAction = (kind: FaultKind): kind is ActionKind => actionKinds.some((action) => action === kind);

export const isMistake = (kind: string): kind is MistakeKind => mistakeKinds.some((mistake) => mistake === kind);

export type SimFault = {
  readonly kind: FaultKind;
  readonly atMs: number;
  readonly forMs: number;
  /** The affected nodes, by position. `fault-injector.ts` defines how each kind uses them. */
  readonly nodes: readonly number[];
  /** Whether the fault targets a current leader among `nodes` instead of the first node. */
  readonly atLeader: boolean;
  /** Whether it targets the receiver of JetStream writes, if there is one. */
  readonly atReceiver?: boolean;
  /** A random number in [0, 1) that each kind interprets in its own way. */
  readonly strength: number;
  /** Whether the fault hits the second cluster, which has the mirrors. */
  readonly isAtMirror?: boolean;
  /** Whether this fault of a server or route follows all others, and lasts until the availability has been checked. */
  readonly isLasting?: boolean;
};

/** How often each kind is drawn. */
const weights: Readonly<Record<Exclude<FaultKind, ActionKind | ServerFaultKind>, number>> = {
  loss: 3,
  'lost-answers': 2,
  duplication: 2,
  delay: 3,
  reorder: 2,
  partition: 5,
  'one-way': 4,
  link: 4,
  bridge: 4,
  disconnect: 2,
  kill: 6,
  'leader-crash': 4,
  'power-loss': 6,
  'power-loss-all': 2,
  'bit-flip': 3,
  'damaged-value': 4,
  'slow-disk': 3,
  'hung-disk': 3,
  'full-disk': 2,
  'disk-error': 2,
  'clock-drift': 2,
  'clock-jump': 2,
  pause: 4,
  transfer: 5,
  membership: 5,
  join: 4,
  drain: 3,
  recommission: 2,
  decommission: 3,
  move: 5,
  'cancel-move': 3,
  'set-moves': 4,
  'set-replication': 12,
  restart: 3,
  die: 3,
  'lose-disk': 2,
  update: 5,
  split: 12,
  grow: 3,
};

export type FaultPlan = {
  /** Faults begin within this time. */
  readonly untilMs: number;
  readonly maxFaults: number;
  /** Draws exactly `maxFaults` faults. */
  readonly isDense?: boolean;
  readonly nodes: number;
  readonly kinds: readonly FaultKind[];
};

/** These faults take effect only after one or more elections. */
const needsLongDuration = (kind: FaultKind): boolean => kind === 'bridge' || kind === 'leader-crash';

/** Draws the faults of a run. */
export function drawFaults(
  world: SimWorld,
  { untilMs, maxFaults, isDense, nodes, kinds }: FaultPlan,
): readonly SimFault[] {
  const weightedKinds = kinds.flatMap((kind) =>
    Array<FaultKind>(isAction(kind) || isServerFault(kind) ? 1 : weights[kind]).fill(kind),
  );
  if (weightedKinds.length === 0) return [];
  const count = isDense ? maxFaults : world.between(1, maxFaults);
  const faults: SimFault[] = [];
  let previousMs = 0;
  for (let i = 0; i < count; i++) {
    // Half of the faults start close to another one.
    const isNearPrevious = i > 0 && world.chance(0.5);
    const atMs = isNearPrevious ? Math.min(untilMs, previousMs + world.between(0, 400)) : world.between(200, untilMs);
    previousMs = atMs;

    const nodeOrder = Array.from({ length: nodes }, (_, index) => index);
    for (let index = nodes - 1; index > 0; index--) {
      const swapIndex = world.between(0, index);
      [nodeOrder[index], nodeOrder[swapIndex]] = [nodeOrder[swapIndex] as number, nodeOrder[index] as number];
    }
    const kind = world.pick(weightedKinds);
    faults.push({
      kind,
      atMs,
      forMs: needsLongDuration(kind)
        ? world.between(1000, 3000)
        : world.pick([world.between(5, 150), world.between(100, 800), world.between(500, 2500)]),
      nodes: nodeOrder,
      atLeader: world.chance(0.5),
      strength: world.fraction(),
    });
  }
  return faults.sort((a, b) => a.atMs - b.atMs);
}

export function describeFault({ kind, atMs, forMs, nodes, isAtMirror, isLasting }: SimFault): string {
  if (isAction(kind)) return `${kind} at ${atMs} ms`;
  if (isLasting) return `${kind} after all other faults`;
  const nodePrefix = isServerFault(kind) ? 's' : isAtMirror === true ? 'm' : 'n';
  return `${kind} at ${atMs} ms for ${forMs} ms (${nodes.map((index) => nodePrefix + (index + 1)).join(', ')})`;
}
