/** Merges the nodes' slow logs, and describes where an operation's time went. Pure. */
import { OperationKind, type OperationStep, operationSteps, type SlowOperation } from '../../protocol/wire/index.js';
import type { ClusterTraffic } from './node-traffic.js';

const stepDescriptions: Readonly<Record<OperationStep, string>> = {
  lockedMs: 'waiting for a lock',
  queuedMs: 'waiting for the log',
  loggedMs: 'syncing the log',
  majorityMs: 'replicating',
  appliedMs: 'applying',
  leaderMs: 'confirming the leader',
  stateMs: 'waiting for earlier writes',
  valueMs: 'fetching the value',
  answerMs: 'responding',
};

/** Steps that take no more than this fraction of the total time are omitted. */
const minStepFraction = 0.05;

/** The steps that took a noticeable part of the time, in execution order. */
export const mainStepsOf = ({
  tookMs,
  steps,
}: SlowOperation): readonly { readonly ms: number; readonly text: string }[] =>
  operationSteps
    .map((step) => ({ ms: steps?.[step] ?? 0, text: stepDescriptions[step] }))
    .filter(({ ms }) => ms > tookMs * minStepFraction);

/** The console measures latency by asking whether keys with this prefix and a number exist. */
export const probeKeyPrefix = 'console-probe-';

const isProbe = ({ kind, key }: SlowOperation): boolean =>
  kind === OperationKind.Exists && Buffer.from(key, 'base64').toString().startsWith(probeKeyPrefix);

/** The `limit` slowest operations of all nodes, slowest first, without the console's probes. */
export const slowestOf = (
  nodes: ClusterTraffic['nodes'],
  limit: number,
): readonly (SlowOperation & { readonly node: string })[] =>
  nodes
    .flatMap(({ node, slow }) => slow.map((one) => ({ ...one, node })))
    .filter((one) => !isProbe(one))
    .sort((one, other) => other.tookMs - one.tookMs)
    .slice(0, limit);
