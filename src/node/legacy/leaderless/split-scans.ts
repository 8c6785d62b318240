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
  emptyScanPage,
  encodeScanPage,
  encodeScanRequest,
  type MapBucket,
  type Merging,
  type ScanRequest,
  type ShardScanPage,
} from '../../../protocol/wire/index.js';
import { PageBudget } from '../../../storage/state-machine/index.js';
import type { LeaderlessContext } from '../../leaderless/context.js';
import {
  pairsWithin,
  type ScanPageCallback,
  type ScanPageLimits,
  scanReplicas,
} from '../../leaderless/coordinator/scans.js';
import { PeerRequest } from '../../leaderless/nodes/peers.js';

const timeoutMs = 1000;

type Bucket = MapBucket & { readonly merging: Merging };

/** A decoded request has its default values on its prototype, which a spread would lose. */
const withShards = (request: ScanRequest, shards: readonly ShardId[]): ScanRequest =>
  decodeScanRequest(encodeScanRequest({ ...request, shards: [...shards] }));

const endOf = ({ resumeAfter, pairs }: ShardScanPage): Buffer =>
  resumeAfter.length > 0 ? resumeAfter : (pairs.at(-1)?.key ?? emptyBytes);

export class SplitScans {
  constructor(private readonly deps: LeaderlessContext) {
    const { peers, layout } = deps;
    peers.registerHandler(PeerRequest.Scan, (_, reader, respond) => {
      const request = decodeScanRequest(Buffer.from(reader.lengthPrefixed()));
      const sendPage = (page: ShardScanPage): void => respond((writer) => writer.lengthPrefixed(encodeScanPage(page)));
      const bucket = layout.bucket(request.bucketId);
      const limits = { maxBytes: peers.maxBytes / 2, budget: new PageBudget() };
      if (bucket?.merging === undefined) sendPage(emptyScanPage(request.shards));
      else
        scanReplicas(deps, request, bucket as Bucket, limits, (error, page) =>
          sendPage(error === undefined ? page : emptyScanPage(request.shards)),
        );
    });
  }

  scan(request: ScanRequest, bucket: Bucket, limits: ScanPageLimits, respond: ScanPageCallback): void {
    const { arcs } = this.deps.layout;
    const shardCount = (request.namesHalves === true && request.shardCount) || arcs.foundingCount;
    if (shardCount > arcs.shards.length) {
      respond(undefined, emptyScanPage(request.shards));
      return;
    }
    const childShardsById = new Map(
      (request.shards as ShardId[]).map((id) => [id, arcs.descendantsOf(id, shardCount)]),
    );
    if ([...childShardsById.values()].every(({ length }) => length <= 1)) {
      scanReplicas(this.deps, request, bucket, limits, respond);
      return;
    }
    this.collectPages(request, [...childShardsById.values()].flat(), bucket, limits).then(
      ({ pages, unservedShards }) => {
        const isServed = (ids: readonly ShardId[]): boolean =>
          ids.length > 0 && !ids.some((id) => unservedShards.has(id));
        const servedShards = new Set([...childShardsById.values()].filter(isServed).flat());
        if (this.deps.layout.shardCount !== arcs.shards.length) servedShards.clear();
        const notLed = request.shards.filter((id) => !servedShards.has(id as ShardId));
        const isServedKey = (key: Buffer): boolean => servedShards.has(arcs.shardAt(ringHash(key)));
        respond(undefined, {
          ...emptyScanPage(notLed),
          ...(servedShards.size > 0 && mergePages(pages, request, limits, isServedKey)),
        });
      },
      (error: Error) => respond(error, emptyScanPage(request.shards)),
    );
  }

  /** Reads a page of each shard: here if possible, and otherwise from its replicas in turn. */
  private async collectPages(request: ScanRequest, shards: readonly ShardId[], bucket: Bucket, limits: ScanPageLimits) {
    const { preferenceList, peers } = this.deps;
    const localPage = await new Promise<ShardScanPage>((resolve, reject) =>
      scanReplicas(this.deps, withShards(request, shards), bucket, limits, (error, page) =>
        error === undefined ? resolve(page) : reject(error),
      ),
    );
    const pages = [localPage];
    const unservedShards = new Set(localPage.notLed as ShardId[]);
    const isCandidate = (node: NodeId): boolean => node !== preferenceList.nodeId && !peers.isUnreachable(node);
    const candidates = new Map(
      [...unservedShards].map((id) => [id, preferenceList.replicasOf(id).filter(isCandidate)]),
    );
    for (let attempt = 0; ; attempt++) {
      const byNode = new Map<NodeId, ShardId[]>();
      for (const id of unservedShards) {
        const node = candidates.get(id)?.[attempt];
        if (node !== undefined) byNode.set(node, [...(byNode.get(node) ?? []), id]);
      }
      if (byNode.size === 0) return { pages, unservedShards };
      const fetchFrom = async ([node, ids]: [NodeId, ShardId[]]): Promise<void> => {
        const page = await this.requestPage(node, withShards(request, ids));
        pages.push(page);
        for (const id of ids) if (!page.notLed.includes(id)) unservedShards.delete(id);
      };
      await Promise.all([...byNode].map(fetchFrom));
    }
  }

  private requestPage(node: NodeId, request: ScanRequest): Promise<ShardScanPage> {
    return new Promise((resolve) =>
      this.deps.peers.sendRequest(
        node,
        PeerRequest.Scan,
        (writer) => writer.lengthPrefixed(encodeScanRequest(request)),
        (response) =>
          resolve(
            typeof response === 'string' ? emptyScanPage(request.shards) : decodeScanPage(response.lengthPrefixed()),
          ),
        timeoutMs,
      ),
    );
  }
}

/** Merges the pages up to where the shortest one ends. */
function mergePages(
  pages: readonly ShardScanPage[],
  { reverse, limit, maxBytes }: ScanRequest,
  limits: ScanPageLimits,
  isServedKey: (key: Buffer) => boolean,
): Pick<ShardScanPage, 'pairs' | 'more' | 'resumeAfter'> {
  const compareKeys = (a: Buffer, b: Buffer): number => (reverse ? -1 : 1) * Buffer.compare(a, b);
  const [end] = pages.flatMap((page) => (page.more ? [endOf(page)] : [])).sort(compareKeys);
  const sortedPairs = pages
    .flatMap(({ pairs }) => pairs)
    .filter(({ key }) => isServedKey(key) && (end === undefined || compareKeys(key, end) <= 0))
    .sort((a, b) => compareKeys(a.key, b.key));
  const pairs = pairsWithin(
    sortedPairs.slice(0, limit || sortedPairs.length),
    Math.min(maxBytes || limits.maxBytes, limits.maxBytes),
  );
  const resumeAfter = pairs.length < sortedPairs.length ? pairs.at(-1)?.key : end;
  return { pairs, more: resumeAfter !== undefined, resumeAfter: resumeAfter ?? emptyBytes };
}
