/**
 * Helpers for leaderless scenarios on `scenario.ts`: send a request to a chosen node, and wait for replicas to
 * converge.
 */
import {
  decodeMergeMetadata,
  defaultMergeRequest,
  encodeMergeRequest,
  type MergeMetadata,
  type OperationKind,
  type OperationResult,
} from '../../../../src/protocol/wire/index.js';
import { putOperation } from '../../../support/builders/put-operation.js';
import { leaderlessUnsettledReason } from '../../workloads/leaderless-buckets.js';
import type { SimNode } from '../../world/sim-node.js';
import type { Scenario } from '../scenario.js';

export type LeaderlessRequestSpec = {
  readonly bucket: string;
  readonly key: string;
  readonly kind: OperationKind;
  readonly value?: string | Buffer;
  readonly field?: string;
  readonly isStrict?: boolean;
  readonly context?: Buffer | undefined;
  readonly ttlMs?: number;
};

export type LeaderlessResponse = { readonly result: OperationResult; readonly metadata: MergeMetadata | undefined };

/** Sends a request to this node as an in-process client does, and waits for the response. */
export async function sendTo(
  s: Scenario,
  node: SimNode,
  request: LeaderlessRequestSpec,
  maxMs = 2000,
): Promise<LeaderlessResponse> {
  const bucket = s.map.buckets.find(({ name }) => name === request.bucket);
  if (bucket === undefined) throw new Error(`there is no bucket ${request.bucket}`);
  const { kind, key, value = '', field = '', isStrict, context, ttlMs = 0 } = request;
  const merging = encodeMergeRequest({ ...defaultMergeRequest, field: Buffer.from(field), isStrict, context });
  const fields = { kind, bucketId: bucket.id, key: Buffer.from(key), value: Buffer.from(value), ttlMs, merging };
  const batch = { clientId: 'scenario', ackedBelow: 0, mapEpoch: s.map.epoch };
  let result: OperationResult | undefined;
  node.process?.run(() =>
    node.host?.localChannel.take(
      { ...batch, operations: [putOperation({ ...fields, sequence: 0 })] },
      ({ results }) => {
        result = results[0];
      },
    ),
  );
  await s.until(() => result !== undefined, maxMs, `${node.id} answers`);
  const received = result as OperationResult;
  return { result: received, metadata: decodeMergeMetadata(received.merged) };
}

/** Waits until all replicas are on their nodes and equal. */
export const untilReplicasConverge = (s: Scenario, maxMs = 10_000): Promise<number> =>
  s.until(() => leaderlessUnsettledReason(s.map, s.nodes) === undefined, maxMs, 'leaderless copies come to rest');
