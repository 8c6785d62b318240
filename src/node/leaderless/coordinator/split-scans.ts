/**
 * Scans of shards that this node has split and the client has not. Clients of release 0.2 always name the shards that
 * the cluster was bootstrapped with. The halves may have moved, so the node reads each where it is, and merges the pages.
 *
 * Invariant: a shard is served only if all its halves are, because the client would not ask for the missing keys again.
 */
import { emptyBytes, type NodeId, type ShardId } from '../../../base/index.js';
import { ringHash } from '../../../protocol/ring/index.js';
import {
  decodeScanPage,
  decodeScanRequest,
  encodeScanPage,
  encodeScanRequest,
  type MapBucket,
  type Merging,
  type ScanPage,
  type ScanRequest,
} from '../../../protocol/wire/index.js';
import { PageBudget } from '../../../storage/state-machine/index.js';
import { type LeaderlessPeers, PeerRequest } from '../nodes/peers.js';
import type { ShardLayout } from '../replicas/shard-layout.js';
import { emptyPage, type PageLimits, pairsWithin, type ScanAnswer, type ScansParts, scanReplicas } from './scans.js';

const timeoutMs = 1000;

type Bucket = MapBucket & { readonly merging: Merging };

export type SplitScansParts = ScansParts & {
  readonly layout: ShardLayout;
  readonly peers: LeaderlessPeers;
};

/** A decoded request has its default values on its prototype, which a spread would lose. */
const withShards = (request: ScanRequest, shards: readonly ShardId[]): ScanRequest =>
  decodeScanRequest(encodeScanRequest({ ...request, shards: [...shards] }));

const endOf = ({ resumeAfter, pairs }: ScanPage): Buffer =>
  resumeAfter.length > 0 ? resumeAfter : (pairs.at(-1)?.key ?? emptyBytes);

export class SplitScans {
  constructor(private readonly parts: SplitScansParts) {
    const { peers, layout } = parts;
    peers.answer(PeerRequest.Scan, (_, reader, answer) => {
      const request = decodeScanRequest(Buffer.from(reader.piece()));
      const respond = (page: ScanPage): void => answer((writer) => writer.piece(encodeScanPage(page)));
      const bucket = layout.bucket(request.bucketId);
      const limits = { maxBytes: peers.maxBytes / 2, budget: new PageBudget() };
      if (bucket?.merging === undefined) respond(emptyPage(request.shards));
      else
        scanReplicas(parts, request, bucket as Bucket, limits, (error, page) =>
          respond(error === undefined ? page : emptyPage(request.shards)),
        );
    });
  }

  scan(request: ScanRequest, bucket: Bucket, limits: PageLimits, answer: ScanAnswer): void {
    const { arcs } = this.parts.layout;
    const shardCount = (request.namesHalves === true && request.shardCount) || arcs.foundingCount;
    if (shardCount > arcs.shards.length) {
      answer(undefined, emptyPage(request.shards));
      return;
    }
    const parts = new Map((request.shards as ShardId[]).map((id) => [id, arcs.partsOf(id, shardCount)]));
    if ([...parts.values()].every(({ length }) => length <= 1)) {
      scanReplicas(this.parts, request, bucket, limits, answer);
      return;
    }
    this.pagesOf(request, [...parts.values()].flat(), bucket, limits).then(
      ({ pages, missing }) => {
        const isServed = (ids: readonly ShardId[]): boolean => ids.length > 0 && !ids.some((id) => missing.has(id));
        const served = new Set([...parts.values()].filter(isServed).flat());
        if (this.parts.layout.shardCount !== arcs.shards.length) served.clear();
        const notLed = request.shards.filter((id) => !served.has(id as ShardId));
        const isWanted = (key: Buffer): boolean => served.has(arcs.shardAt(ringHash(key)));
        answer(undefined, { ...emptyPage(notLed), ...(served.size > 0 && merged(pages, request, limits, isWanted)) });
      },
      (error: Error) => answer(error, emptyPage(request.shards)),
    );
  }

  /** Reads a page of each shard: here if possible, and otherwise from its replicas in turn. */
  private async pagesOf(request: ScanRequest, shards: readonly ShardId[], bucket: Bucket, limits: PageLimits) {
    const { places, peers } = this.parts;
    const own = await new Promise<ScanPage>((resolve, reject) =>
      scanReplicas(this.parts, withShards(request, shards), bucket, limits, (error, page) =>
        error === undefined ? resolve(page) : reject(error),
      ),
    );
    const pages = [own];
    const missing = new Set(own.notLed as ShardId[]);
    const isCandidate = (node: NodeId): boolean => node !== places.nodeId && !peers.isAway(node);
    const candidates = new Map([...missing].map((id) => [id, places.replicasOf(id).filter(isCandidate)]));
    for (let turn = 0; ; turn++) {
      const byNode = new Map<NodeId, ShardId[]>();
      for (const id of missing) {
        const node = candidates.get(id)?.[turn];
        if (node !== undefined) byNode.set(node, [...(byNode.get(node) ?? []), id]);
      }
      if (byNode.size === 0) return { pages, missing };
      const take = async ([node, ids]: [NodeId, ShardId[]]): Promise<void> => {
        const page = await this.ask(node, withShards(request, ids));
        pages.push(page);
        for (const id of ids) if (!page.notLed.includes(id)) missing.delete(id);
      };
      await Promise.all([...byNode].map(take));
    }
  }

  private ask(node: NodeId, request: ScanRequest): Promise<ScanPage> {
    return new Promise((resolve) =>
      this.parts.peers.ask(
        node,
        PeerRequest.Scan,
        (writer) => writer.piece(encodeScanRequest(request)),
        (answer) => resolve(typeof answer === 'string' ? emptyPage(request.shards) : decodeScanPage(answer.piece())),
        timeoutMs,
      ),
    );
  }
}

/** Merges the pages up to where the shortest one ends. */
function merged(
  pages: readonly ScanPage[],
  { reverse, limit, maxBytes }: ScanRequest,
  limits: PageLimits,
  isWanted: (key: Buffer) => boolean,
): Pick<ScanPage, 'pairs' | 'more' | 'resumeAfter'> {
  const inOrder = (one: Buffer, other: Buffer): number => (reverse ? -1 : 1) * Buffer.compare(one, other);
  const [end] = pages.flatMap((page) => (page.more ? [endOf(page)] : [])).sort(inOrder);
  const all = pages
    .flatMap(({ pairs }) => pairs)
    .filter(({ key }) => isWanted(key) && (end === undefined || inOrder(key, end) <= 0))
    .sort((one, other) => inOrder(one.key, other.key));
  const pairs = pairsWithin(all.slice(0, limit || all.length), Math.min(maxBytes || limits.maxBytes, limits.maxBytes));
  const resumeAfter = pairs.length < all.length ? pairs.at(-1)?.key : end;
  return { pairs, more: resumeAfter !== undefined, resumeAfter: resumeAfter ?? emptyBytes };
}
