import { drawClusterFaults } from '../world/faults/cluster-faults.js';
import {
  type ActionKind,
  clusterFaultKinds,
  drawFaults,
  type FaultKind,
  isMistake,
  isServerFault,
  type SimFault,
  splitFaultKinds,
} from '../world/faults/faults.js';
import { drawServerFaults } from './broken-paths.js';
import type { StoreFeature } from './features.js';
import type { StoreRun } from './run.js';
import { machinesPerSite } from './site.js';

const moveKinds: readonly FaultKind[] = clusterFaultKinds.filter(
  (kind) => !['restart', 'lose-disk', 'update'].includes(kind),
);

/** These faults need a nats-server for each process. */
const linkKinds: readonly FaultKind[] = [
  'loss',
  'duplication',
  'delay',
  'reorder',
  'partition',
  'one-way',
  'link',
  'bridge',
  'disconnect',
];

/** Actions that each feature brings, in their order. */
const actionsByFeature: Partial<Readonly<Record<StoreFeature, readonly ActionKind[]>>> = {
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

function drawActions(run: StoreRun, untilMs: number): readonly SimFault[] {
  const { world } = run;
  const action = (kind: ActionKind, atMs: number): SimFault => ({
    kind,
    atMs,
    forMs: 0,
    nodes: [],
    atLeader: false,
    strength: world.fraction(),
  });
  const actions = [...run.features].flatMap((feature) => {
    const actionKinds = isMistake(feature) ? [feature] : (actionsByFeature[feature] ?? []);
    const times = actionKinds.map(() => world.between(0, untilMs)).sort((a, b) => a - b);
    return actionKinds.map((kind, index) => action(kind, times[index] as number));
  });
  if (run.has('mirror')) actions.push(action('mirror', world.pick([0, 0, world.between(0, untilMs / 2)])));
  if (run.has('promotion')) actions.push(action('promote', world.between(untilMs / 2, untilMs)));
  return actions;
}

function drawSiteFaults(run: StoreRun, untilMs: number, allowedKinds: readonly FaultKind[]): readonly SimFault[] {
  const { world } = run;
  const plan = { untilMs, nodes: machinesPerSite };
  const drawIfEnabled = (feature: StoreFeature, kinds: readonly FaultKind[], maxFaults: number): readonly SimFault[] =>
    run.has(feature) ? drawFaults(world, { ...plan, maxFaults, kinds }) : [];
  const kinds = allowedKinds.filter((kind) => kind !== 'update' && (run.has('move') || !moveKinds.includes(kind)));
  return [
    ...drawClusterFaults(world, { ...plan, kinds }),
    ...drawIfEnabled('move', ['join'], 1).map((join) => ({ ...join, atMs: Math.floor(join.atMs / 2) })),
    ...drawIfEnabled('split', splitFaultKinds, 2),
    ...drawIfEnabled('replication', ['set-replication'], 2),
    ...drawIfEnabled('upgrade', ['update'], 2),
  ];
}

/** Other pauses end before the receiver of JetStream writes is replaced. */
function drawFrozenReceiver(run: StoreRun, untilMs: number, kinds: readonly FaultKind[]): readonly SimFault[] {
  const { world } = run;
  if (!run.has('jetstream') || !kinds.includes('pause') || world.chance(0.5)) return [];
  const pauses = drawFaults(world, { untilMs: untilMs - 3000, nodes: machinesPerSite, maxFaults: 1, kinds: ['pause'] });
  return pauses.map((pause) => ({ ...pause, atReceiver: true, forMs: world.between(2500, 4000) }));
}

export function drawPlan(run: StoreRun, untilMs: number, allKinds: readonly FaultKind[]): readonly SimFault[] {
  const kinds = allKinds.filter((kind) => !isServerFault(kind));
  const mirrorFaults = run.has('mirror')
    ? drawSiteFaults(run, untilMs, kinds).map((fault) => ({ ...fault, isAtMirror: true }))
    : [];
  return [
    ...drawSiteFaults(run, untilMs, run.has('servers') ? kinds.filter((kind) => !linkKinds.includes(kind)) : kinds),
    ...mirrorFaults,
    ...drawActions(run, untilMs),
    ...drawFrozenReceiver(run, untilMs, kinds),
    ...(run.has('servers') ? drawServerFaults(run.world, untilMs, allKinds) : []),
  ].sort((a, b) => a.atMs - b.atMs);
}
