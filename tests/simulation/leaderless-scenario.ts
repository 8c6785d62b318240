/**
 * Helpers for leaderless scenarios on `scenario.ts`: send a request to a chosen node, and wait for replicas to
 * converge.
 */
import {
  decodeMergeFacts,
  encodeMergeRequest,
  type MergeFacts,
  type OperationKind,
  type OperationResult,
  plainMergeRequest,
} from '../../src/protocol/wire/index.js';
import { putOperation } from '../support/put-operation.js';
import { leftOfCopies } from './leaderless-buckets.js';
import type { Scenario } from './scenario.js';
import type { SimNode } from './sim-node.js';

export type Asked = {
  readonly bucket: string;
  readonly key: string;
  readonly kind: OperationKind;
  readonly value?: string | Buffer;
  readonly field?: string;
  readonly isStrict?: boolean;
  readonly context?: Buffer | undefined;
  readonly ttlMs?: number;
};

export type Answer = { readonly result: OperationResult; readonly facts: MergeFacts | undefined };

/** Sends a request to this node as an in-process client does, and waits for the response. */
export async function askAt(s: Scenario, node: SimNode, asked: Asked, maxMs = 2000): Promise<Answer> {
  const bucket = s.map.buckets.find(({ name }) => name === asked.bucket);
  if (bucket === undefined) throw new Error(`there is no bucket ${asked.bucket}`);
  const { kind, key, value = '', field = '', isStrict, context, ttlMs = 0 } = asked;
  const merging = encodeMergeRequest({ ...plainMergeRequest, field: Buffer.from(field), isStrict, context });
  const fields = { kind, bucketId: bucket.id, key: Buffer.from(key), value: Buffer.from(value), ttlMs, merging };
  const batch = { clientId: 'scenario', ackedBelow: 0, mapEpoch: s.map.epoch };
  let result: OperationResult | undefined;
  node.life?.run(() =>
    node.host?.door.take({ ...batch, operations: [putOperation({ ...fields, sequence: 0 })] }, ({ results }) => {
      result = results[0];
    }),
  );
  await s.until(() => result !== undefined, maxMs, `${node.id} answers`);
  const told = result as OperationResult;
  return { result: told, facts: decodeMergeFacts(told.merged) };
}

/** Waits until all replicas are on their nodes and equal. */
export const copiesRest = (s: Scenario, maxMs = 10_000): Promise<number> =>
  s.until(() => leftOfCopies(s.map, s.nodes) === undefined, maxMs, 'leaderless copies come to rest');
