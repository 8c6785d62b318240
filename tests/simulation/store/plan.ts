/** Draws the faults and the operator's actions of a run. They are data, so that a failing run can be repeated with fewer of them. */
import { supports } from '../../../src/base/index.js';
import { drawClusterFaults } from '../cluster-faults.js';
import {
  type ActionKind,
  clusterKinds,
  drawFaults,
  type Fault,
  type FaultKind,
  isMistake,
  splitKinds,
} from '../faults.js';
import type { Feature } from './features.js';
import type { Run } from './run.js';
import { machines } from './site.js';

const moveKinds: readonly FaultKind[] = clusterKinds.filter(
  (kind) => !['restart', 'lose-disk', 'update'].includes(kind),
);

/** Actions that each feature brings, in their order. */
const stories: Partial<Readonly<Record<Feature, readonly ActionKind[]>>> = {
  configure: ['configure', 'configure'],
  index: ['change-index'],
  unique: ['change-index'],
  lock: ['break-lock'],
  recreate: ['recreate'],
  'restore-as': ['backup', 'restore-as'],
  'restore-replace': ['backup', 'restore-replace'],
  'restore-keys': ['backup', 'restore-keys'],
  'new-cluster': ['backup', 'new-cluster', 'resync'],
  rollback: ['take-images', 'roll-back', 'resync'],
  recovery: ['recover', 'resync'],
};

function drawActions(run: Run, untilMs: number): readonly Fault[] {
  const { world } = run;
  const action = (kind: ActionKind, atMs: number): Fault => ({
    kind,
    atMs,
    forMs: 0,
    nodes: [],
    atLeader: false,
    strength: world.fraction(),
  });
  // Disasters wait for an upgrade from release 0.2.
  const fromMs = supports(run.firstLevel, 'lineage') ? 0 : Math.floor(untilMs / 3);
  const actions = [...run.features].flatMap((feature) => {
    const story = isMistake(feature) ? [feature] : (stories[feature] ?? []);
    const times = story
      .map(() => world.between(['rollback', 'new-cluster', 'recovery'].includes(feature) ? fromMs : 0, untilMs))
      .sort((a, b) => a - b);
    return story.map((kind, at) => action(kind, times[at] as number));
  });
  if (run.has('mirror')) actions.push(action('mirror', world.pick([0, 0, world.between(0, untilMs / 2)])));
  if (run.has('promotion')) actions.push(action('promote', world.between(untilMs / 2, untilMs)));
  return actions;
}

function drawTroubles(run: Run, untilMs: number, allowed: readonly FaultKind[]): readonly Fault[] {
  const { world } = run;
  const plan = { untilMs, nodes: machines };
  const some = (feature: Feature, kinds: readonly FaultKind[], most: number): readonly Fault[] =>
    run.has(feature) ? drawFaults(world, { ...plan, most, kinds }) : [];
  const kinds = allowed.filter((kind) => kind !== 'update' && (run.has('move') || !moveKinds.includes(kind)));
  // Some clusters are lost before their upgrade.
  const staysOld = run.has('old-machines') && supports(run.firstLevel, 'lineage') && world.chance(0.5);
  const updates = Array.from({ length: staysOld ? 0 : machines + 1 }, () => some('upgrade', ['update'], 1)).flat();
  return [
    ...drawClusterFaults(world, { ...plan, kinds }),
    ...some('move', ['join'], 1).map((join) => ({ ...join, atMs: Math.floor(join.atMs / 2) })),
    ...some('split', splitKinds, 2),
    ...some('replication', ['set-replication'], 2),
    // With a strength above 0.2, an upgrade does not hold the feature level.
    ...updates.map((update) => ({
      ...update,
      atMs: Math.floor(update.atMs / 3),
      forMs: 100,
      strength: 0.2 + 0.8 * update.strength,
    })),
  ];
}

/** Other pauses end before the receiver of JetStream writes is replaced. */
function drawFrozenReceiver(run: Run, untilMs: number, kinds: readonly FaultKind[]): readonly Fault[] {
  const { world } = run;
  if (!run.has('jetstream') || !kinds.includes('pause') || world.chance(0.5)) return [];
  const pauses = drawFaults(world, { untilMs: untilMs - 3000, nodes: machines, most: 1, kinds: ['pause'] });
  return pauses.map((pause) => ({ ...pause, atReceiver: true, forMs: world.between(2500, 4000) }));
}

export function drawPlan(run: Run, untilMs: number, kinds: readonly FaultKind[]): readonly Fault[] {
  const atMirror = run.has('mirror')
    ? drawTroubles(run, untilMs, kinds).map((fault) => ({ ...fault, isAtMirror: true }))
    : [];
  return [
    ...drawTroubles(run, untilMs, kinds),
    ...atMirror,
    ...drawActions(run, untilMs),
    ...drawFrozenReceiver(run, untilMs, kinds),
  ].sort((a, b) => a.atMs - b.atMs);
}
