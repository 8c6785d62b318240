/**
 * Takes a consistent cut of all shards. Every leader holds back its writes; once all do, each appends a barrier to its
 * log. A leader change or a slow node fails the attempt, which is retried with a longer hold
 * (docs/internals/protocol.md, "Backups").
 *
 * Invariants:
 * 1. No barrier is requested before every shard is held.
 * 2. A cut is valid only if each shard has its barrier in the term of its hold, and a checkpoint at that barrier.
 * 3. The checkpoints cover the ring ranges of one cluster map. If a shard was split meanwhile, a half would be missing,
 *    so the attempt fails.
 */
import {
  Backoff,
  type Clock,
  type Feature,
  isRingraftError,
  levelFor,
  messageOf,
  pause,
  type Random,
  RingraftError,
  randomId,
  supports,
} from '../../base/index.js';
import type { RingraftClient } from '../../client/core/index.js';
import {
  type BackupAnswer,
  type BackupRequest,
  type CheckpointFacts,
  type ClusterMap,
  type CutShard,
  levelOf,
  type MapShard,
} from '../../protocol/wire/index.js';

export type CutParts = {
  readonly client: Pick<RingraftClient, 'map' | 'askForBackup'>;
  readonly clock: Clock;
  readonly random: Random;
  readonly signal: AbortSignal;
  /** The cut of the base backup. Each checkpoint reports whether it knows its changes since that cut. */
  readonly base?: string | undefined;
  /** Earlier cuts that the shards may forget, because no backup will build on them. */
  readonly over?: readonly string[] | undefined;
};

export type ShardCheckpoint = CheckpointFacts & {
  readonly nodeId: string;
  readonly arc: readonly [start: number, end: number];
};
export type Cut = { readonly name: string; readonly takenAtMs: number; readonly copies: readonly ShardCheckpoint[] };

const minHoldMs = 50;
const maxHoldMs = 1000;
const maxTries = 12;
const requestTimeoutMs = 1000;
/**
 * The time to wait for the checkpoints. A follower learns a little later than the leader that the barrier is committed.
 */
const maxCopyMs = 5000;
const lookEveryMs = 50;
const backoff = new Backoff(50, 1600);
/** The time to wait for a feature level. A new cluster reaches its level shortly after it accepts writes. */
const maxLevelWaitMs = 3000;

type Answers = ReadonlyMap<string, BackupAnswer>;
type Held = { readonly term: number; readonly nodeId: string };

const nodesOf = ({ shards }: ClusterMap): readonly string[] => [
  ...new Set(shards.flatMap(({ replicas, leaving }) => [...replicas.map(({ nodeId }) => nodeId), ...leaving])),
];

/**
 * Returns the cluster map once it supports the feature. Rejects with CONFIG after `maxLevelWaitMs`; `needs` is the
 * start of that message.
 */
export async function mapWithFeature(
  { client, clock }: Pick<CutParts, 'client' | 'clock'>,
  feature: Feature,
  needs: string,
): Promise<ClusterMap> {
  for (const untilMs = clock.nowMs() + maxLevelWaitMs; ; await pause(clock, lookEveryMs)) {
    const { map } = await client.map();
    if (supports(levelOf(map), feature)) return map;
    if (clock.nowMs() < untilMs) continue;
    const message = `${needs} feature level ${levelFor(feature)}, but the cluster is at level ${levelOf(map)}. Finish upgrading the nodes; \`kvctl cluster status\` shows what is left`;
    throw new RingraftError('CONFIG', message);
  }
}

/** If all attempts fail, rejects with BUSY and the reason of the last failure. */
export async function takeCut(parts: CutParts): Promise<Cut> {
  const { clock, signal } = parts;
  let failure: unknown;
  // The cuts of failed attempts are added, so that the shards forget them too.
  const over = [...(parts.over ?? [])];
  for (let tries = 0; tries < maxTries && !signal.aborted; tries++) {
    const map = await mapWithFeature(parts, 'backups', 'backups require');
    const attempt = new Attempt({ ...parts, over }, map, tries);
    try {
      return await attempt.run();
    } catch (error) {
      if (!isRingraftError(error) || error.code === 'DENIED') throw error;
      failure = error;
      attempt.giveUp();
      over.push(attempt.cut);
    }
    await pause(clock, backoff.delayMs(tries));
  }
  if (signal.aborted) throw new RingraftError('CLOSED', 'interrupted');
  throw new RingraftError(
    'BUSY',
    `cannot pause all shards for a consistent backup: ${messageOf(failure)}. Check \`kvctl status\`, and try again`,
    {
      cause: failure,
    },
  );
}

class Attempt {
  readonly cut: string;
  private readonly nodes: readonly string[];

  constructor(
    private readonly parts: CutParts,
    private readonly map: ClusterMap,
    private readonly tries: number,
  ) {
    this.cut = randomId(parts.random).toString('hex');
    this.nodes = nodesOf(map);
  }

  /** Whether shards remember the cuts of earlier backups. */
  private get knowsCuts(): boolean {
    return supports(levelOf(this.map), 'incrementalBackups');
  }

  giveUp(): void {
    void this.askAll(this.nodes, () => ({ op: 'letGo', cut: this.cut }));
  }

  async run(): Promise<Cut> {
    const { cut, map } = this;
    const { clock, over = [] } = this.parts;
    const askedMs = clock.nowMs();
    await this.askAll(this.nodes, () => ({ op: 'copies', cut }));
    const tripMs = clock.nowMs() - askedMs;
    const forMs = Math.ceil(new Backoff(minHoldMs + 3 * Math.min(tripMs, 300), maxHoldMs).delayMs(this.tries));
    const held = await this.hold(forMs);
    const takenAtMs = clock.wallMs();
    const byNode = new Map<string, { shardId: number; term: number; nodeId?: string }[]>();
    for (const [at, { id, replicas }] of map.shards.entries()) {
      const { term, nodeId } = held.get(id) as Held;
      // Followers keep the checkpoints, round-robin, to spare the leaders.
      const others = replicas.filter((replica) => replica.nodeId !== nodeId);
      const keeper = others[(at + this.tries) % Math.max(1, others.length)];
      const shard = { shardId: id, term, ...(keeper === undefined ? {} : { nodeId: keeper.nodeId }) };
      byNode.set(nodeId, [...(byNode.get(nodeId) ?? []), shard]);
    }
    const answers = await this.askAll([...byNode.keys()], (node) => ({
      op: 'cut',
      cut,
      shards: byNode.get(node) ?? [],
      ...(this.knowsCuts && over.length > 0 ? { over } : {}),
    }));
    const barriers = [...answers.values()].flatMap((answer) => ('cut' in answer ? answer.cut : []));
    this.expectAll('did not record the backup position in time', (id) =>
      barriers.some(({ shardId }) => shardId === id),
    );
    return { name: cut, takenAtMs, copies: await this.copiesAfter(barriers) };
  }

  /** Resolves as soon as every shard is held, so that a dead node does not delay the cut. */
  private async hold(forMs: number): Promise<ReadonlyMap<number, Held>> {
    const { cut, map, nodes } = this;
    const held = new Map<number, Held>();
    await new Promise<void>((resolve) => {
      void this.askAll(
        nodes,
        () => ({ op: 'hold', cut, forMs }),
        forMs,
        (nodeId, answer) => {
          for (const { shardId, term } of 'held' in answer ? answer.held : []) {
            // The highest term wins, because a deposed leader may still claim to lead.
            if (term > (held.get(shardId)?.term ?? 0)) held.set(shardId, { term, nodeId });
          }
          if (map.shards.every(({ id }) => held.has(id))) resolve();
        },
      ).then(() => resolve());
    });
    this.expectAll('has no leader, or its leader did not respond', (id) => held.has(id));
    return held;
  }

  private expectAll(what: string, isThere: (shardId: number) => boolean): void {
    const missing = this.map.shards.find(({ id }) => !isThere(id));
    if (missing !== undefined) throw new RingraftError('BUSY', `shard ${missing.id} ${what}`);
  }

  /** Waits until every shard has a checkpoint at its barrier, and returns their descriptions. */
  private async copiesAfter(barriers: readonly CutShard[]): Promise<readonly ShardCheckpoint[]> {
    const { cut } = this;
    const { clock, base } = this.parts;
    const question = { op: 'copies', cut, ...(this.knowsCuts && base !== undefined ? { base } : {}) } as const;
    const keepers = [...new Set<string>(barriers.map(({ nodeId }) => nodeId))];
    const untilMs = clock.nowMs() + maxCopyMs;
    for (;;) {
      const found: Omit<ShardCheckpoint, 'arc'>[] = [];
      for (const [nodeId, answer] of await this.askAll(keepers, () => question)) {
        for (const copy of 'copies' in answer ? answer.copies : []) found.push({ ...copy, nodeId });
      }
      const copies = barriers.flatMap(
        ({ shardId, index, term }) =>
          found.find((copy) => copy.shardId === shardId && copy.index === index && copy.term === term) ?? [],
      );
      if (copies.length === barriers.length) return copies.map((copy) => ({ ...copy, arc: this.arcOf(copy) }));
      if (clock.nowMs() >= untilMs) {
        this.expectAll('did not prepare its data for the backup in time', (id) =>
          copies.some(({ shardId }) => shardId === id),
        );
      }
      await pause(clock, lookEveryMs);
    }
  }

  private arcOf({ shardId, arcEnd }: CheckpointFacts): ShardCheckpoint['arc'] {
    const shard = this.map.shards.find(({ id }) => id === shardId) as MapShard;
    if (arcEnd !== undefined && arcEnd !== shard.arcEnd)
      throw new RingraftError('BUSY', `shard ${shardId} was split meanwhile`);
    return [shard.arcStart, shard.arcEnd];
  }

  /**
   * Sends a request to each node, and returns the successful responses. Rejects only on an error that is not a
   * `RingraftError`.
   */
  private async askAll(
    nodes: readonly string[],
    request: (node: string) => BackupRequest,
    timeoutMs = requestTimeoutMs,
    onAnswer: (node: string, answer: BackupAnswer) => void = () => {},
  ): Promise<Answers> {
    const answers = new Map<string, BackupAnswer>();
    await Promise.all(
      nodes.map(async (node) => {
        try {
          const answer = await this.parts.client.askForBackup(node, request(node), timeoutMs);
          answers.set(node, answer);
          onAnswer(node, answer);
        } catch (error) {
          if (!isRingraftError(error)) throw error;
        }
      }),
    );
    return answers;
  }
}
