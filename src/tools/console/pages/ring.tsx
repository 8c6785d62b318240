/** The ring diagram. Each shard is a slice, with its leader on the outer track and its other replicas inside. */
import { useState } from 'preact/hooks';
import type { ClusterSummary, MoveSummary, ShardSummary } from '../messages/cluster.js';
import { arcPath } from './arcs.js';
import { messageOf, order } from './http-client.js';
import { MarkedPath, Patterns, Swatch } from './node-mark.js';
import { copiedText, counted } from './quantities.js';

const outerRadius = 108;
const leaderWidth = 22;
const replicaWidth = 10;
const gap = 2;

type Track = { readonly inner: number; readonly outer: number };

/** Track 0 is the outermost one, for the leader. */
const trackAt = (place: number): Track => {
  if (place === 0) return { inner: outerRadius - leaderWidth, outer: outerRadius };
  const outer = outerRadius - leaderWidth - gap - (place - 1) * (replicaWidth + gap);
  return { inner: outer - replicaWidth, outer };
};

type Held = { readonly node: string | null; readonly kind: 'stays' | 'comes' | 'goes' };

/** Returns the nodes that hold the shard: the leader, the other replicas, then those that are leaving. */
function holdersOf({ leader, replicas, leaving }: ShardSummary, move: MoveSummary | undefined): readonly Held[] {
  const others = replicas.filter((node) => node !== leader);
  const kindOf = (node: string): Held['kind'] => (move?.to.includes(node) ? 'comes' : 'stays');
  return [
    { node: leader, kind: 'stays' },
    ...others.map((node) => ({ node, kind: kindOf(node) })),
    ...leaving.filter((node) => node !== leader).map((node) => ({ node, kind: 'goes' as const })),
  ];
}

const isAway = ({ nodes }: ClusterSummary, node: string): boolean =>
  nodes.some(({ id, state }) => id === node && state !== 'up');

type SliceProps = {
  readonly shard: ShardSummary;
  readonly move: MoveSummary | undefined;
  readonly placeOf: (node: string) => number;
  readonly isAway: (node: string) => boolean;
  readonly isChosen: boolean;
  readonly isThin: boolean;
  readonly choose: () => void;
};

function Slice({ shard, move, placeOf, isAway, isChosen, isThin, choose }: SliceProps) {
  const { id, start, end, leader } = shard;
  const space = isThin ? 0 : 0.0012;
  return (
    // biome-ignore lint/a11y/noStaticElementInteractions: for the mouse; keys go through the ring as a whole.
    <g class={isChosen ? 'slice chosen' : 'slice'} onClick={choose}>
      <title>{`Shard ${id}: ${leader === null ? 'no leader' : `${leader} leads`}`}</title>
      {holdersOf(shard, move).map(({ node, kind }, place) => {
        const { inner, outer } = trackAt(place);
        const path = arcPath(inner, outer, start + space, end - space);
        const isMissing = node === null || isAway(node);
        return (
          <g key={`${place} ${node}`} class={node === null ? 'nobody' : isMissing ? 'away' : kind}>
            {isMissing ? <path d={path} /> : <MarkedPath place={placeOf(node)} d={path} />}
          </g>
        );
      })}
    </g>
  );
}

const shardText = ({ id, leader, replicas }: ShardSummary): string =>
  `shard ${id}, ${leader === null ? 'without a leader' : `${leader} leads`}, replicas on ${replicas.join(', ')}`;

type Chosen = { readonly chosen: ShardSummary | undefined; readonly choose: (shard: ShardSummary | undefined) => void };

function Picture({ cluster, chosen, choose }: { readonly cluster: ClusterSummary } & Chosen) {
  const { shards, moves, nodes, waitingMoves } = cluster;
  const placeOf = (node: string): number => nodes.findIndex(({ id }) => id === node);
  const at = shards.findIndex(({ id }) => id === chosen?.id);
  const turn = (event: KeyboardEvent): void => {
    const step = { ArrowRight: 1, ArrowDown: 1, ArrowLeft: -1, ArrowUp: -1 }[event.key];
    if (event.key === 'Escape') choose(undefined);
    if (step === undefined) return;
    event.preventDefault();
    choose(shards[(at + step + shards.length + (at < 0 && step < 0 ? 1 : 0)) % shards.length]);
  };
  const underWay = moves.filter(({ isBlocked }) => !isBlocked).length;
  const moving = underWay === 0 ? 0 : underWay + waitingMoves;
  return (
    <div
      class="picture"
      role="slider"
      tabIndex={0}
      aria-label="Shards on the ring"
      aria-valuemin={shards[0]?.id ?? 0}
      aria-valuemax={shards.at(-1)?.id ?? 0}
      aria-valuenow={chosen?.id ?? 0}
      aria-valuetext={chosen === undefined ? 'none chosen' : shardText(chosen)}
      onKeyDown={turn}
    >
      <svg viewBox="-112 -112 224 224" aria-hidden="true">
        <Patterns />
        {shards.map((shard) => (
          <Slice
            key={shard.id}
            shard={shard}
            move={moves.find((move) => move.shard === shard.id)}
            placeOf={placeOf}
            isAway={(node) => isAway(cluster, node)}
            isChosen={shard.id === chosen?.id}
            isThin={shards.length > 128}
            choose={() => choose(shard.id === chosen?.id ? undefined : shard)}
          />
        ))}
        <text class="large" y={moving > 0 ? -2 : 2}>
          {chosen === undefined ? counted(shards.length, 'shard') : `Shard ${chosen.id}`}
        </text>
        <text y={moving > 0 ? 13 : 17}>{moving > 0 ? `${moving} moving` : ''}</text>
      </svg>
    </div>
  );
}

function Shard({ cluster, shard }: { readonly cluster: ClusterSummary; readonly shard: ShardSummary }) {
  const [said, setSaid] = useState<string>();
  const { id, leader, replicas, start, end } = shard;
  const handOver = async (to: string): Promise<void> => {
    setSaid(`Transferring leadership to ${to} ...`);
    try {
      await order('lead', { shard: id, to });
      const [preferred] = replicas;
      setSaid(
        preferred === to
          ? undefined
          : `${preferred} is the preferred leader of this shard, and takes over again when it is healthy.`,
      );
    } catch (error) {
      setSaid(messageOf(error));
    }
  };
  return (
    <div class="shard">
      <h3>Shard {id}</h3>
      <p class="quiet">{(100 * (end - start)).toFixed(1)} % of the ring</p>
      <ul>
        {replicas.map((node) => (
          <li key={node}>
            <Swatch place={cluster.nodes.findIndex((each) => each.id === node)} />
            <span>{node}</span>
            {node === leader ? (
              <span class="tag">leader</span>
            ) : isAway(cluster, node) ? (
              <span class="tag bad">unavailable</span>
            ) : leader === null ? null : (
              <button type="button" onClick={() => handOver(node)}>
                Make leader
              </button>
            )}
          </li>
        ))}
      </ul>
      {said === undefined ? null : <p role="status">{said}</p>}
    </div>
  );
}

const phases: Readonly<Record<MoveSummary['phase'], string>> = {
  waiting: 'waiting for a replica',
  copying: 'copying data',
  swapping: 'changing voters',
  cleaning: 'removing the old replica',
};

function phaseText(phase: MoveSummary['phase'], snapshot: MoveSummary['snapshot'], stuck: string | undefined): string {
  if (stuck !== undefined) return `stuck: ${stuck}`;
  return snapshot === null ? phases[phase] : `${phases[phase]}: ${copiedText(snapshot.bytes, snapshot.totalBytes)}`;
}

function pathText(from: readonly string[], to: readonly string[]): string {
  if (to.length === 0) return `removing from ${from.join(', ')}`;
  return from.length === 0 ? `adding to ${to.join(', ')}` : `${from.join(', ')} → ${to.join(', ')}`;
}

function Moves({ moves, waitingMoves }: Pick<ClusterSummary, 'moves' | 'waitingMoves'>) {
  return (
    <ul class="moves">
      {moves.map(({ shard, from, to, phase, part, snapshot, isBlocked, stuck }) => (
        <li key={shard}>
          {shard === 0 ? 'The cluster map' : `Shard ${shard}`}: {pathText(from, to)}
          <small>{isBlocked ? 'blocked: the shard has no majority' : phaseText(phase, snapshot, stuck)}</small>
          {isBlocked || stuck !== undefined ? null : <progress value={part ?? undefined} />}
        </li>
      ))}
      {waitingMoves === 0 ? null : <li class="quiet">{counted(waitingMoves, 'more move')} queued</li>}
    </ul>
  );
}

/** The legend of node colours. */
function Legend({ nodes }: Pick<ClusterSummary, 'nodes'>) {
  return (
    <div>
      <p class="quiet">
        Each slice is a shard, with its leader outside and its followers inside. Click one for details.
      </p>
      <ul class="keepers">
        {nodes.map(({ id, leaders, state }, place) => (
          <li key={id}>
            <Swatch place={place} />
            {id} {leaders === null ? '' : `leads ${counted(leaders, 'data shard')}`}
            {state === 'up' ? null : <span class="state bad">unavailable</span>}
          </li>
        ))}
      </ul>
    </div>
  );
}

export function Ring({ cluster }: { readonly cluster: ClusterSummary }) {
  const [chosenId, setChosenId] = useState<number>();
  const chosen = cluster.shards.find(({ id }) => id === chosenId);
  const isMoving = cluster.moves.length + cluster.waitingMoves > 0;
  return (
    <section class="card ring">
      <h2>Ring</h2>
      <Picture cluster={cluster} chosen={chosen} choose={(shard) => setChosenId(shard?.id)} />
      <div class="beside-ring">
        {chosen === undefined ? <Legend {...cluster} /> : <Shard key={chosen.id} cluster={cluster} shard={chosen} />}
        {isMoving ? <Moves {...cluster} /> : null}
      </div>
    </section>
  );
}
