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
  isRingraftError,
  messageOf,
  pause,
  RingraftError,
  type Runtime,
  randomId,
} from '../../../base/index.js';
import type { ClusterMaps, WithAdmin } from '../../../protocol/calls/index.js';
import type {
  BackupAnswer,
  BackupRequest,
  CheckpointFacts,
  ClusterMap,
  CutShard,
  MapShard,
} from '../../../protocol/wire/index.js';

export type CutDeps = Pick<Runtime, 'clock' | 'random'> & {
  readonly client: Pick<ClusterMaps, 'map'> & WithAdmin<'askForBackup'>;
  readonly signal: AbortSignal;
  /** The cut of the base backup. Each checkpoint reports whether it knows its changes since that cut. */
  readonly base?: string | undefined;
  /** Earlier cuts that the shards may forget, because no backup will build on them. */
  readonly obsoleteCuts?: readonly string[] | undefined;
};

export type ShardCheckpoint = CheckpointFacts & {
  readonly nodeId: string;
  readonly arc: readonly [start: number, end: number];
};
export type BackupCut = {
  readonly name: string;
  readonly takenAtMs: number;
  readonly copies: readonly ShardCheckpoint[];
};

const minHoldMs = 50;
const maxHoldMs = 1000;
const maxTries = 12;
const requestTimeoutMs = 1000;
/**
 * The time to wait for the checkpoints. A follower learns a little later than the leader that the barrier is committed.
 */
const checkpointTimeoutMs = 5000;
const pollIntervalMs = 50;
const backoff = new Backoff(50, 1600);

type ResponsesByNode = ReadonlyMap<string, BackupAnswer>;
type ShardHold = { readonly term: number; readonly nodeId: string };

const replicaNodesOf = ({ shards }: ClusterMap): readonly string[] => [
  ...new Set(shards.flatMap(({ replicas, leaving }) => [...replicas.map(({ nodeId }) => nodeId), ...leaving])),
];

/** If all attempts fail, rejects with BUSY and the reason of the last failure. */
export async function takeCut(deps: CutDeps): Promise<BackupCut> {
  const { clock, signal } = deps;
  let failure: unknown;
  // The cuts of failed attempts are added, so that the shards forget them too.
  const obsoleteCuts = [...(deps.obsoleteCuts ?? [])];
  for (let tries = 0; tries < maxTries && !signal.aborted; tries++) {
    const { map } = await deps.client.map();
    const attempt = new CutAttempt({ ...deps, obsoleteCuts }, map, tries);
    try {
      return await attempt.run();
    } catch (error) {
      if (!isRingraftError(error) || error.code === 'DENIED') throw error;
      failure = error;
      attempt.abort();
      obsoleteCuts.push(attempt.cut);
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

class CutAttempt {
  readonly cut: string;
  private readonly nodes: readonly string[];

  constructor(
    private readonly deps: CutDeps,
    private readonly map: ClusterMap,
    private readonly tries: number,
  ) {
    this.cut = randomId(deps.random).toString('hex');
    this.nodes = replicaNodesOf(map);
  }

  abort(): void {
    void this.sendToAll(this.nodes, () => ({ op: 'letGo', cut: this.cut }));
  }

  async run(): Promise<BackupCut> {
    const { cut, map } = this;
    const { clock, obsoleteCuts = [] } = this.deps;
    const sentMs = clock.nowMs();
    await this.sendToAll(this.nodes, () => ({ op: 'copies', cut }));
    const roundTripMs = clock.nowMs() - sentMs;
    const forMs = Math.ceil(new Backoff(minHoldMs + 3 * Math.min(roundTripMs, 300), maxHoldMs).delayMs(this.tries));
    const holds = await this.holdShardWrites(forMs);
    const takenAtMs = clock.wallMs();
    const shardsByNode = new Map<string, { shardId: number; term: number; nodeId?: string }[]>();
    for (const [index, { id, replicas }] of map.shards.entries()) {
      const { term, nodeId } = holds.get(id) as ShardHold;
      // Followers keep the checkpoints, round-robin, to spare the leaders.
      const followers = replicas.filter((replica) => replica.nodeId !== nodeId);
      const checkpointReplica = followers[(index + this.tries) % Math.max(1, followers.length)];
      const shard = {
        shardId: id,
        term,
        ...(checkpointReplica === undefined ? {} : { nodeId: checkpointReplica.nodeId }),
      };
      shardsByNode.set(nodeId, [...(shardsByNode.get(nodeId) ?? []), shard]);
    }
    const responses = await this.sendToAll([...shardsByNode.keys()], (node) => ({
      op: 'cut',
      cut,
      shards: shardsByNode.get(node) ?? [],
      ...(obsoleteCuts.length > 0 ? { over: obsoleteCuts } : {}),
    }));
    const barriers = [...responses.values()].flatMap((response) => ('cut' in response ? response.cut : []));
    this.requireAllShards('did not record the backup position in time', (id) =>
      barriers.some(({ shardId }) => shardId === id),
    );
    return { name: cut, takenAtMs, copies: await this.waitForCheckpoints(barriers) };
  }

  /** Resolves as soon as every shard is held, so that a dead node does not delay the cut. */
  private async holdShardWrites(forMs: number): Promise<ReadonlyMap<number, ShardHold>> {
    const { cut, map, nodes } = this;
    const holds = new Map<number, ShardHold>();
    await new Promise<void>((resolve) => {
      void this.sendToAll(
        nodes,
        () => ({ op: 'hold', cut, forMs }),
        forMs,
        (nodeId, response) => {
          for (const { shardId, term } of 'held' in response ? response.held : []) {
            // The highest term wins, because a deposed leader may still claim to lead.
            if (term > (holds.get(shardId)?.term ?? 0)) holds.set(shardId, { term, nodeId });
          }
          if (map.shards.every(({ id }) => holds.has(id))) resolve();
        },
      ).then(() => resolve());
    });
    this.requireAllShards('has no leader, or its leader did not respond', (id) => holds.has(id));
    return holds;
  }

  private requireAllShards(problem: string, isSatisfied: (shardId: number) => boolean): void {
    const missingShard = this.map.shards.find(({ id }) => !isSatisfied(id));
    if (missingShard !== undefined) throw new RingraftError('BUSY', `shard ${missingShard.id} ${problem}`);
  }

  /** Waits until every shard has a checkpoint at its barrier, and returns their descriptions. */
  private async waitForCheckpoints(barriers: readonly CutShard[]): Promise<readonly ShardCheckpoint[]> {
    const { cut } = this;
    const { clock, base } = this.deps;
    const request = { op: 'copies', cut, ...(base !== undefined ? { base } : {}) } as const;
    const checkpointNodes = [...new Set<string>(barriers.map(({ nodeId }) => nodeId))];
    const deadlineMs = clock.nowMs() + checkpointTimeoutMs;
    for (;;) {
      const reportedCheckpoints: Omit<ShardCheckpoint, 'arc'>[] = [];
      for (const [nodeId, response] of await this.sendToAll(checkpointNodes, () => request)) {
        for (const checkpoint of 'copies' in response ? response.copies : [])
          reportedCheckpoints.push({ ...checkpoint, nodeId });
      }
      const checkpoints = barriers.flatMap(
        ({ shardId, index, term }) =>
          reportedCheckpoints.find(
            (checkpoint) => checkpoint.shardId === shardId && checkpoint.index === index && checkpoint.term === term,
          ) ?? [],
      );
      if (checkpoints.length === barriers.length)
        return checkpoints.map((checkpoint) => ({ ...checkpoint, arc: this.arcOf(checkpoint) }));
      if (clock.nowMs() >= deadlineMs) {
        this.requireAllShards('did not prepare its data for the backup in time', (id) =>
          checkpoints.some(({ shardId }) => shardId === id),
        );
      }
      await pause(clock, pollIntervalMs);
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
  private async sendToAll(
    nodes: readonly string[],
    request: (node: string) => BackupRequest,
    timeoutMs = requestTimeoutMs,
    onResponse: (node: string, response: BackupAnswer) => void = () => {},
  ): Promise<ResponsesByNode> {
    const responses = new Map<string, BackupAnswer>();
    await Promise.all(
      nodes.map(async (node) => {
        try {
          const response = await this.deps.client.admin.askForBackup(node, request(node), timeoutMs);
          responses.set(node, response);
          onResponse(node, response);
        } catch (error) {
          if (!isRingraftError(error)) throw error;
        }
      }),
    );
    return responses;
  }
}
