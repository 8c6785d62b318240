/**
 * Creates a mirror. It first refuses a source that cannot be followed, if a node can reach that source. `MirrorKeeper`
 * checks again later.
 */
import {
  afterEffect,
  isRingraftError,
  levelFor,
  parseNatsAddress,
  RingraftError,
  supports,
  warnOnce,
  whyNotNatsAddress,
} from '../../base/index.js';
import {
  type BucketAddress,
  type ClusterMap,
  levelOf,
  linkKeyOf,
  type MapBucket,
  type MergeKind,
  type Mirroring,
  mirrorsBucket,
  type SourceDescription,
} from '../../protocol/wire/index.js';
import { fetchBuckets, fetchMap, runBucketCommand, type Waiter, waitUntil } from '../admin/index.js';
import type { RingraftClient } from '../core/index.js';
import { checkJoin, noteJoined } from './joined-before.js';
import { confirmEveryMs } from './remote-bucket.js';
import { cycleOf, isLeaderlessSource, linkTo, otherKindWords, thirdSiteOf } from './topology.js';

export type MirrorRequest = {
  readonly name: string;
  readonly mirror: Mirroring;
  /** The CRDT type, for a leaderless bucket that is new in this cluster. */
  readonly merge?: MergeKind | undefined;
  /** Whether the source is ordered, for a source that cannot be asked now. */
  readonly ordered?: boolean | undefined;
};

/** The dependencies of creation, promotion and resync. `timeoutMs` is the timeout of one request. */
export type MirrorCommandParts = Waiter & { readonly client: RingraftClient; readonly timeoutMs: number };

/** A source that takes longer to respond is treated as unreachable. */
const inspectTimeoutMs = 5000;

const refusal = (message: string): RingraftError => new RingraftError('CONFLICT', message, { happened: 'no' });

/** Refuses credentials in `from`, because the cluster map stores it and every client can read the map. */
function checkNoSecret(from: string): void {
  const hasSecret = from.split(',').some((address) => {
    const { password, token, user } = parseNatsAddress(address);
    return password !== undefined || token !== undefined || user !== undefined;
  });
  if (!hasSecret) return;
  const instead = 'Add the cluster to "remotes" in the configuration of the nodes, and pass its name instead.';
  throw new RingraftError(
    'BAD_REQUEST',
    `--from must not contain credentials, because other clients could read them. ${instead}`,
  );
}

/** The nodes try such an address over TCP, for ever if its port is one for WebSockets. */
function warnOfWebSocket(from: string): void {
  const reason = from.split(',').map(whyNotNatsAddress).find(Boolean);
  if (reason !== undefined) warnOnce(`--from ${reason}`);
}

async function createNotesBucket({ client, timeoutMs }: MirrorCommandParts): Promise<void> {
  const { buckets } = await fetchBuckets(client, timeoutMs);
  if (buckets.some(({ name }) => name === mirrorsBucket)) return;
  try {
    await runBucketCommand(client, { op: 'createBucket', name: mirrorsBucket }, timeoutMs);
  } catch (error) {
    if (!isRingraftError(error, 'CONFLICT')) throw error;
  }
}

/** Returns undefined if the source is unreachable, or one of the two clusters runs release 0.2. */
async function inspect(
  client: RingraftClient,
  { nodes }: ClusterMap,
  mirror: Mirroring,
): Promise<SourceDescription | undefined> {
  for (const { id } of nodes) {
    try {
      return (await client.inspectSource(id, mirror, inspectTimeoutMs)).source ?? undefined;
    } catch (error) {
      if (isRingraftError(error, 'TIMEOUT')) return undefined;
      if (!isRingraftError(error, 'UNREACHABLE') && !isRingraftError(error, 'BAD_REQUEST')) throw error;
    }
  }
  return undefined;
}

/**
 * Refuses to link a third site to a leaderless bucket, which can have only two. A site that replaces a lost one also
 * finds the source linked to another cluster. So this refuses only after the source has reached its other site again
 * and found the bucket there.
 */
async function checkNoThirdSite(
  parts: MirrorCommandParts,
  map: ClusterMap,
  own: BucketAddress,
  mirror: Mirroring,
  first: SourceDescription,
): Promise<void> {
  const hasLookedAgain = async (): Promise<boolean> => {
    const source = await inspect(parts.client, map, mirror);
    if (source?.follows === undefined) return true;
    const { link } = source.follows;
    const conflict = thirdSiteOf(own, mirror, source);
    if (link === undefined) return false;
    if (conflict === undefined) return true;
    if (link.seenMs <= first.nowMs) return false;
    if (link.exists) throw refusal(conflict);
    return true;
  };
  const waiting = { unmet: () => '', timeoutMs: 2 * confirmEveryMs, happened: 'no', onSilence: () => {} } as const;
  await waitUntil(parts, { ...waiting, look: hasLookedAgain }).catch((error: unknown) => {
    if (!isRingraftError(error, 'TIMEOUT')) throw error;
  });
  if (parts.signal.aborted) throw new RingraftError('CLOSED', 'interrupted: no mirror was created', { happened: 'no' });
}

/**
 * Checks a change of source for a leaderless bucket that already has a partner site. The new source may be another
 * address of that partner, or a site that replaces a lost one. Anything else is refused.
 */
async function checkOtherSiteIsGone(
  { client }: MirrorCommandParts,
  map: ClusterMap,
  own: BucketAddress,
  { name, mirror: former }: MapBucket,
  mirror: Mirroring,
  source: SourceDescription,
): Promise<void> {
  if (former === undefined || (former.from === mirror.from && former.bucket === mirror.bucket)) return;
  const partner = await inspect(client, map, former);
  if (partner?.cluster === undefined || partner.follows === undefined || source.cluster === undefined) return;
  if (partner.cluster === source.cluster && former.bucket === mirror.bucket) return;
  // The former partner has since joined another site.
  if (thirdSiteOf(own, former, partner) !== undefined) return;
  const joined = `bucket ${name} already replicates with ${former.bucket} of ${former.from}`;
  throw refusal(
    `${joined}, and a leaderless bucket can have only two sites; end that replication first: kvctl mirror promote ${name}`,
  );
}

async function checkSource(
  parts: MirrorCommandParts,
  { name, mirror }: MirrorRequest,
  known: MapBucket | undefined,
): Promise<SourceDescription | undefined> {
  const map = await fetchMap(parts.client, parts.timeoutMs);
  const source = await inspect(parts.client, map, mirror);
  const cluster = map.lineage?.cluster;
  if (source === undefined || cluster === undefined) return source;
  const own = { cluster, bucket: name };
  const cycle = cycleOf(own, mirror, source);
  if (cycle !== undefined) throw refusal(cycle);
  if (known?.merging !== undefined) await checkOtherSiteIsGone(parts, map, own, known, mirror, source);
  if (isLeaderlessSource(source) && source.follows) await checkNoThirdSite(parts, map, own, mirror, source);
  return source;
}

/** Whether the new mirror is ordered. Throws BAD_REQUEST if it cannot be of the same kind as its source. */
function isToBeOrdered(
  { mirror, merge, ordered }: MirrorRequest,
  source: SourceDescription | undefined,
  known: MapBucket | undefined,
  level: number,
): boolean {
  const isOrdered = source?.rules === undefined ? ordered === true : source.rules.ordered === true;
  const bad = (message: string) => new RingraftError('BAD_REQUEST', message, { happened: 'no' });
  if (isOrdered !== (ordered ?? isOrdered)) throw bad(otherKindWords(mirror, isOrdered));
  if (!isOrdered) return false;
  const what = `the mirror of the ordered bucket ${mirror.bucket} of ${mirror.from}`;
  if (merge !== undefined || known?.merging !== undefined) throw bad(`${what} cannot be leaderless`);
  if (supports(level, 'orderedBuckets')) return true;
  throw bad(
    `${what} requires feature level ${levelFor('orderedBuckets')}, but this cluster has level ${level}; upgrade all its nodes`,
  );
}

/**
 * Rejects with CONFLICT if the source is the bucket itself, or would form a cycle or a third site. An existing
 * leaderless bucket keeps its data.
 */
export async function createMirror(
  parts: MirrorCommandParts,
  wish: MirrorRequest,
): Promise<{ readonly bucket: MapBucket; readonly epoch: number }> {
  const { client, timeoutMs } = parts;
  const { name, mirror, merge } = wish;
  checkNoSecret(mirror.from);
  warnOfWebSocket(mirror.from);
  const { buckets } = await fetchBuckets(client, timeoutMs);
  const known = buckets.find((bucket) => bucket.name === name);
  const source = await checkSource(parts, wish, known);
  if (source && isLeaderlessSource(source) && known === undefined && merge === undefined) {
    const why = 'its mirror must be leaderless too; pass its merge type with --merge';
    throw new RingraftError('BAD_REQUEST', `bucket ${mirror.bucket} of ${mirror.from} is leaderless: ${why}`);
  }
  const ordered = isToBeOrdered(wish, source, known, levelOf(await fetchMap(client, timeoutMs)));
  await createNotesBucket(parts);
  const isJoin = known?.merging !== undefined;
  if (isJoin) await checkJoin(client, known, mirror, buckets);
  // Both sites write a leaderless bucket from the start, so its TTL cannot wait for a promotion.
  const ttlMs = source && isLeaderlessSource(source) ? source.rules?.ttlMs : undefined;
  const merging = merge && ({ mode: 'leaderless', merge, ...(ttlMs && { ttlMs }) } as const);
  const order = isJoin
    ? ({ op: 'configureBucket', name, mirror, ...(merge && { merge }) } as const)
    : ({ op: 'createBucket', name, mirror, ...merging, ...(ordered && { ordered }) } as const);
  const made = await runBucketCommand(client, order, timeoutMs);
  try {
    // Record which source the mirror follows now: a `mirror create` that would form a cycle or add a third site may run
    // before `MirrorKeeper` has recorded it.
    const link = source && linkTo(mirror, source, 0);
    if (link) await client.put(mirrorsBucket, linkKeyOf(made.bucket), JSON.stringify(link));
    if (made.bucket.merging !== undefined) await noteJoined(client, made.bucket, mirror);
  } catch (error) {
    throw afterEffect(error, `bucket ${name} now mirrors ${mirror.from}`);
  }
  return made;
}
