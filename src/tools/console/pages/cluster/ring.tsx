/** The ring diagram. Each shard is a slice, with its leader on the outer track and its other replicas inside. */

import { useState } from 'preact/hooks';
import type { ClusterSummary, MoveSummary, ShardSummary } from '../../messages/cluster.js';
import { messageOf, sendCommand } from '../api/http-client.js';
import { StaleNotice } from '../components/notices.js';
import { copyProgressText, countWithNoun } from '../quantities.js';
import { arcPath } from './arcs.js';
import { NodeColoredPath, NodePatternDefs, Swatch } from './node-mark.js';

const outerRadius = 108;
const leaderWidth = 22;
const replicaWidth = 10;
const gap = 2;

type Track = { readonly inner: number; readonly outer: number };

/** Track 0 is the outermost one, for the leader. */
const trackAt = (trackIndex: number): Track => {
  if (trackIndex === 0) return { inner: outerRadius - leaderWidth, outer: outerRadius };
  const outer = outerRadius - leaderWidth - gap - (trackIndex - 1) * (replicaWidth + gap);
  return { inner: outer - replicaWidth, outer };
};

type ReplicaHolder = { readonly node: string | null; readonly kind: 'stays' | 'comes' | 'goes' };

/** Returns the nodes that hold the shard: the leader, the other replicas, then those that are leaving. */
function holdersOf(
  { leader, replicas, leaving }: ShardSummary,
  move: MoveSummary | undefined,
): readonly ReplicaHolder[] {
  const followers = replicas.filter((node) => node !== leader);
  const kindOf = (node: string): ReplicaHolder['kind'] => (move?.to.includes(node) ? 'comes' : 'stays');
  return [
    { node: leader, kind: 'stays' },
    ...followers.map((node) => ({ node, kind: kindOf(node) })),
    ...leaving.filter((node) => node !== leader).map((node) => ({ node, kind: 'goes' as const })),
  ];
}

const isUnavailable = ({ nodes }: ClusterSummary, node: string): boolean =>
  nodes.some(({ id, state }) => id === node && state !== 'up');

type SliceProps = {
  readonly shard: ShardSummary;
  readonly move: MoveSummary | undefined;
  readonly nodeIndexOf: (node: string) => number;
  readonly isUnavailable: (node: string) => boolean;
  readonly isSelected: boolean;
  readonly omitsGap: boolean;
  readonly select: () => void;
};

function ShardSlice({ shard, move, nodeIndexOf, isUnavailable, isSelected, omitsGap, select }: SliceProps) {
  const { id, start, end, leader } = shard;
  const gapFraction = omitsGap ? 0 : 0.0012;
  return (
    // biome-ignore lint/a11y/noStaticElementInteractions: for the mouse; keys go through the ring as a whole.
    <g class={isSelected ? 'slice chosen' : 'slice'} onClick={select}>
      <title>{`Shard ${id}: ${leader === null ? 'no leader responds' : `${leader} leads`}`}</title>
      {holdersOf(shard, move).map(({ node, kind }, trackIndex) => {
        const { inner, outer } = trackAt(trackIndex);
        const path = arcPath(inner, outer, start + gapFraction, end - gapFraction);
        const isMissing = node === null || isUnavailable(node);
        return (
          <g key={`${trackIndex} ${node}`} class={node === null ? 'nobody' : isMissing ? 'away' : kind}>
            {isMissing ? <path d={path} /> : <NodeColoredPath nodeIndex={nodeIndexOf(node)} d={path} />}
          </g>
        );
      })}
    </g>
  );
}

const shardText = ({ id, leader, replicas }: ShardSummary): string =>
  `shard ${id}, ${leader === null ? 'no leader responds' : `${leader} leads`}, replicas on ${replicas.join(', ')}`;

type ShardSelection = {
  readonly selected: ShardSummary | undefined;
  readonly select: (shard: ShardSummary | undefined) => void;
};

function RingDiagram({ cluster, selected, select }: { readonly cluster: ClusterSummary } & ShardSelection) {
  const { shards, moves, nodes, waitingMoves } = cluster;
  const nodeIndexOf = (node: string): number => nodes.findIndex(({ id }) => id === node);
  const selectedIndex = shards.findIndex(({ id }) => id === selected?.id);
  const onKeyDown = (event: KeyboardEvent): void => {
    const step = { ArrowRight: 1, ArrowDown: 1, ArrowLeft: -1, ArrowUp: -1 }[event.key];
    if (event.key === 'Escape') select(undefined);
    if (step === undefined) return;
    event.preventDefault();
    select(shards[(selectedIndex + step + shards.length + (selectedIndex < 0 && step < 0 ? 1 : 0)) % shards.length]);
  };
  const activeMoveCount = moves.filter(({ isBlocked }) => !isBlocked).length;
  const movingCount = activeMoveCount === 0 ? 0 : activeMoveCount + waitingMoves;
  return (
    <div
      class="picture"
      role="slider"
      tabIndex={0}
      aria-label="Shards on the ring"
      aria-valuemin={shards[0]?.id ?? 0}
      aria-valuemax={shards.at(-1)?.id ?? 0}
      aria-valuenow={selected?.id ?? 0}
      aria-valuetext={selected === undefined ? 'none chosen' : shardText(selected)}
      onKeyDown={onKeyDown}
    >
      <svg viewBox="-112 -112 224 224" aria-hidden="true">
        <NodePatternDefs />
        {shards.map((shard) => (
          <ShardSlice
            key={shard.id}
            shard={shard}
            move={moves.find((move) => move.shard === shard.id)}
            nodeIndexOf={nodeIndexOf}
            isUnavailable={(node) => isUnavailable(cluster, node)}
            isSelected={shard.id === selected?.id}
            omitsGap={shards.length > 128}
            select={() => select(shard.id === selected?.id ? undefined : shard)}
          />
        ))}
        <text class="large" y={movingCount > 0 ? -2 : 2}>
          {selected === undefined ? countWithNoun(shards.length, 'shard') : `Shard ${selected.id}`}
        </text>
        <text y={movingCount > 0 ? 13 : 17}>{movingCount > 0 ? `${movingCount} moving` : ''}</text>
      </svg>
    </div>
  );
}

function ShardDetails({ cluster, shard }: { readonly cluster: ClusterSummary; readonly shard: ShardSummary }) {
  const [statusMessage, setStatusMessage] = useState<string>();
  const { id, leader, replicas, start, end } = shard;
  const transferLeader = async (to: string): Promise<void> => {
    setStatusMessage(`Transferring leadership to ${to} ...`);
    try {
      await sendCommand('lead', { shard: id, to });
      const [preferredLeader] = replicas;
      setStatusMessage(
        preferredLeader === to
          ? undefined
          : `${preferredLeader} is the preferred leader of this shard, and takes over again when it is healthy.`,
      );
    } catch (error) {
      setStatusMessage(messageOf(error));
    }
  };
  return (
    <div class="shard">
      <h3>Shard {id}</h3>
      <p class="quiet">{(100 * (end - start)).toFixed(1)} % of the ring</p>
      <ul>
        {replicas.map((node) => (
          <li key={node}>
            <Swatch nodeIndex={cluster.nodes.findIndex((candidate) => candidate.id === node)} />
            <span>{node}</span>
            {node === leader ? (
              <span class="tag">leader</span>
            ) : isUnavailable(cluster, node) ? (
              <span class="tag bad">unavailable</span>
            ) : leader === null ? null : (
              <button type="button" onClick={() => transferLeader(node)}>
                Make leader
              </button>
            )}
          </li>
        ))}
      </ul>
      {statusMessage === undefined ? null : <p role="status">{statusMessage}</p>}
    </div>
  );
}

const phaseLabels: Readonly<Record<MoveSummary['phase'], string>> = {
  waiting: 'waiting for a replica',
  copying: 'copying data',
  swapping: 'changing voters',
  cleaning: 'removing the old replica',
};

function phaseText(phase: MoveSummary['phase'], snapshot: MoveSummary['snapshot'], stuck: string | undefined): string {
  if (stuck !== undefined) return `stuck: ${stuck}`;
  return snapshot === null
    ? phaseLabels[phase]
    : `${phaseLabels[phase]}: ${copyProgressText(snapshot.bytes, snapshot.totalBytes)}`;
}

function moveRouteText(from: readonly string[], to: readonly string[]): string {
  if (to.length === 0) return `removing from ${from.join(', ')}`;
  return from.length === 0 ? `adding to ${to.join(', ')}` : `${from.join(', ')} → ${to.join(', ')}`;
}

function Moves({ moves, waitingMoves }: Pick<ClusterSummary, 'moves' | 'waitingMoves'>) {
  return (
    <ul class="moves">
      {moves.map(({ shard, from, to, phase, part, snapshot, isBlocked, stuck }) => (
        <li key={shard}>
          {shard === 0 ? 'The cluster map' : `Shard ${shard}`}: {moveRouteText(from, to)}
          <small>{isBlocked ? 'blocked: the shard has no majority' : phaseText(phase, snapshot, stuck)}</small>
          {isBlocked || stuck !== undefined ? null : <progress value={part ?? undefined} />}
        </li>
      ))}
      {waitingMoves === 0 ? null : <li class="quiet">{countWithNoun(waitingMoves, 'more move')} queued</li>}
    </ul>
  );
}

/** The legend of node colours. */
function Legend({ nodes }: Pick<ClusterSummary, 'nodes'>) {
  return (
    <ul class="keepers">
      {nodes.map(({ id, leaders, state }, nodeIndex) => (
        <li key={id}>
          <Swatch nodeIndex={nodeIndex} />
          {id} {leaders === null ? '' : `leads ${countWithNoun(leaders, 'data shard')}`}
          {state === 'up' ? null : <span class="state bad">unavailable</span>}
        </li>
      ))}
    </ul>
  );
}

export function Ring({ cluster }: { readonly cluster: ClusterSummary }) {
  const [selectedId, setSelectedId] = useState<number>();
  const selected = cluster.shards.find(({ id }) => id === selectedId);
  const isMoving = cluster.moves.length + cluster.waitingMoves > 0;
  return (
    <section class="card ring">
      <h2>Ring</h2>
      <StaleNotice />
      <RingDiagram cluster={cluster} selected={selected} select={(shard) => setSelectedId(shard?.id)} />
      <div class="beside-ring">
        {selected === undefined ? (
          <Legend {...cluster} />
        ) : (
          <ShardDetails key={selected.id} cluster={cluster} shard={selected} />
        )}
        {isMoving ? <Moves {...cluster} /> : null}
      </div>
      <p class="note">
        Leaders are outside, followers inside. Click a shard for details.
        {cluster.packedOn === null ? null : (
          <span>{cluster.packedOn} leads all shards, which makes requests faster.</span>
        )}
      </p>
    </section>
  );
}
